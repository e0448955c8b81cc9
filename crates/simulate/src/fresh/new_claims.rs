//! The devices of a node that would be launched. Which ones a pod gets hangs on the type that it will have.

use std::sync::Arc;

use super::new_node::satisfies_min_values;
use super::unpredictable::UncertaintyCheck;
use super::{NewNode, Refusal};
use crate::cluster::Cluster;
use crate::cluster::claims::{ClaimState, PodClaims, Unallocated};
use crate::cluster::machine::{Machine, Origin};
use crate::cluster::overhead::{DaemonOverhead, Uncertainty};
use crate::devices::{self, Allocation, Usage};
use crate::ids::PodId;

/// What the pods on a new node have of the devices of one machine that it could be.
#[derive(Clone, Debug)]
pub(crate) struct GrantedDevices {
    usage: Usage,
    /// The pod, the place of its claim, and the devices.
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
    /// The same node as those types alone that have devices for the pod, which gets them.
    pub(crate) fn with_claims(mut self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> Result<Self, Refusal> {
        let mut given = Vec::new();
        for kind in self.kinds() {
            if let (unallocated, Ok(allocations)) = self.allocate(cluster, claiming, kind) {
                let carried = self.carried(cluster, kind);
                let mut all = self
                    .given(kind.1)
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
            return Err(Refusal::Devices);
        }
        Ok(self)
    }

    /// One of its types has devices for the pod.
    pub(crate) fn has_devices(&self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> bool {
        self.kinds().into_iter().any(|kind| self.allocate(cluster, claiming, kind).1.is_ok())
    }

    /// Why none of its types has devices for the pod: what cannot be told, else what the machine with most of them lacks.
    pub(crate) fn why_no_devices(&self, cluster: &Cluster, claiming: ClaimingPod<'_>) -> Result<String, Uncertainty> {
        let (names, devices) = (&cluster.names, &cluster.devices);
        let mut kinds = self.kinds();
        kinds.sort_by_key(|kind| std::cmp::Reverse(self.carried(cluster, *kind).machine.inventory.devices().count()));
        // Where some of a pool's types are known, the others are those that it has never needed.
        let is_known = |kind: &(u32, u32)| self.carried(cluster, *kind).machine.origin != Origin::Unknown;
        if kinds.iter().any(is_known) {
            kinds.retain(is_known);
        }
        let mut first = None;
        for kind in kinds {
            let (unallocated, Err(refusal)) = self.allocate(cluster, claiming, kind) else { continue };
            let machine = &*self.carried(cluster, kind).machine;
            if let Some(uncertainty) =
                (UncertaintyCheck { names, devices, machine }).uncertainty(claiming.claims, &unallocated, refusal)
            {
                return Err(uncertainty);
            }
            let on = (&machine.inventory, self.usage(cluster, kind), Machine::NODE);
            first.get_or_insert_with(|| devices.explain(names, on, (claiming.claims, &unallocated), refusal));
        }
        Ok(first.unwrap_or_else(|| "too few types have its devices for the NodePool's minValues".to_owned()))
    }

    /// The devices of a pod's claim, if the node is of this type.
    pub(crate) fn allocation(&self, (_, carried): (u32, u32), pod: PodId, place: usize) -> Option<&Allocation> {
        let mut all = self.given(carried)?.allocations.iter();
        all.find(|(one, other, _)| (*one, *other) == (pod, place)).map(|(_, _, allocation)| &**allocation)
    }

    /// What comes with it, if it is of this type.
    pub(crate) fn carried<'a>(&self, cluster: &'a Cluster, (_, carried): (u32, u32)) -> &'a DaemonOverhead {
        &cluster.offers.templates[self.template as usize].carried[carried as usize]
    }

    /// One of its types for all that carry the same.
    fn kinds(&self) -> Vec<(u32, u32)> {
        let mut kinds = self.types.clone();
        kinds.sort_by_key(|(_, carried)| *carried);
        kinds.dedup_by_key(|(_, carried)| *carried);
        kinds
    }

    fn given(&self, carried: u32) -> Option<&GrantedDevices> {
        self.devices.iter().find(|(other, _)| *other == carried).map(|(_, given)| &**given)
    }

    fn usage<'a>(&'a self, cluster: &'a Cluster, kind: (u32, u32)) -> &'a Usage {
        self.given(kind.1).map_or(&self.carried(cluster, kind).usage, |given| &given.usage)
    }

    fn allocate(
        &self,
        cluster: &Cluster,
        claiming: ClaimingPod<'_>,
        kind: (u32, u32),
    ) -> (Unallocated, Result<Vec<Allocation>, devices::Refusal>) {
        let mut unallocated = Unallocated::default();
        let allocatable = &cluster.offers.types[kind.0 as usize].allocatable;
        unallocated.collect(claiming.claims, claiming.states, allocatable);
        let (inventory, usage) = (&self.carried(cluster, kind).machine.inventory, self.usage(cluster, kind));
        let found = inventory.allocate(&cluster.devices.catalog, usage, Machine::NODE, &unallocated.specs);
        (unallocated, found)
    }
}
