//! Devices that pods claim (kube-scheduler's DynamicResources plugin).

use belay_devices::AllocationError;

use super::{Cycle, NewNodeError};
use crate::ids::NodeId;
use crate::model::claims::{PodClaims, Unallocated};
use crate::new_node::NewNode;
use crate::node_set::NodeSet;

/// What the search for one pod's devices has learned from the nodes so far.
#[derive(Default)]
pub(in crate::scheduler) struct DeviceSearch {
    /// A buffer that is reused for each node.
    unallocated: Unallocated,
    /// The nodes that are known to lack the devices, if the state caches them.
    lacking: Option<NodeSet>,
    selector_failed: bool,
}

impl DeviceSearch {
    /// Calls `action` with what earlier searches for the same claims have learned, and saves what this search adds.
    pub(in crate::scheduler) fn cached<T>(
        cycle: &Cycle<'_>,
        action: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let mut search = Self {
            lacking: cycle.state.take_lacking(cycle.info),
            ..Self::default()
        };
        let result = action(&mut search);
        cycle.state.store_lacking(cycle.info, search.lacking);
        result
    }

    /// Removes the nodes that are known to lack the devices.
    pub(in crate::scheduler) fn narrow(&self, open: &mut NodeSet) {
        if let Some(lacking) = &self.lacking {
            open.subtract(lacking);
        }
    }

    pub(super) fn selector_failed(&self) -> bool {
        self.selector_failed
    }

    /// Returns whether a node has the devices for the claims, and remembers a failure.
    fn finds_devices(&mut self, cycle: &Cycle<'_>, claims: &PodClaims, node: NodeId) -> bool {
        let error = cycle
            .state
            .allocation_error(claims, node, &mut self.unallocated);
        let Some(error) = error else {
            return true;
        };

        if error.is_for_all_nodes() {
            self.selector_failed = true;
        }
        if let Some(lacking) = &mut self.lacking {
            lacking.insert(node);
        }
        false
    }
}

pub(super) fn narrow(cycle: &Cycle<'_>, open: &mut NodeSet) {
    if let Some(claims) = cycle.claims {
        cycle.state.retain_reachable(open, claims);
    }
}

#[inline]
pub(super) fn accepts(cycle: &Cycle<'_>, node: NodeId, search: &mut DeviceSearch) -> bool {
    cycle
        .claims
        .is_none_or(|claims| search.finds_devices(cycle, claims, node))
}

/// Returns the nodes that have a device on which one of the pod's selectors fails to evaluate.
pub(super) fn nodes_with_failing_selector(cycle: &Cycle<'_>) -> impl Iterator<Item = NodeId> {
    let cluster = cycle.cluster;
    let failing = cycle
        .info
        .devices
        .map(|claims| cluster.devices.failing(claims, &cluster.selection));
    failing.into_iter().flat_map(NodeSet::iter)
}

/// Returns whether the allocation on a node reaches a device on which a selector fails.
pub(super) fn selector_fails(cycle: &Cycle<'_>, node: NodeId) -> bool {
    let Some(claims) = cycle.claims else {
        return false;
    };
    let error = cycle
        .state
        .allocation_error(claims, node, &mut Unallocated::default());
    error.is_some_and(AllocationError::is_for_all_nodes)
}

/// Returns all nodes except those that cannot access the pod's claims or that lack its devices. Devices are searched
/// only on the `candidates`. If a selector fails on one of them, no node passes.
pub(super) fn passing(cycle: &Cycle<'_>, candidates: &NodeSet) -> NodeSet {
    let mut open = cycle.cluster.selection.all();
    let Some(claims) = cycle.claims else {
        return open;
    };

    narrow(cycle, &mut open);
    DeviceSearch::cached(cycle, |search| search.narrow(&mut open));

    let mut unallocated = Unallocated::default();
    for node in candidates.iter() {
        if !open.contains(node) {
            continue;
        }
        match cycle.state.allocation_error(claims, node, &mut unallocated) {
            Some(error) if error.is_for_all_nodes() => open.clear(),
            Some(_) => open.remove(node),
            None => {}
        }
    }
    open
}

/// Returns a node on which a device selector fails, or otherwise the node that comes closest to having the devices.
pub(super) fn example_node(cycle: &Cycle<'_>, nodes: &[NodeId]) -> Option<NodeId> {
    let devices = &cycle.cluster.devices;
    let claims = cycle.info.devices?;
    let first_in = |set: &NodeSet| nodes.iter().copied().find(|node| set.contains(*node));

    nodes_with_failing_selector(cycle)
        .find(|node| nodes.binary_search(node).is_ok() && selector_fails(cycle, *node))
        .or_else(|| first_in(devices.capable(claims)))
        .or_else(|| first_in(&devices.nodes))
}

pub(super) fn explain(cycle: &Cycle<'_>, node: NodeId) -> Option<String> {
    let names = &cycle.cluster.names;
    let devices = &cycle.cluster.devices;
    let claiming = cycle.state.claiming(cycle.pod)?;
    let claims = claiming.claims;
    if devices.unknown.contains(node) {
        return Some(
            "ResourceClaims are missing from the input, so the node's free devices are unknown"
                .to_owned(),
        );
    }

    let conflict = devices.allocation_conflict(names, claims, claiming.states, |reach| {
        reach.nodes.contains(node)
    });
    if conflict.is_some() {
        return conflict;
    }

    let mut unallocated = Unallocated::default();
    let error = cycle
        .state
        .allocation_error(claims, node, &mut unallocated)?;
    let node_devices = (&devices.inventory, cycle.state.device_usage(), node.raw());
    Some(devices.explain(names, node_devices, (claims, &unallocated), error))
}

/// Narrows a new node so that it can access the pod's allocated claims, and allocates the other claims.
pub(super) fn allocate_on_new_node(
    cycle: &Cycle<'_>,
    node: &mut NewNode,
) -> Result<(), NewNodeError> {
    let cluster = cycle.cluster;
    let state = cycle.state;
    let Some(claiming) = state.claiming(cycle.pod) else {
        return Ok(());
    };

    // A plan must not rely on a replacement node whose DaemonSet pods may take the devices. `fit` keeps such instance
    // types, and reports the unpredictable devices instead.
    let is_replacement = !state.removed().is_empty();
    if is_replacement && state.has_claims(cycle.pod) {
        let overheads = &cluster.offers.templates[node.template as usize].overheads;
        node.types.retain(|(_, overhead_index)| {
            !overheads[*overhead_index as usize].has_unknown_claims()
        });
    }

    let conflict = state.new_node_allocation_conflict(node, cycle.pod);
    if conflict.is_some() {
        return Err(NewNodeError::SharedClaim);
    }
    for reach in state.allocated_reaches(claiming.claims) {
        *node = reach
            .terms
            .iter()
            .find_map(|term| node.matching(cluster, term))
            .ok_or(NewNodeError::SharedClaim)?;
    }

    if node.claim_devices(cluster, claiming) {
        Ok(())
    } else {
        Err(NewNodeError::Devices)
    }
}
