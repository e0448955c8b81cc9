//! Starts a command by recording it.
//!
//! # Events
//!
//! - `ConsolidationStarted` (Normal, Consolidate, ConsolidationPlan): Belay started to remove or replace the nodes in
//!   the message. To cancel, annotate one of the nodes with `karpenter.sh/do-not-disrupt=true` before the
//!   step `Deleting`.

use jiff::Timestamp;

use super::action::regarding;
use super::{Action, Execution, PodMove, Replacement, Source, Step};
use belay_holds::view::ObjectRef;

/// A command that the planner chose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewCommand {
    pub sources: Vec<Source>,
    pub node_pools: Vec<String>,
    /// `node_claim` is the planner's name for the node, which `moves` also uses.
    pub replacements: Vec<Replacement>,
    pub moves: Vec<PodMove>,
}

/// Returns the record of a new command, and its Event. The record must be written before any other write of the
/// command. `others` are the commands that are running.
pub fn begin(
    plan: &ObjectRef,
    others: &[Execution],
    command: NewCommand,
    now: Timestamp,
) -> Vec<Action> {
    let NewCommand {
        sources,
        node_pools,
        mut replacements,
        mut moves,
    } = command;
    name_replacements(&mut replacements, &mut moves, now);
    let execution = Execution {
        sources,
        node_pools,
        replacements,
        moves,
        ..Execution::new(Step::Tainting, now)
    };

    let note = start_note(&execution);
    let record = Action::Record {
        plan: plan.clone(),
        execution: Some(execution),
        others: others.to_vec(),
    };
    vec![
        record,
        Action::event(regarding(plan), false, "ConsolidationStarted", note),
    ]
}

/// Replaces the planner's name for each replacement with the name of its NodeClaim, also in `moves`.
fn name_replacements(replacements: &mut [Replacement], moves: &mut [PodMove], now: Timestamp) {
    for (millisecond, replacement) in (now.as_millisecond()..).zip(replacements) {
        let name = claim_name(&replacement.node_pool, millisecond);
        for pod_move in &mut *moves {
            if pod_move.to == replacement.node_claim {
                pod_move.to.clone_from(&name);
            }
        }
        replacement.node_claim = name;
    }
}

fn start_note(execution: &Execution) -> String {
    let nodes = execution.node_list();
    if execution.replacements.is_empty() {
        format!("Removing {nodes} to consolidate nodes")
    } else {
        let replacements = execution.replacement_list();
        format!("Replacing {nodes} with {replacements} to consolidate nodes")
    }
}

/// Generates a NodeClaim name. Commands start one after another, so the time makes it unique. Providers copy the name
/// into a label value, which is limited to 63 characters.
fn claim_name(pool: &str, millisecond: i64) -> String {
    let suffix = format!("-{millisecond:x}");
    let prefix: String = pool.chars().take(63 - suffix.len()).collect();
    format!("{}{suffix}", prefix.trim_end_matches(['.', '-']))
}
