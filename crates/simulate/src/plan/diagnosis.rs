//! What to change first if more should go, in sentences.

mod caveats;
mod excluded;
mod lanes;

use super::candidates::ExclusionReason;
use super::{Command, LaneReport, PlanContext};
use crate::ids::NodeId;
use crate::karpenter_metrics::KarpenterFailures;
use crate::objects::Kind;
use crate::simulation::Simulator;

/// Of one kind of sentence so many are told, and of a list so many names: the plan's own lists have all.
const MAX_SHOWN: usize = 3;

/// How the sentence begins that says how far a search came.
pub const TIME_WAS_UP: &str = "Time was up";

pub(super) fn diagnosis(
    context: &PlanContext<'_>,
    lanes: &[LaneReport],
    commands: &[Command],
    excluded: &[(NodeId, ExclusionReason)],
    simulator: &mut Simulator<'_>,
) -> Vec<String> {
    let cluster = context.cluster;
    if cluster.nodes.is_empty() {
        let is_known = cluster.seen.contains(&Kind::Node) || cluster.seen.is_empty();
        return vec![if is_known { "There is no node." } else { "No nodes were read." }.to_owned()];
    }
    if !cluster.seen.contains(&Kind::Pod) {
        return vec!["No pods were read, so that nothing can be said of any node.".to_owned()];
    }
    let mut sentences = caveats::partial_input(cluster, commands);
    sentences.extend(caveats::lost(context, commands));
    sentences.extend(caveats::misnamed(context));
    sentences.extend(excluded::few_candidates(context, excluded));
    sentences.extend(excluded::blockers(simulator, excluded));
    sentences.extend(lanes::small_budgets(context));
    sentences.extend(lanes::obstacles(context, lanes, commands));
    sentences.extend(lanes::time_was_up(lanes));
    sentences.extend(excluded::empty_nodes(cluster, commands, excluded));
    sentences.extend(of_karpenter(cluster.karpenter_failures));
    sentences.extend(caveats::pending(cluster).filter(|_| commands.is_empty()));
    sentences.extend(caveats::unknown_prices(context));
    sentences.extend(caveats::replacements(cluster, commands));
    sentences.extend(caveats::newer_version(cluster));
    sentences
}

/// Why Karpenter has not done by itself what could be done.
fn of_karpenter(failures: KarpenterFailures) -> impl Iterator<Item = String> {
    let table = [
        (
            failures.timeouts,
            "ran out of time in",
            "consolidation attempt",
            "it does not come to all candidates; more CPU for it, or fewer instance types in the NodePools, shortens its search",
        ),
        (
            failures.failed_validations,
            "withdrew its commands for",
            "node",
            "pods or budgets changed in the 15 seconds that it waits; a longer consolidateAfter keeps restless nodes out of its sets",
        ),
        (failures.failed_launches, "gave up waiting for", "replacement", "its log says why they did not start"),
    ];
    table.into_iter().filter(|(count, ..)| *count > 0).map(|(count, did, noun, advice)| {
        format!("Since it started, Karpenter {did} {}: {advice}.", counted(count as usize, noun))
    })
}

/// `1 node`, `2 nodes`.
fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// `a, b, c and 2 more`.
fn few(names: &[&str]) -> String {
    let (first, more) = names.split_at(names.len().min(MAX_SHOWN));
    if more.is_empty() { first.join(", ") } else { format!("{} and {} more", first.join(", "), more.len()) }
}

/// ` (0.1920 an hour)`, where that is known.
fn an_hour(price: Option<f64>) -> String {
    price.map_or(String::new(), |price| format!(" ({price:.4} an hour)"))
}
