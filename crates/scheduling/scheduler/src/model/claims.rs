//! The devices that pods request, and those allocated to existing ResourceClaims.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use belay_devices::{
    Allocation, AllocationError, Catalog, ClaimSpecId, DeviceId, Inventory, Usage,
};
use belay_messages::{Reason, ReasonDetail};
use belay_objects as objects;

use super::expression::Expression;
use super::shape::NodeTerm;
use super::{Resource, Selection};
use crate::ids::{NodeId, PodId};
use crate::names::{Name, Names};
use crate::node_set::NodeSet;

/// The maximum number of pods that can share a ResourceClaim (`k8s.io/api/resource/v1`,
/// `ResourceClaimReservedForMaxSize`).
pub(crate) const MAX_RESERVATIONS: u32 = 256;

/// The placeholder amount of an extended resource that a DeviceClass backs. The node's devices set the real limit.
/// The value exceeds any request, and is small enough to sum without overflow.
const BY_CLASS: i64 = 1 << 48;

/// Marks each DeviceClass-backed resource that the node does not advertise itself.
pub(crate) fn mark_class_backed(allocatable: &mut [i64], devices: &Devices) {
    for resource in &devices.class_backed {
        let amount = &mut allocatable[resource.0 as usize];
        if *amount == 0 {
            *amount = BY_CLASS;
        }
    }
}

/// Returns whether a node provides the resource through a DeviceClass.
pub fn is_class_backed(allocatable: &[i64], resource: Resource) -> bool {
    allocatable[resource.0 as usize] == BY_CLASS
}

/// A pod's reference to a ResourceClaim. Unset fields are [`Name::NONE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ClaimName {
    /// The name in `spec.resourceClaims`. Unset for the extended resource claim.
    pub(crate) name: Name,
    /// The ResourceClaim, if it exists.
    pub(crate) claim: Name,
    /// The ResourceClaimTemplate, if the claim is generated for this pod.
    pub(crate) template: Name,
}

impl ClaimName {
    pub(crate) fn from_object(names: &mut Names, claim: &objects::Claim) -> Self {
        Self {
            name: names.intern(&claim.name),
            claim: names.intern_nonempty(&claim.resource_claim_name),
            template: names.intern_nonempty(&claim.resource_claim_template_name),
        }
    }

    /// Returns a pod's claim references, including that of its extended resource claim.
    pub(crate) fn all(names: &mut Names, pod: &objects::Pod) -> Box<[Self]> {
        let statuses = &pod.status.resource_claim_statuses;
        let mut references = Vec::new();
        for claim in &pod.spec.resource_claims {
            let mut reference = Self::from_object(names, claim);
            match statuses.iter().find(|status| status.name == claim.name) {
                // The ResourceClaim controller determined that no claim is needed.
                Some(status) if status.resource_claim_name.is_empty() => continue,
                Some(status) => reference.claim = names.intern(&status.resource_claim_name),
                None => {}
            }
            references.push(reference);
        }

        let extended_status = &pod.status.extended_resource_claim_status;
        let extended = names.intern_nonempty(&extended_status.resource_claim_name);
        if extended.is_some() {
            references.push(Self {
                name: Name::NONE,
                claim: extended,
                template: Name::NONE,
            });
        }

        references.into()
    }

    /// Returns the reference that a replacement pod would have, without a generated claim. Returns `None` for the
    /// extended resource claim, which kube-scheduler creates for each pod.
    pub(crate) fn for_replacement_pod(&self) -> Option<Self> {
        let is_extended = !self.name.is_some();
        if is_extended {
            return None;
        }

        let claim = if self.template.is_some() {
            Name::NONE
        } else {
            self.claim
        };
        Some(Self { claim, ..*self })
    }
}

/// The claims of a pod, independent of its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct PodClaims {
    pub(crate) all: Box<[PodClaim]>,
    /// The pod's name for a claim that cannot be resolved, and the message that explains why.
    pub(crate) missing: Option<(Name, Box<str>)>,
}

/// One claim of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodClaim {
    /// The name in `spec.resourceClaims`, or the name of the extended resource.
    pub(crate) name: Name,
    pub(crate) spec: ClaimSpecId,
    pub(crate) kind: ClaimKind,
}

/// The ownership of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ClaimKind {
    /// Used only by this pod, and not allocated.
    Own,
    /// The index of a ResourceClaim that other pods can also use.
    Shared(u32),
    /// Created by kube-scheduler for an extended resource that the node does not advertise.
    Extended(Resource),
}

/// The allocation state of a ResourceClaim.
#[derive(Clone, Debug, Default)]
pub struct ClaimState {
    /// `None` until the claim is allocated.
    pub held: Option<Arc<AllocatedClaim>>,
    /// The number of consumers that the claim is reserved for.
    pub(crate) reservations: u32,
}

/// The devices of an allocated ResourceClaim.
#[derive(Clone, Debug)]
pub struct AllocatedClaim {
    pub devices: AllocatedDevices,
    /// The nodes that can access the devices. `None` if all nodes can, or if no other pod uses the claim.
    pub(crate) reach: Option<Reachable>,
}

/// The source of an allocated claim's devices.
#[derive(Clone, Debug)]
pub enum AllocatedDevices {
    /// Devices from published ResourceSlices.
    Live(Allocation),
    /// Devices of the new node for `pod`, for its claim at index `place`. They depend on the node's final instance type.
    OnNewNode { pod: PodId, place: usize },
}

/// The nodes that can access a claim's devices.
#[derive(Clone, Debug)]
pub(crate) struct Reachable {
    pub(crate) nodes: NodeSet,
    /// A new node must match one of these terms.
    pub(crate) terms: Vec<Box<[Expression]>>,
}

impl Reachable {
    /// Selects the nodes that match any of the terms.
    pub(crate) fn from_terms(names: &Names, selection: &Selection, terms: &[NodeTerm]) -> Self {
        let mut nodes = selection.none();
        for term in terms {
            nodes.union_with(&selection.matching_term(names, term));
        }

        let new_node_terms = terms
            .iter()
            .filter(|term| term.allows_new_nodes(names))
            .map(|term| term.expressions.clone())
            .collect();
        Self {
            nodes,
            terms: new_node_terms,
        }
    }
}

/// A summary of the published devices that a request selects.
#[derive(Debug)]
pub(crate) struct SelectedDevices {
    pub(crate) drivers: BTreeSet<String>,
    /// The first device that is not local to a node.
    pub(crate) non_local: Option<DeviceId>,
    /// The nodes that have a matching local device.
    pub(crate) nodes: NodeSet,
}

/// All devices and ResourceClaims of a cluster.
#[derive(Debug)]
pub struct Devices {
    pub(crate) catalog: Catalog,
    pub inventory: Inventory,
    /// The devices allocated to existing ResourceClaims.
    pub(crate) usage: Usage,
    /// The usage with no devices allocated.
    pub(crate) unused: Usage,
    /// The nodes that have local devices.
    pub(crate) nodes: NodeSet,
    /// Indexed by ResourceClaim.
    pub claims: Vec<ClaimState>,
    pub(crate) claim_names: Vec<Name>,
    /// The distinct sets of claims that pods have.
    pub(crate) pod_claims: Vec<PodClaims>,
    /// For each entry of `pod_claims`, the nodes on which a device selector may fail to evaluate. Computed lazily.
    pub(crate) failing: Vec<OnceLock<NodeSet>>,
    /// For each entry of `pod_claims`, the nodes that could satisfy it with no devices allocated. Computed lazily.
    pub(crate) capable: Vec<OnceLock<NodeSet>>,
    /// A cache of the devices that each request of a spec selects.
    pub(crate) selects: Mutex<HashMap<ClaimSpecId, Arc<[SelectedDevices]>>>,
    /// Nodes whose free devices are unknown, because the ResourceClaims of their pods were not read, or a projection
    /// moved pods with devices to them.
    pub(crate) unknown: NodeSet,
    /// Kinds that are required to evaluate claims but were not read.
    pub(crate) unread: Vec<objects::Kind>,
    /// Extended resources that a DeviceClass backs.
    pub class_backed: Vec<Resource>,
    /// The interned expressions of the ResourceSlices' node selectors, which allocations reuse.
    pub(crate) expressions: HashMap<objects::Expression, Expression>,
}

/// The claims of a pod that still need devices.
#[derive(Debug, Default)]
pub(crate) struct Unallocated {
    pub(crate) specs: Vec<ClaimSpecId>,
    /// The index of each spec in the pod's claims.
    pub(crate) places: Vec<usize>,
}

impl Unallocated {
    /// Replaces the contents with the claims that need devices on a node with these allocatable resources.
    pub(crate) fn collect(
        &mut self,
        claims: &PodClaims,
        states: &[ClaimState],
        allocatable: &[i64],
    ) {
        self.specs.clear();
        self.places.clear();

        for (index, claim) in claims.all.iter().enumerate() {
            let needs_devices = match claim.kind {
                ClaimKind::Own => true,
                ClaimKind::Shared(claim_index) => states[claim_index as usize].held.is_none(),
                ClaimKind::Extended(resource) => is_class_backed(allocatable, resource),
            };
            if needs_devices {
                self.specs.push(claim.spec);
                self.places.push(index);
            }
        }
    }
}

impl PodClaims {
    /// Returns whether the pod has `spec.resourceClaims`, and not only extended resources.
    pub(crate) fn has_explicit_claims(&self) -> bool {
        let is_explicit = |claim: &PodClaim| !matches!(claim.kind, ClaimKind::Extended(_));
        self.missing.is_some() || self.all.iter().any(is_explicit)
    }

    /// Returns the shared claims, each with the index of its ResourceClaim.
    pub(crate) fn shared(&self) -> impl Iterator<Item = (&PodClaim, usize)> {
        self.all.iter().filter_map(|claim| match claim.kind {
            ClaimKind::Shared(claim_index) => Some((claim, claim_index as usize)),
            ClaimKind::Own | ClaimKind::Extended(_) => None,
        })
    }

    /// Returns why the pod is unschedulable if one of its claims cannot be resolved.
    pub(crate) fn not_found(&self) -> Option<(Name, ReasonDetail)> {
        let (claim, message) = self.missing.as_ref()?;
        let why = ReasonDetail {
            reason: Reason::ClaimNotFound,
            message: message.to_string(),
        };
        Some((*claim, why))
    }
}

impl PodClaim {
    /// Prefixes a message with the claim's name.
    pub(crate) fn describe(&self, names: &Names, message: impl std::fmt::Display) -> String {
        let kind = if matches!(self.kind, ClaimKind::Extended(_)) {
            "extended resource"
        } else {
            "claim"
        };
        format!("{kind} {}: {message}", names.text(self.name))
    }
}

impl Devices {
    /// Returns the devices that each request of a claim selects.
    pub(crate) fn selects(&self, spec: ClaimSpecId) -> Arc<[SelectedDevices]> {
        let mut cache = self.selects.lock().unwrap_or_else(PoisonError::into_inner);
        let selects = cache.entry(spec).or_insert_with(|| {
            self.inventory
                .selected(&self.catalog, spec)
                .iter()
                .map(|request| self.summarize(&request.devices))
                .collect()
        });
        Arc::clone(selects)
    }

    fn summarize(&self, selected: &[DeviceId]) -> SelectedDevices {
        let mut summary = SelectedDevices {
            drivers: BTreeSet::new(),
            non_local: None,
            nodes: self.nodes.clone(),
        };
        summary.nodes.clear();

        for &id in selected {
            let device = self.inventory.device(id);
            if !summary.drivers.contains(device.driver) {
                summary.drivers.insert(device.driver.to_owned());
            }
            if !device.is_local && summary.non_local.is_none() {
                summary.non_local = Some(id);
            }
            if let Some(node) = device.node {
                summary.nodes.insert(NodeId::from_raw(node));
            }
        }
        summary
    }

    /// Returns the nodes whose local devices could satisfy `pod_claims[claims]` with no devices allocated.
    pub(crate) fn capable(&self, claims: u32) -> &NodeSet {
        self.capable[claims as usize].get_or_init(|| {
            let specs: Vec<ClaimSpecId> = self.pod_claims[claims as usize]
                .all
                .iter()
                .map(|claim| claim.spec)
                .collect();

            let mut nodes = self.nodes.clone();
            for node in self.nodes.iter() {
                let allocation =
                    self.inventory
                        .allocate(&self.catalog, &self.unused, node.raw(), &specs);
                if allocation.is_err() {
                    nodes.remove(node);
                }
            }
            nodes
        })
    }

    /// Returns the nodes on which a selector of `pod_claims[claims]` may fail to evaluate.
    pub(crate) fn failing(&self, claims: u32, selection: &Selection) -> &NodeSet {
        self.failing[claims as usize].get_or_init(|| {
            let mut nodes = selection.none();
            for claim in &self.pod_claims[claims as usize].all {
                for device in self.inventory.selector_failures(&self.catalog, claim.spec) {
                    let Some(node) = self.inventory.device(device).node else {
                        return selection.all();
                    };
                    nodes.insert(NodeId::from_raw(node));
                }
            }
            nodes
        })
    }

    /// Returns why a shared ResourceClaim prevents a pod from running on a node: it has no reservation left, or the
    /// node cannot access its devices.
    pub(crate) fn allocation_conflict(
        &self,
        names: &Names,
        claims: &PodClaims,
        states: &[ClaimState],
        reaches: impl Fn(&Reachable) -> bool,
    ) -> Option<String> {
        for (claim, claim_index) in claims.shared() {
            let state = &states[claim_index];
            let name = names.text(self.claim_names[claim_index]);

            if state.reservations >= MAX_RESERVATIONS {
                let message = format!(
                    "ResourceClaim {name} is already reserved for the maximum of {MAX_RESERVATIONS} pods"
                );
                return Some(claim.describe(names, message));
            }

            if let Some(held) = &state.held
                && let Some(reach) = &held.reach
                && !reaches(reach)
            {
                let message = format!(
                    "ResourceClaim {name} is already allocated to devices that the node cannot access"
                );
                return Some(claim.describe(names, message));
            }
        }
        None
    }

    /// Formats an allocation error as a message, prefixed with the name of the claim that failed.
    pub(crate) fn explain(
        &self,
        names: &Names,
        (inventory, usage, node): (&Inventory, &Usage, u32),
        (claims, unallocated): (&PodClaims, &Unallocated),
        refusal: AllocationError,
    ) -> String {
        let message = inventory.explain(&self.catalog, usage, node, &unallocated.specs, refusal);
        match unallocated.places.get(refusal.claim()) {
            Some(index) => claims.all[*index].describe(names, message),
            None => message,
        }
    }

    /// Converts the node selector term of a simulated allocation.
    pub(crate) fn term(&self, term: &objects::NodeTerm) -> NodeTerm {
        let interned = |source_expressions: &[objects::Expression]| {
            source_expressions
                .iter()
                .filter_map(|expression| self.expressions.get(expression))
                .cloned()
                .collect()
        };
        NodeTerm {
            expressions: interned(&term.match_expressions),
            fields: interned(&term.match_fields),
        }
    }
}
