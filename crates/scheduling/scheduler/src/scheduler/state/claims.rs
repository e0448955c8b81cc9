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
        for &claim_index in &cluster.pods[pod].reserved_claims {
            let claim_index = claim_index as usize;
            let is_only_consumer = cluster.devices.claims[claim_index].reservations == 1;

            let state = self.state_for_update(claim_index);
            state.reservations = state.reservations.saturating_sub(1);
            if is_only_consumer && let Some(held) = state.held.take() {
                self.release_devices(cluster, &held);
                self.changes.push(Change::Released(held));
            }
        }
    }

    /// Records a pod's allocations.
    fn grant(&mut self, cluster: &Cluster, claims: &PodClaims, grant: &Grant) {
        for (claim, held) in claims.all.iter().zip(grant) {
            let Some(held) = held else {
                continue;
            };

            if let ClaimKind::Shared(claim_index) = claim.kind {
                let claim_index = claim_index as usize;
                self.reserve(claim_index);
                let state = &mut self.states[claim_index];
                // The devices of a shared claim are taken only once.
                if state.held.is_some() {
                    continue;
                }
                state.held = Some(Arc::clone(held));
            }

            self.take_devices(cluster, held);
            self.changes.push(Change::Allocated(Arc::clone(held)));
        }
    }

    /// Frees the allocations that [`Self::grant`] recorded.
    pub(super) fn revoke(&mut self, cluster: &Cluster, claims: &PodClaims, grant: &Grant) {
        for (claim, held) in claims.all.iter().zip(grant) {
            let Some(held) = held else {
                continue;
            };

            if let ClaimKind::Shared(claim_index) = claim.kind {
                self.unreserve(cluster, claim_index as usize);
            } else {
                self.release_devices(cluster, held);
                self.changes.push(Change::Released(Arc::clone(held)));
            }
        }
    }

    /// Removes a reservation from a claim, and frees the claim's devices if no reservation remains.
    pub(super) fn unreserve(&mut self, cluster: &Cluster, claim_index: usize) {
        let state = self.state_for_update(claim_index);
        state.reservations = state.reservations.saturating_sub(1);
        if state.reservations == 0
            && let Some(held) = state.held.take()
        {
            self.release_devices(cluster, &held);
            self.changes.push(Change::Released(held));
        }
    }

    /// Adds a reservation to a shared claim.
    fn reserve(&mut self, claim_index: usize) {
        self.state_for_update(claim_index).reservations += 1;
    }

    /// Logs the state of a claim, and returns it for the caller to change.
    fn state_for_update(&mut self, claim_index: usize) -> &mut ClaimState {
        let previous = self.states[claim_index].clone();
        self.changes
            .push(Change::PreviousState(claim_index, previous));
        &mut self.states[claim_index]
    }

    /// Marks a claim's devices as used. A new node's devices are tracked with that node instead.
    fn take_devices(&mut self, cluster: &Cluster, held: &AllocatedClaim) {
        if let AllocatedDevices::Live(allocation) = &held.devices {
            self.usage.take(&cluster.devices.inventory, allocation);
        }
    }

    /// Reverts [`Self::take_devices`].
    fn release_devices(&mut self, cluster: &Cluster, held: &AllocatedClaim) {
        if let AllocatedDevices::Live(allocation) = &held.devices {
            self.usage.release(&cluster.devices.inventory, allocation);
        }
    }

    pub(super) fn undo(&mut self, cluster: &Cluster) {
        while let Some(change) = self.changes.pop() {
            match change {
                Change::Allocated(held) => self.release_devices(cluster, &held),
                Change::Released(held) => self.take_devices(cluster, &held),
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
        claims
            .all
            .iter()
            .map(|claim| match claim.kind {
                ClaimKind::Shared(claim_index) => self.states[claim_index as usize].held.clone(),
                ClaimKind::Own | ClaimKind::Extended(_) => None,
            })
            .collect()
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

    /// Returns a pod's claims with the current state of all ResourceClaims, if the pod has any claims.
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

    /// Retains the nodes that can access the pod's allocated claims and whose device usage is known. Retains none if a
    /// shared claim has no reservation left.
    pub(in crate::scheduler) fn retain_reachable(&self, open: &mut NodeSet, claims: &PodClaims) {
        open.subtract(&self.cluster.devices.unknown);

        for (_, claim_index) in claims.shared() {
            let state = &self.claims.states[claim_index];
            if state.reservations >= MAX_RESERVATIONS {
                open.clear();
            }
            if let Some(held) = &state.held
                && let Some(reach) = &held.reach
            {
                open.intersect_with(&reach.nodes);
            }
        }
    }

    /// Returns the nodes that can access each allocated shared claim. Skips the claims that all nodes can access.
    pub(in crate::scheduler) fn allocated_reaches(
        &self,
        claims: &PodClaims,
    ) -> impl Iterator<Item = &Reachable> {
        claims
            .shared()
            .filter_map(|(_, claim_index)| self.claims.states[claim_index].held.as_ref())
            .filter_map(|held| held.reach.as_ref())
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
        let cluster = self.cluster;
        let claims = self.claims_of(pod)?;

        let can_access = |reach: &Reachable| {
            reach
                .terms
                .iter()
                .any(|term| node.matching(cluster, term).is_some())
        };
        cluster
            .devices
            .allocation_conflict(&cluster.names, claims, &self.claims.states, can_access)
    }

    /// Takes the cached set of nodes that lack a pod's devices. Pods with shared claims are not cached, because such a
    /// claim can be allocated later.
    pub(in crate::scheduler) fn take_lacking(&self, pod: &Pod) -> Option<NodeSet> {
        let claims_index = pod.devices?;
        let cache = self.lacks_devices.as_ref()?;
        let claims = &self.cluster.devices.pod_claims[claims_index as usize];
        if claims.shared().next().is_some() {
            return None;
        }

        let cached = cache.borrow_mut().remove(&claims_index);
        Some(cached.unwrap_or_else(|| self.cluster.selection.none()))
    }

    /// Returns the set from [`Self::take_lacking`] to the cache.
    pub(in crate::scheduler) fn store_lacking(&self, pod: &Pod, lacking: Option<NodeSet>) {
        if let Some(cache) = &self.lacks_devices
            && let Some(claims_index) = pod.devices
            && let Some(lacking) = lacking
        {
            cache.borrow_mut().insert(claims_index, lacking);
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
            let reach = match claims.all[position].kind {
                ClaimKind::Shared(_) => reachable(cluster, &allocation),
                ClaimKind::Own | ClaimKind::Extended(_) => None,
            };
            grant[position] = Some(Arc::new(AllocatedClaim {
                devices: AllocatedDevices::Live(allocation),
                reach,
            }));
        }

        self.claims.grant(cluster, claims, &grant);
        Some(grant)
    }

    /// Marks a pod's claims as allocated. The devices that they get on the new node are tracked with that node.
    pub(super) fn allocate_on_new_node(&mut self, pod: PodId, node: &NewNode) -> Option<Grant> {
        let cluster = self.cluster;
        let claims = self.claims_of(pod)?;

        let mut grant = self.claims.allocated(claims);
        for (position, held) in grant.iter_mut().enumerate() {
            if held.is_some() {
                continue;
            }
            let reach = match claims.all[position].kind {
                ClaimKind::Shared(_) => only_new_node(cluster, node),
                ClaimKind::Own | ClaimKind::Extended(_) => None,
            };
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

/// Returns the reach of a new node's devices, which no other node can access. `None` if there is no hostname label.
fn only_new_node(cluster: &Cluster, node: &NewNode) -> Option<Reachable> {
    let has_its_name = Expression::equals_interned(cluster.host?, node.name);
    Some(Reachable {
        nodes: cluster.selection.none(),
        terms: vec![[has_its_name].into()],
    })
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
