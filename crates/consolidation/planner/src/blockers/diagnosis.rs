//! Builds the plan's diagnosis: warnings, and what to change so that more nodes can be removed.

mod caveats;
mod excluded;
mod lanes;
mod price;

pub(crate) use caveats::unmatched_options;

use belay_messages::wording::counted;
use belay_objects::{KarpenterFailures, Kind};
use belay_plan::LaneReport;
use belay_scheduler::assessment::{Answer, assess};
use belay_scheduler::scheduler::Simulator;

use super::candidates::Candidates;
use crate::command::Command;
use crate::context::PlanContext;

/// Returns the sentences of the diagnosis, in the order in which they are shown.
pub(crate) fn diagnosis(
    context: &PlanContext<'_>,
    lanes: &[LaneReport],
    commands: &[Command],
    candidates: &Candidates,
    simulator: &mut Simulator<'_>,
) -> Vec<String> {
    let cluster = context.cluster;
    if cluster.nodes.is_empty() {
        let is_known = cluster.read_kinds.contains(&Kind::Node) || cluster.read_kinds.is_empty();
        let sentence = if is_known {
            "The cluster has no nodes."
        } else {
            "The input contains no nodes."
        };
        return vec![sentence.to_owned()];
    }
    if !cluster.read_kinds.contains(&Kind::Pod) {
        return vec!["The input contains no pods, so no node can be evaluated.".to_owned()];
    }

    let evicts_pods = !commands.is_empty();
    let mut sentences = assess(cluster, Answer::Plan { evicts_pods }).gaps;
    sentences.extend(caveats::unowned_pods(context, commands));
    sentences.extend(caveats::unmatched_options(cluster, context.options));

    sentences.extend(excluded::few_candidates(context, &candidates.excluded));
    sentences.extend(excluded::blockers(simulator, &candidates.excluded));
    sentences.extend(lanes::small_budgets(context));
    sentences.extend(lanes::obstacles(context, lanes, commands));
    sentences.extend(lanes::timeout(lanes));
    sentences.extend(excluded::empty_nodes(cluster, commands, candidates));
    sentences.extend(karpenter_failure_sentences(cluster.karpenter_failures));
    if commands.is_empty() {
        sentences.extend(caveats::pending(cluster));
    }

    sentences.extend(caveats::unknown_prices(context));
    sentences.extend(caveats::unmet_min_values(cluster));
    sentences.extend(caveats::replacements(cluster, commands));
    sentences.extend(caveats::newer_version(cluster));
    sentences
}

/// Reports the consolidation failures in Karpenter's metrics. They are totals, and need not concern the plan's nodes.
fn karpenter_failure_sentences(failures: KarpenterFailures) -> Vec<String> {
    let mut sentences = Vec::new();
    if failures.timeouts > 0 {
        let attempts = counted(failures.timeouts as usize, "consolidation attempt");
        sentences.push(format!(
            "Since it started, Karpenter timed out in {attempts}. It does not reach all candidates. Give it more CPU, \
             or allow fewer instance types in the NodePools."
        ));
    }

    if failures.failed_validations > 0 {
        let nodes = counted(failures.failed_validations as usize, "node");
        sentences.push(format!(
            "Since it started, Karpenter abandoned consolidation of {nodes}. Pods or budgets changed during its \
             15-second validation. Increase consolidateAfter to skip nodes whose pods change often."
        ));
    }

    if failures.failed_launches > 0 {
        let nodes = counted(failures.failed_launches as usize, "replacement node");
        sentences.push(format!(
            "Since it started, Karpenter gave up waiting for {nodes}. Check Karpenter's log for the cause."
        ));
    }
    sentences
}
