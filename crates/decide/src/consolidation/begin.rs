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
use crate::view::ObjectRef;

/// A command that the planner chose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewCommand {
    pub sources: Vec<Source>,
    pub node_pools: Vec<String>,
    /// `node_claim` is the planner's name for the node, which `moves` also uses.
    pub replacements: Vec<Replacement>,
    pub moves: Vec<PodMove>,
}

/// Records a new command, which must precede all its other writes. `others` are the commands that are running.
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
    for (millisecond, replacement) in (now.as_millisecond()..).zip(&mut replacements) {
        let name = claim_name(&replacement.node_pool, millisecond);
        moves
            .iter_mut()
            .filter(|one| one.to == replacement.node_claim)
            .for_each(|one| one.to.clone_from(&name));
        replacement.node_claim = name;
    }
    let execution = Execution {
        sources,
        node_pools,
        replacements,
        moves,
        ..Execution::new(Step::Tainting, now)
    };
    let nodes = execution.node_list();
    let note = if execution.replacements.is_empty() {
        format!("Removing {nodes} to consolidate nodes")
    } else {
        format!(
            "Replacing {nodes} with {} to consolidate nodes",
            execution.replacement_list()
        )
    };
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

/// Generates a NodeClaim name. Commands start one after another, so the time makes it unique. Providers copy the name
/// into a label value, which is limited to 63 characters.
fn claim_name(pool: &str, millisecond: i64) -> String {
    let suffix = format!("-{millisecond:x}");
    let prefix: String = pool.chars().take(63 - suffix.len()).collect();
    format!("{}{suffix}", prefix.trim_end_matches(['.', '-']))
}
