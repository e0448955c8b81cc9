//! Allocates devices on a new node. The devices that a pod gets depend on the node's eventual instance type, so they
//! are tracked for each possible machine (the set of devices that an instance type has).

use std::sync::Arc;

use super::new_node::satisfies_min_values;
use super::unpredictable::UncertaintyCheck;
use super::{NewNode, NewNodeError};
use crate::cluster::Cluster;
use crate::cluster::claims::{ClaimState, PodClaims, Unallocated};
use crate::cluster::machine::{Machine, Origin};
use crate::cluster::overhead::{DaemonOverhead, Uncertainty};
use crate::devices::{self, Allocation, Usage};
use crate::ids::PodId;

/// The devices allocated to a new node's pods, for one of the machines that the node could be.
#[derive(Clone, Debug)]
pub(crate) struct GrantedDevices {
    usage: Usage,
    /// The pod, the index of its claim, and the allocated devices.
    allocations: Vec<(PodId, usize, Arc<Allocation>)>,
}

/// A pod that claims devices.
#[derive(Clone, Copy)]
pub(crate) struct ClaimingPod<'a> {
    pub(crate) pod: PodId,
    pub(crate) claims: &'a PodClaims,
    pub(crate) states: &'a [ClaimState],
}

impl NewNode {
    /// Allocates the pod's devices, and narrows the node to the instance types that can provide them.
    pub(crate) fn with_claims(mut self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> Result<Self, NewNodeError> {
        let mut given = Vec::new();
        for kind in self.representative_types() {
            if let (unallocated, Ok(allocations)) = self.allocate(cluster, claiming, kind) {
                let carried = self.daemon_overhead(cluster, kind);
                let mut all = self
                    .granted_devices(kind.1)
                    .cloned()
                    .unwrap_or_else(|| GrantedDevices { usage: carried.usage.clone(), allocations: Vec::new() });
                for (place, allocation) in unallocated.places.into_iter().zip(allocations) {
                    all.usage.take(&carried.machine.inventory, &allocation);
                    all.allocations.push((claiming.pod, place, Arc::new(allocation)));
                }
                given.push((kind.1, Arc::new(all)));
            }
        }
        self.devices = given;
        self.types.retain(|(_, carried)| self.devices.iter().any(|(other, _)| other == carried));
        let types = self.types.iter().map(|(number, _)| *number);
        if self.types.is_empty() || !satisfies_min_values(cluster, &self.requirements, &types) {
            return Err(NewNodeError::Devices);
        }
        Ok(self)
    }

    /// Returns whether any of the node's instance types can provide the pod's devices.
    pub(crate) fn has_devices(&self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> bool {
        self.representative_types().into_iter().any(|kind| self.allocate(cluster, claiming, kind).1.is_ok())
    }

    /// Explains why no instance type can provide the pod's devices. Returns an error if the result is uncertain, and
    /// otherwise describes what the machine with the most devices lacks.
    pub(crate) fn why_no_devices(&self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> Result<String, Uncertainty> {
        let (names, devices) = (&cluster.names, &cluster.devices);
        let mut kinds = self.representative_types();
        kinds.sort_by_key(|kind| {
            std::cmp::Reverse(self.daemon_overhead(cluster, *kind).machine.inventory.devices().count())
        });
        // If the devices of some types are known, ignore the other types, which the pool has never needed.
        let is_known = |kind: &(u32, u32)| self.daemon_overhead(cluster, *kind).machine.origin != Origin::Unknown;
        if kinds.iter().any(is_known) {
            kinds.retain(is_known);
        }
        let mut first = None;
        for kind in kinds {
            let (unallocated, Err(refusal)) = self.allocate(cluster, claiming, kind) else { continue };
            let machine = &*self.daemon_overhead(cluster, kind).machine;
            if let Some(uncertainty) =
                (UncertaintyCheck { names, devices, machine }).uncertainty(claiming.claims, &unallocated, refusal)
            {
                return Err(uncertainty);
            }
            let on = (&machine.inventory, self.usage(cluster, kind), Machine::NODE);
            first.get_or_insert_with(|| devices.explain(names, on, (claiming.claims, &unallocated), refusal));
        }
        Ok(first.unwrap_or_else(|| {
            "too few instance types have the requested devices to satisfy the NodePool's minValues".to_owned()
        }))
    }

    /// Returns the devices allocated to a pod's claim if the node has this instance type.
    pub(crate) fn allocation(&self, (_, carried): (u32, u32), pod: PodId, place: usize) -> Option<&Allocation> {
        let mut all = self.granted_devices(carried)?.allocations.iter();
        all.find(|(one, other, _)| (*one, *other) == (pod, place)).map(|(_, _, allocation)| &**allocation)
    }

    /// Returns the node's DaemonSet overhead if it has this instance type.
    pub(crate) fn daemon_overhead<'a>(&self, cluster: &'a Cluster, (_, carried): (u32, u32)) -> &'a DaemonOverhead {
        &cluster.offers.templates[self.template as usize].overheads[carried as usize]
    }

    /// Returns one instance type for each distinct DaemonSet overhead.
    fn representative_types(&self) -> Vec<(u32, u32)> {
        let mut kinds = self.types.clone();
        kinds.sort_by_key(|(_, carried)| *carried);
        kinds.dedup_by_key(|(_, carried)| *carried);
        kinds
    }

    fn granted_devices(&self, carried: u32) -> Option<&GrantedDevices> {
        self.devices.iter().find(|(other, _)| *other == carried).map(|(_, given)| &**given)
    }

    fn usage<'a>(&'a self, cluster: &'a Cluster, kind: (u32, u32)) -> &'a Usage {
        self.granted_devices(kind.1).map_or(&self.daemon_overhead(cluster, kind).usage, |given| &given.usage)
    }

    fn allocate(
        &self,
        cluster: &Cluster,
        claiming: ClaimingPod<'_>,
        kind: (u32, u32),
    ) -> (Unallocated, Result<Vec<Allocation>, devices::AllocationError>) {
        let mut unallocated = Unallocated::default();
        let allocatable = &cluster.offers.types[kind.0 as usize].allocatable;
        unallocated.collect(claiming.claims, claiming.states, allocatable);
        let (inventory, usage) = (&self.daemon_overhead(cluster, kind).machine.inventory, self.usage(cluster, kind));
        let found = inventory.allocate(&cluster.devices.catalog, usage, Machine::NODE, &unallocated.specs);
        (unallocated, found)
    }
}
