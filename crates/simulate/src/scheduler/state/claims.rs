//! Allocates devices to placed pods, with an undo log.

use std::sync::Arc;

use belay_devices::{Allocation, AllocationError, Reach, Usage};

use super::State;
use crate::ids::{NodeId, PodId};
use crate::model::claims::{
    AllocatedClaim, AllocatedDevices, ClaimKind, ClaimState, MAX_RESERVATIONS, PodClaims,
    Reachable, Unallocated,
};
use crate::model::expression::Expression;
use crate::model::{Cluster, Pod};
use crate::new_node::{ClaimingPod, NewNode};
use crate::node_set::NodeSet;

/// A placed pod's allocation for each of its claims. `None` for an extended resource that the node advertises itself.
pub(crate) type Grant = Box<[Option<Arc<AllocatedClaim>>]>;

/// The current device allocations.
#[derive(Debug)]
pub(super) struct Claims {
    usage: Usage,
    states: Vec<ClaimState>,
    changes: Vec<Change>,
}

/// An entry in the undo log.
#[derive(Debug)]
enum Change {
    Allocated(Arc<AllocatedClaim>),
    Released(Arc<AllocatedClaim>),
    /// The previous state of the claim at this index.
    PreviousState(usize, ClaimState),
}

impl Claims {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self {
            usage: cluster.devices.usage.clone(),
            states: cluster.devices.claims.clone(),
            changes: Vec::new(),
        }
    }

    /// Releases a pod's claims, and frees the devices of those that no other pod uses (`pkg/controller/resourceclaim`,
    /// `syncClaim`).
    ///
    /// A shared claim remains allocated even if all of its pods move, because they may be replaced one at a time.
    fn release(&mut self, cluster: &Cluster, pod: PodId) {
        for claim_index in cluster.pods[pod]
            .reserved_claims
            .iter()
            .map(|number| *number as usize)
        {
            let is_only_consumer = cluster.devices.claims[claim_index].reservations == 1;
            let state = self.state_for_update(claim_index);
            state.reservations = state.reservations.saturating_sub(1);
            if let Some(held) = state.held.take_if(|_| is_only_consumer) {
                self.update_usage(cluster, &held, false);
                self.changes.push(Change::Released(held));
            }
        }
    }

    /// Records a pod's allocations.
    fn grant(&mut self, cluster: &Cluster, claims: &PodClaims, grant: &Grant) {
        for (claim, held) in claims
            .all
            .iter()
            .zip(grant)
            .filter_map(|(claim, held)| Some((claim, held.as_ref()?)))
        {
            if let ClaimKind::Shared(claim_index) = claim.kind {
                self.reserve(claim_index as usize);
                if self.states[claim_index as usize].held.is_some() {
                    continue;
                }
                self.states[claim_index as usize].held = Some(Arc::clone(held));
            }
            self.update_usage(cluster, held, true);
            self.changes.push(Change::Allocated(Arc::clone(held)));
        }
    }

    /// Frees the allocations that [`Self::grant`] recorded.
    pub(super) fn revoke(&mut self, cluster: &Cluster, claims: &PodClaims, grant: &Grant) {
        for (claim, held) in claims
            .all
            .iter()
            .zip(grant)
            .filter_map(|(claim, held)| Some((claim, held.as_ref()?)))
        {
            if let ClaimKind::Shared(claim_index) = claim.kind {
                self.unreserve(cluster, claim_index as usize);
            } else {
                self.update_usage(cluster, held, false);
                self.changes.push(Change::Released(Arc::clone(held)));
            }
        }
    }

    /// Removes a reservation from a claim, and frees the claim's devices if no reservation remains.
    pub(super) fn unreserve(&mut self, cluster: &Cluster, claim_index: usize) {
        let state = self.state_for_update(claim_index);
        state.reservations = state.reservations.saturating_sub(1);
        let is_unused = state.reservations == 0;
        if let Some(held) = state.held.take_if(|_| is_unused) {
            self.update_usage(cluster, &held, false);
            self.changes.push(Change::Released(held));
        }
    }

    /// Adds a reservation to a shared claim.
    fn reserve(&mut self, claim_index: usize) {
        self.state_for_update(claim_index).reservations += 1;
    }

    fn state_for_update(&mut self, claim_index: usize) -> &mut ClaimState {
        self.changes.push(Change::PreviousState(
            claim_index,
            self.states[claim_index].clone(),
        ));
        &mut self.states[claim_index]
    }

    fn update_usage(&mut self, cluster: &Cluster, held: &AllocatedClaim, is_taken: bool) {
        match &held.devices {
            AllocatedDevices::Live(allocation) if is_taken => {
                self.usage.take(&cluster.devices.inventory, allocation);
            }
            AllocatedDevices::Live(allocation) => {
                self.usage.release(&cluster.devices.inventory, allocation);
            }
            // A new node's devices are tracked with that node.
            AllocatedDevices::OnNewNode { .. } => {}
        }
    }

    pub(super) fn undo(&mut self, cluster: &Cluster) {
        while let Some(change) = self.changes.pop() {
            match change {
                Change::Allocated(held) => self.update_usage(cluster, &held, false),
                Change::Released(held) => self.update_usage(cluster, &held, true),
                Change::PreviousState(claim_index, state) => self.states[claim_index] = state,
            }
        }
    }

    /// Discards the undo log, which makes the changes permanent.
    pub(super) fn commit(&mut self) {
        self.changes.clear();
    }

    /// Finds devices on a node for the unallocated claims, and lists those claims in `unallocated`.
    fn allocate(
        &self,
        cluster: &Cluster,
        claims: &PodClaims,
        node: NodeId,
        unallocated: &mut Unallocated,
    ) -> Result<Vec<Allocation>, AllocationError> {
        unallocated.collect(claims, &self.states, &cluster.allocatables[node]);
        cluster.devices.inventory.allocate(
            &cluster.devices.catalog,
            &self.usage,
            node.raw(),
            &unallocated.specs,
        )
    }

    /// Returns the existing allocations of a pod's shared claims.
    fn allocated(&self, claims: &PodClaims) -> Grant {
        let held = |kind| {
            if let ClaimKind::Shared(number) = kind {
                self.states[number as usize].held.clone()
            } else {
                None
            }
        };
        claims.all.iter().map(|claim| held(claim.kind)).collect()
    }
}

impl<'a> State<'a> {
    /// Returns a pod's claims, if it has any.
    pub(in crate::scheduler) fn claims_of(&self, pod: PodId) -> Option<&'a PodClaims> {
        self.cluster.pods[pod]
            .devices
            .map(|index| &self.cluster.devices.pod_claims[index as usize])
    }

    /// Returns whether the pod has ResourceClaims, and not only extended resources that a DeviceClass could back.
    pub(in crate::scheduler) fn has_claims(&self, pod: PodId) -> bool {
        !self.cluster.pods[pod].reserved_claims.is_empty()
            || self
                .claims_of(pod)
                .is_some_and(PodClaims::has_explicit_claims)
    }

    pub(in crate::scheduler) fn claiming(&self, pod: PodId) -> Option<ClaimingPod<'_>> {
        Some(ClaimingPod {
            pod,
            claims: self.claims_of(pod)?,
            states: &self.claims.states,
        })
    }

    pub(in crate::scheduler) fn device_usage(&self) -> &Usage {
        &self.claims.usage
    }

    /// Retains the nodes that can access the pod's allocated claims and whose device usage is known.
    pub(in crate::scheduler) fn retain_reachable(&self, open: &mut NodeSet, claims: &PodClaims) {
        open.subtract(&self.cluster.devices.unknown);
        for state in claims
            .shared()
            .map(|(_, claim_index)| &self.claims.states[claim_index])
        {
            if state.reservations >= MAX_RESERVATIONS {
                open.clear();
            }
            state
                .held
                .iter()
                .flat_map(|held| &held.reach)
                .for_each(|reach| open.intersect_with(&reach.nodes));
        }
    }

    /// Returns why a node lacks the devices for the unallocated claims, and lists those claims in `unallocated`.
    pub(in crate::scheduler) fn allocation_error(
        &self,
        claims: &PodClaims,
        node: NodeId,
        unallocated: &mut Unallocated,
    ) -> Option<AllocationError> {
        self.claims
            .allocate(self.cluster, claims, node, unallocated)
            .err()
    }

    /// Returns why an allocated ResourceClaim prevents a pod from running on a new node, if one does.
    pub(in crate::scheduler) fn new_node_allocation_conflict(
        &self,
        node: &NewNode,
        pod: PodId,
    ) -> Option<String> {
        let reaches = |reach: &Reachable| {
            reach
                .terms
                .iter()
                .any(|term| node.matching(self.cluster, term).is_some())
        };
        self.cluster.devices.allocation_conflict(
            &self.cluster.names,
            self.claims_of(pod)?,
            &self.claims.states,
            reaches,
        )
    }

    /// Takes the cached set of nodes that lack a pod's devices. Pods with shared claims are not cached, because such a
    /// claim can be allocated later.
    pub(in crate::scheduler) fn take_lacking(&self, pod: &Pod) -> Option<NodeSet> {
        let claims = pod.devices.filter(|index| {
            self.cluster.devices.pod_claims[*index as usize]
                .shared()
                .next()
                .is_none()
        })?;
        Some(
            self.lacks_devices
                .as_ref()?
                .borrow_mut()
                .remove(&claims)
                .unwrap_or_else(|| self.cluster.selection.none()),
        )
    }

    pub(in crate::scheduler) fn store_lacking(&self, pod: &Pod, lacking: Option<NodeSet>) {
        if let Some((cache, (claims, lacking))) =
            self.lacks_devices.as_ref().zip(pod.devices.zip(lacking))
        {
            cache.borrow_mut().insert(claims, lacking);
        }
    }

    /// Frees the devices that only this pod uses.
    pub(in crate::scheduler) fn release_claims(&mut self, pod: PodId) {
        self.claims.release(self.cluster, pod);
    }

    /// Repeats an allocation of an earlier simulation.
    pub(in crate::scheduler) fn grant(&mut self, pod: PodId, grant: &Grant) {
        if let Some(claims) = self.claims_of(pod) {
            self.claims.grant(self.cluster, claims, grant);
        }
    }

    /// Adds a reservation to a shared claim. Returns whether the claim had one left.
    pub(in crate::scheduler) fn reserve_claim(&mut self, claim_index: usize) -> bool {
        let has_one_left = self.claims.states[claim_index].reservations < MAX_RESERVATIONS;
        self.claims.reserve(claim_index);
        has_one_left
    }

    /// Allocates a pod's devices on a node that is known to have them.
    pub(super) fn allocate_on(&mut self, pod: PodId, node: NodeId) -> Option<Grant> {
        let cluster = self.cluster;
        let claims = self.claims_of(pod)?;
        let mut unallocated = Unallocated::default();
        let allocations = self
            .claims
            .allocate(cluster, claims, node, &mut unallocated)
            .unwrap_or_default();
        let mut grant = self.claims.allocated(claims);
        for (position, allocation) in unallocated.places.into_iter().zip(allocations) {
            let is_shared = matches!(claims.all[position].kind, ClaimKind::Shared(_));
            let reach = is_shared.then(|| reachable(cluster, &allocation)).flatten();
            grant[position] = Some(Arc::new(AllocatedClaim {
                devices: AllocatedDevices::Live(allocation),
                reach,
            }));
        }
        self.claims.grant(cluster, claims, &grant);
        Some(grant)
    }

    /// Records a pod's devices on a new node.
    pub(super) fn allocate_on_new_node(&mut self, pod: PodId, node: &NewNode) -> Option<Grant> {
        let cluster = self.cluster;
        let claims = self.claims_of(pod)?;
        let mut grant = self.claims.allocated(claims);
        for (position, held) in grant
            .iter_mut()
            .enumerate()
            .filter(|(_, held)| held.is_none())
        {
            let is_shared = matches!(claims.all[position].kind, ClaimKind::Shared(_));
            let reach = cluster.host.filter(|_| is_shared).map(|host| Reachable {
                nodes: cluster.selection.none(),
                terms: vec![[Expression::equals_interned(host, node.name)].into()],
            });
            *held = Some(Arc::new(AllocatedClaim {
                devices: AllocatedDevices::OnNewNode {
                    pod,
                    place: position,
                },
                reach,
            }));
        }
        self.claims.grant(cluster, claims, &grant);
        Some(grant)
    }
}

/// Returns the nodes that can access an allocation, or `None` if all nodes can.
fn reachable(cluster: &Cluster, allocation: &Allocation) -> Option<Reachable> {
    match cluster.devices.inventory.reach(allocation) {
        Reach::Everywhere => None,
        Reach::Node(node) => Some(Reachable {
            nodes: NodeSet::from_fn(cluster.nodes.len(), |other| other == NodeId::from_raw(node)),
            terms: Vec::new(),
        }),
        Reach::Selector(selector) => {
            let terms: Vec<_> = selector
                .node_selector_terms
                .iter()
                .map(|term| cluster.devices.term(term))
                .collect();
            Some(Reachable::from_terms(
                &cluster.names,
                &cluster.selection,
                &terms,
            ))
        }
    }
}
