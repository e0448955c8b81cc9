//! Allocates devices on a new node. The devices that a pod gets depend on the node's eventual instance type, so they
//! are tracked for each possible machine (the set of devices that an instance type has).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use belay_devices::{Allocation, AllocationError, Usage};

use super::NewNode;
use crate::ids::PodId;
use crate::model::Cluster;
use crate::model::claims::{ClaimState, PodClaims, Unallocated};
use crate::model::machine::{Machine, Origin};
use crate::model::overhead::{DaemonOverhead, Uncertainty};
use crate::new_node::unpredictable::UncertaintyCheck;

/// The devices allocated to a new node's pods, for one of the machines that the node could be.
#[derive(Clone, Debug)]
pub(super) struct GrantedDevices {
    usage: Usage,
    allocations: Vec<GrantedClaim>,
}

/// The devices allocated to one claim of a pod.
#[derive(Clone, Debug)]
struct GrantedClaim {
    pod: PodId,
    /// The index in the pod's claims.
    claim_index: usize,
    allocation: Arc<Allocation>,
}

/// A pod that claims devices.
#[derive(Clone, Copy)]
pub(crate) struct ClaimingPod<'a> {
    pub(crate) pod: PodId,
    pub(crate) claims: &'a PodClaims,
    pub(crate) states: &'a [ClaimState],
}

impl NewNode {
    /// Allocates the pod's devices, and narrows the node to the instance types that can provide them. Returns whether
    /// enough types remain.
    pub(crate) fn claim_devices(&mut self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> bool {
        let mut granted_by_overhead = Vec::new();
        for type_entry in self.representative_types() {
            if let Some(granted) = self.grant(cluster, claiming, type_entry) {
                let (_, overhead_id) = type_entry;
                granted_by_overhead.push((overhead_id, Arc::new(granted)));
            }
        }
        self.devices = granted_by_overhead;

        self.types
            .retain(|(_, overhead_id)| self.devices.iter().any(|(other, _)| other == overhead_id));
        self.has_enough_types(cluster)
    }

    /// Returns the devices of the node's pods and of the `claiming` pod, if the node has this instance type. Returns
    /// `None` if the type cannot provide the devices of the `claiming` pod.
    fn grant(
        &self,
        cluster: &Cluster,
        claiming: ClaimingPod<'_>,
        type_entry: (u32, u32),
    ) -> Option<GrantedDevices> {
        let (unallocated, result) = self.allocate(cluster, claiming, type_entry);
        let allocations = result.ok()?;

        let overhead = self.daemon_overhead(cluster, type_entry);
        let mut granted = match self.granted_devices(type_entry) {
            Some(earlier) => earlier.clone(),
            None => GrantedDevices {
                usage: overhead.usage.clone(),
                allocations: Vec::new(),
            },
        };
        for (claim_index, allocation) in unallocated.places.into_iter().zip(allocations) {
            granted.usage.take(&overhead.machine.inventory, &allocation);
            granted.allocations.push(GrantedClaim {
                pod: claiming.pod,
                claim_index,
                allocation: Arc::new(allocation),
            });
        }
        Some(granted)
    }

    /// Returns whether any of the node's instance types can provide the pod's devices.
    pub(crate) fn has_devices(&self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> bool {
        self.representative_types().into_iter().any(|type_entry| {
            let (_, result) = self.allocate(cluster, claiming, type_entry);
            result.is_ok()
        })
    }

    /// Explains why no instance type, or too few for `minValues`, can provide the pod's devices. Considers only the
    /// [`Self::types_to_explain`] that lack devices for the pod. Returns an error if any of their refusals is
    /// uncertain. Otherwise describes the one with the most devices, or reports `minValues` if there is no such type.
    pub(crate) fn why_no_devices(
        &self,
        cluster: &Cluster,
        claiming: ClaimingPod<'_>,
    ) -> Result<String, Uncertainty> {
        let names = &cluster.names;
        let devices = &cluster.devices;
        let claims = claiming.claims;

        let mut explanation = None;
        for type_entry in self.types_to_explain(cluster) {
            let (unallocated, Err(refusal)) = self.allocate(cluster, claiming, type_entry) else {
                continue;
            };

            let machine = &*self.daemon_overhead(cluster, type_entry).machine;
            let check = UncertaintyCheck {
                names,
                devices,
                machine,
            };
            if let Some(uncertainty) = check.uncertainty(claims, &unallocated, refusal) {
                return Err(uncertainty);
            }

            if explanation.is_none() {
                let usage = self.usage(cluster, type_entry);
                let node_devices = (&machine.inventory, usage, Machine::NODE);
                explanation =
                    Some(devices.explain(names, node_devices, (claims, &unallocated), refusal));
            }
        }

        Ok(explanation.unwrap_or_else(|| {
            "too few instance types have the requested devices to satisfy the NodePool's minValues".to_owned()
        }))
    }

    /// Returns the representative types, those with the most devices first.
    fn types_to_explain(&self, cluster: &Cluster) -> Vec<(u32, u32)> {
        let machine = |type_entry: &(u32, u32)| &self.daemon_overhead(cluster, *type_entry).machine;
        let mut type_entries = self.representative_types();
        type_entries
            .sort_by_key(|type_entry| Reverse(machine(type_entry).inventory.devices().count()));

        // If the devices of some types are known, ignore the other types, which the pool has never needed.
        let is_known = |type_entry: &(u32, u32)| machine(type_entry).origin != Origin::Unknown;
        if type_entries.iter().any(is_known) {
            type_entries.retain(is_known);
        }
        type_entries
    }

    /// Returns the devices allocated to a pod's claim if the node has this instance type.
    pub(crate) fn allocation(
        &self,
        type_entry: (u32, u32),
        pod: PodId,
        claim_index: usize,
    ) -> Option<&Allocation> {
        self.granted_devices(type_entry)?
            .allocations
            .iter()
            .find(|claim| claim.pod == pod && claim.claim_index == claim_index)
            .map(|claim| &*claim.allocation)
    }

    /// Returns the DRA drivers whose devices the node's pods use with every one of these instance types.
    pub fn dra_drivers(&self, cluster: &Cluster, types: &[u32]) -> BTreeSet<String> {
        self.types
            .iter()
            .filter(|(type_id, _)| types.contains(type_id))
            .map(|type_entry| self.used_drivers(cluster, *type_entry))
            .reduce(|common, drivers| &common & &drivers)
            .unwrap_or_default()
    }

    /// Returns the DRA drivers whose devices the node's pods use if the node has this instance type.
    fn used_drivers(&self, cluster: &Cluster, type_entry: (u32, u32)) -> BTreeSet<String> {
        let Some(granted) = self.granted_devices(type_entry) else {
            return BTreeSet::new();
        };
        let inventory = &self.daemon_overhead(cluster, type_entry).machine.inventory;
        granted
            .allocations
            .iter()
            .flat_map(|claim| claim.allocation.results())
            .map(|result| inventory.device(result.device).driver.to_owned())
            .collect()
    }

    /// Returns the node's DaemonSet overhead if it has this instance type.
    pub(crate) fn daemon_overhead<'a>(
        &self,
        cluster: &'a Cluster,
        (_, overhead_id): (u32, u32),
    ) -> &'a DaemonOverhead {
        &cluster.offers.templates[self.template as usize].overheads[overhead_id as usize]
    }

    /// Returns one instance type for each distinct DaemonSet overhead.
    fn representative_types(&self) -> Vec<(u32, u32)> {
        let mut type_entries = self.types.clone();
        type_entries.sort_by_key(|(_, overhead_id)| *overhead_id);
        type_entries.dedup_by_key(|(_, overhead_id)| *overhead_id);
        type_entries
    }

    fn granted_devices(&self, (_, overhead_id): (u32, u32)) -> Option<&GrantedDevices> {
        self.devices
            .iter()
            .find(|(other, _)| *other == overhead_id)
            .map(|(_, granted)| &**granted)
    }

    fn usage<'a>(&'a self, cluster: &'a Cluster, type_entry: (u32, u32)) -> &'a Usage {
        match self.granted_devices(type_entry) {
            Some(granted) => &granted.usage,
            None => &self.daemon_overhead(cluster, type_entry).usage,
        }
    }

    /// Tries to allocate the pod's devices on this instance type. Also returns the claims that need devices there.
    fn allocate(
        &self,
        cluster: &Cluster,
        claiming: ClaimingPod<'_>,
        type_entry: (u32, u32),
    ) -> (Unallocated, Result<Vec<Allocation>, AllocationError>) {
        let mut unallocated = Unallocated::default();
        let allocatable = &cluster.offers.types[type_entry.0 as usize].allocatable;
        unallocated.collect(claiming.claims, claiming.states, allocatable);

        let inventory = &self.daemon_overhead(cluster, type_entry).machine.inventory;
        let usage = self.usage(cluster, type_entry);
        let result = inventory.allocate(
            &cluster.devices.catalog,
            usage,
            Machine::NODE,
            &unallocated.specs,
        );
        (unallocated, result)
    }
}
