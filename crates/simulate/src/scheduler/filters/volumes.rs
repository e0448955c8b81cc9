//! Volume affinity and attachment limits (kube-scheduler's VolumeBinding, VolumeZone and NodeVolumeLimits plugins).

use super::{Cycle, NewNodeError};
use crate::ids::NodeId;
use crate::model::Cluster;
use crate::model::requirement::Requirements;
use crate::model::volumes::Terms;
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;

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

/// Returns whether the pod's volumes fit within the node's attachment limits.
#[inline]
pub(super) fn can_attach(cycle: &Cycle<'_>, node: NodeId) -> bool {
    cycle
        .volumes
        .is_none_or(|volumes| is_within_limits(cycle, node, &volumes.attached))
}

fn is_within_limits(cycle: &Cycle<'_>, node: NodeId, wanted: &[(Name, Name)]) -> bool {
    wanted.iter().all(|&(driver, _)| {
        let Some(limit) = cycle.cluster.volumes.limits.get(&(node, driver)) else {
            return true;
        };
        let [existing, added] = cycle.state.attached(node, driver);
        let is_new = |volume: &Name| !existing.contains(volume) && !added.contains(volume);
        let new = wanted
            .iter()
            .filter(|(other, volume)| *other == driver && is_new(volume));
        existing.len() + added.len() + new.count() <= *limit as usize
    })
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
    let cluster = cycle.cluster;
    let name = cluster.node_name(node);
    let drivers = cycle
        .volumes
        .into_iter()
        .flat_map(|volumes| &volumes.attached);
    let usages = drivers.filter_map(|&(driver, _)| {
        let [existing, added] = cycle.state.attached(node, driver);
        let limit = *cluster.volumes.limits.get(&(node, driver))?;
        Some((
            cluster.text(driver),
            (existing.len() + added.len()) as i32,
            limit,
        ))
    });
    match usages.min_by_key(|&(driver, used, limit)| (limit.saturating_sub(used), driver)) {
        Some((driver, used, limit)) if !can_attach(cycle, node) => {
            format!(
                "too many volumes: {name} has {used} of at most {limit} attachments of CSI driver {driver}"
            )
        }
        _ => format!("{name} accepts no pods, because it exceeds a volume attachment limit"),
    }
}

/// Applies the attachment limits to a new node that replaces removed nodes.
pub(super) fn attach_to_new_node(
    cycle: &Cycle<'_>,
    node: &mut NewNode,
) -> Result<(), NewNodeError> {
    let has_limits = !cycle.state.removed().is_empty() && cycle.rules.limits_new_attachments();
    match cycle.volumes {
        Some(volumes) if has_limits && !node.attach(cycle.cluster, &volumes.attached) => {
            Err(NewNodeError::NoInstanceType)
        }
        _ => Ok(()),
    }
}

/// Returns the labels of a new node for every compatible combination of one node affinity term per volume.
pub(super) fn alternatives(cluster: &Cluster, volumes: &[Terms]) -> Vec<Requirements> {
    let mut combinations = vec![Requirements::default()];
    for terms in volumes {
        let extended = combinations.iter().flat_map(|so_far| {
            terms.iter().filter_map(|term| {
                let volume_requirements = cluster.offers.requirements(&cluster.names, term);
                let mut combined = so_far.clone();
                combined.add_all(&cluster.names, &volume_requirements);
                so_far
                    .intersects(&cluster.names, &volume_requirements)
                    .then_some(combined)
            })
        });
        combinations = extended.collect();
    }
    combinations
}
