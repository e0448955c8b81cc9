//! Simulates whether removing a blocker would let a node be removed.

use std::collections::BTreeMap;

use belay_messages::Reason;
use belay_scheduler::ids::NodeId;
use belay_scheduler::new_node::price::replace_with_gate;
use belay_scheduler::scheduler::Simulator;

use super::blocker::{Blocker, BlockingObject};

/// The change whose effect is simulated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Assumption {
    /// Nothing excludes the node from the candidates.
    NodeIsCandidate,
    /// Karpenter's feature gate `SpotToSpotConsolidation` is enabled.
    SpotToSpotIsEnabled,
}

/// Returns whether, under the assumption, the node's pods would fit on the other nodes or on a cheaper new node.
pub(super) fn would_help(
    simulator: &mut Simulator<'_>,
    node: NodeId,
    assumption: Assumption,
) -> bool {
    let Ok(fit) = simulator.simulate_removal(&[node]) else {
        return false;
    };
    let Some(new_node) = fit.new_node else {
        return true;
    };

    let cluster = simulator.cluster;
    let spot_to_spot =
        cluster.options.spot_to_spot || assumption == Assumption::SpotToSpotIsEnabled;
    replace_with_gate(cluster, &[node], &new_node, false, spot_to_spot).is_ok()
}

/// The nodes that only one object blocks. Without that object, at least one of them could be removed.
pub(super) struct SoleBlocker<'a> {
    pub(super) nodes: Vec<NodeId>,
    /// The blocker of the first node.
    pub(super) first: &'a Blocker,
    /// The blocker of the first node that could be removed.
    pub(super) decisive: &'a Blocker,
}

/// Groups excluded nodes by the single object that blocks them, and omits the groups in which no node could be removed
/// without it. Only simulates a group when the iterator reaches it.
pub(super) fn sole_blockers<'a>(
    simulator: &mut Simulator<'_>,
    excluded: impl IntoIterator<Item = &'a (NodeId, Blocker)>,
) -> impl Iterator<Item = SoleBlocker<'a>> {
    let mut groups: BTreeMap<(Reason, &BlockingObject), Vec<&(NodeId, Blocker)>> = BTreeMap::new();
    for entry @ (_, blocker) in excluded {
        if let Some(object) = &blocker.object {
            groups
                .entry((blocker.reason, object))
                .or_default()
                .push(entry);
        }
    }

    groups
        .into_values()
        .filter_map(|group| sole_blocker(simulator, &group))
}

/// Returns `None` if no node of the group could be removed without its blocker.
fn sole_blocker<'a>(
    simulator: &mut Simulator<'_>,
    group: &[&'a (NodeId, Blocker)],
) -> Option<SoleBlocker<'a>> {
    let (_, first) = *group.first()?;
    let (_, decisive) = *group
        .iter()
        .find(|(node, _)| would_help(simulator, *node, Assumption::NodeIsCandidate))?;

    Some(SoleBlocker {
        nodes: group.iter().map(|(node, _)| *node).collect(),
        first,
        decisive,
    })
}
