//! Volume affinity and attachment limits (kube-scheduler's VolumeBinding, VolumeZone and NodeVolumeLimits plugins).

use super::{Cycle, NewNodeError};
use crate::ids::NodeId;
use crate::model::Cluster;
use crate::model::requirement::Requirements;
use crate::model::volumes::Terms;
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;

/// How much of its attachment limit a CSI driver uses on a node.
struct DriverUsage<'a> {
    driver: &'a str,
    used: i32,
    limit: i32,
}

pub(super) fn narrow(cycle: &Cycle<'_>, open: &mut NodeSet) {
    if let Some(volumes) = cycle.volumes {
        open.intersect_with(&volumes.reachable_from);
    }
}

#[inline]
pub(super) fn can_bind(cycle: &Cycle<'_>, node: NodeId) -> bool {
    cycle
        .volumes
        .is_none_or(|volumes| cycle.state.can_bind(node, volumes))
}

pub(super) fn explain_affinity(cycle: &Cycle<'_>, node: NodeId) -> Option<String> {
    let refusal = cycle.state.volume_refusal(cycle.pod, node)?;
    Some(refusal.message)
}

/// Returns whether the pod's volumes fit within the node's attachment limits.
#[inline]
pub(super) fn can_attach(cycle: &Cycle<'_>, node: NodeId) -> bool {
    cycle
        .volumes
        .is_none_or(|volumes| is_within_limits(cycle, node, &volumes.attached))
}

fn is_within_limits(cycle: &Cycle<'_>, node: NodeId, wanted: &[(Name, Name)]) -> bool {
    for &(driver, _) in wanted {
        let Some(limit) = cycle.cluster.volumes.limits.get(&(node, driver)) else {
            continue;
        };

        let [existing, added] = cycle.state.attached(node, driver);
        let is_new = |volume: &Name| !existing.contains(volume) && !added.contains(volume);
        let new_count = wanted
            .iter()
            .filter(|(other, volume)| *other == driver && is_new(volume))
            .count();
        if existing.len() + added.len() + new_count > *limit as usize {
            return false;
        }
    }
    true
}

/// Returns the nodes that are within their attachment limits with the pod's volumes.
pub(super) fn within_limits(cycle: &Cycle<'_>) -> NodeSet {
    let cluster = cycle.cluster;
    let mut nodes = match cycle.volumes {
        Some(_) => NodeSet::from_fn(cluster.nodes.len(), |node| can_attach(cycle, node)),
        None => cluster.selection.all(),
    };
    nodes.subtract(&cluster.volumes.overfull);
    nodes
}

/// Describes the pod's CSI driver that has the fewest attachments left on a node.
pub(super) fn explain_limit(cycle: &Cycle<'_>, node: NodeId) -> String {
    let name = cycle.cluster.node_name(node);
    match fullest_driver(cycle, node) {
        Some(DriverUsage {
            driver,
            used,
            limit,
        }) if !can_attach(cycle, node) => {
            format!(
                "too many volumes: {name} has {used} of at most {limit} attachments of CSI driver {driver}"
            )
        }
        _ => format!("{name} accepts no pods, because it exceeds a volume attachment limit"),
    }
}

/// Returns the pod's CSI driver that has the fewest attachments left on a node. Skips drivers without a limit.
fn fullest_driver<'a>(cycle: &Cycle<'a>, node: NodeId) -> Option<DriverUsage<'a>> {
    cycle
        .volumes?
        .attached
        .iter()
        .filter_map(|&(driver, _)| driver_usage(cycle, node, driver))
        .min_by_key(|usage| (usage.limit.saturating_sub(usage.used), usage.driver))
}

fn driver_usage<'a>(cycle: &Cycle<'a>, node: NodeId, driver: Name) -> Option<DriverUsage<'a>> {
    let limit = *cycle.cluster.volumes.limits.get(&(node, driver))?;
    let [existing, added] = cycle.state.attached(node, driver);
    Some(DriverUsage {
        driver: cycle.cluster.text(driver),
        used: (existing.len() + added.len()) as i32,
        limit,
    })
}

/// Applies the attachment limits to a new node that replaces removed nodes.
pub(super) fn attach_to_new_node(
    cycle: &Cycle<'_>,
    node: &mut NewNode,
) -> Result<(), NewNodeError> {
    let Some(volumes) = cycle.volumes else {
        return Ok(());
    };
    let is_replacement = !cycle.state.removed().is_empty();
    if !is_replacement || !cycle.rules.limits_new_attachments() {
        return Ok(());
    }

    if node.attach(cycle.cluster, &volumes.attached) {
        Ok(())
    } else {
        Err(NewNodeError::NoInstanceType)
    }
}

/// Returns the labels of a new node for every compatible combination of one node affinity term per volume.
pub(super) fn alternatives(cluster: &Cluster, volumes: &[Terms]) -> Vec<Requirements> {
    let names = &cluster.names;

    let mut combinations = vec![Requirements::default()];
    for terms in volumes {
        let mut extended = Vec::new();
        for so_far in &combinations {
            for term in terms {
                let required = cluster.offers.requirements(names, term);
                if so_far.intersects(names, &required) {
                    let mut combined = so_far.clone();
                    combined.add_all(names, &required);
                    extended.push(combined);
                }
            }
        }
        combinations = extended;
    }
    combinations
}
