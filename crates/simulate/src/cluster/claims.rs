//! The devices that pods claim, and those that live claims hold.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::expression::Expression;
use super::shape::NodeTerm;
use super::{Resource, Selection};
use crate::devices::{Allocation, Catalog, DeviceId, Inventory, Refusal, Spec, Usage};
use crate::ids::{NodeId, PodId};
use crate::names::{Name, Names};
use crate::node_set::NodeSet;
use crate::objects;
use crate::reason::{Reason, Why};

/// So many pods can share a claim (`k8s.io/api/resource/v1`, `ResourceClaimReservedForMaxSize`).
pub(crate) const MOST_RESERVATIONS: u32 = 256;

/// Stands for what a node has of an extended resource that a DeviceClass backs: there its devices count, not this amount.
/// More than any pod asks for, and little enough to be added up.
const BY_CLASS: i64 = 1 << 48;

/// Lets a node have by their classes those resources that a class backs and that it has not itself.
pub(crate) fn back_by_class(allocatable: &mut [i64], devices: &Devices) {
    for resource in &devices.by_class {
        let has = &mut allocatable[resource.0 as usize];
        *has = if *has == 0 { BY_CLASS } else { *has };
    }
}

/// A node of which pods can have this much has the resource by its class.
pub(crate) fn is_by_class(allocatable: &[i64], resource: Resource) -> bool {
    allocatable[resource.0 as usize] == BY_CLASS
}

/// A claim as a pod names it. What is not said is [`Name::NONE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ClaimName {
    /// What the pod calls it; none for that of its extended resources.
    pub(crate) name: Name,
    /// The ResourceClaim, where there is one.
    pub(crate) claim: Name,
    /// Its ResourceClaimTemplate, where it is the pod's own.
    pub(crate) template: Name,
}

impl ClaimName {
    pub(crate) fn of(names: &mut Names, claim: &objects::Claim) -> Self {
        Self {
            name: names.intern(&claim.name),
            claim: names.intern_some(&claim.resource_claim_name),
            template: names.intern_some(&claim.resource_claim_template_name),
        }
    }

    /// All of a pod.
    pub(crate) fn all(names: &mut Names, pod: &objects::Pod) -> Box<[Self]> {
        let mut all = Vec::new();
        for claim in &pod.spec.resource_claims {
            let mut one = Self::of(names, claim);
            match pod.status.resource_claim_statuses.iter().find(|status| status.name == claim.name) {
                // Its controller has found that none is needed.
                Some(status) if status.resource_claim_name.is_empty() => continue,
                Some(status) => one.claim = names.intern(&status.resource_claim_name),
                None => {}
            }
            all.push(one);
        }
        let extended = names.intern_some(&pod.status.extended_resource_claim_status.resource_claim_name);
        all.extend(extended.is_some().then_some(Self { name: Name::NONE, claim: extended, template: Name::NONE }));
        all.into()
    }

    /// As the pod names it that takes this one's place.
    pub(crate) fn of_next_pod(&self) -> Option<Self> {
        let claim = if self.template.is_some() { Name::NONE } else { self.claim };
        self.name.is_some().then_some(Self { claim, ..*self })
    }
}

/// What a pod claims, wherever it is placed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct PodClaims {
    pub(crate) all: Box<[PodClaim]>,
    /// A claim that is not there, as the pod calls it, and the same in words.
    pub(crate) missing: Option<(Name, Box<str>)>,
}

/// One claim of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodClaim {
    /// What the pod calls it.
    pub(crate) name: Name,
    pub(crate) spec: Spec,
    pub(crate) kind: ClaimKind,
}

/// Whose a claim is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ClaimKind {
    /// The pod's alone, and not allocated.
    Own,
    /// The ResourceClaim of this number, which others may have too.
    Shared(u32),
    /// kube-scheduler makes it for this resource, on nodes that have none of it themselves.
    Extended(Resource),
}

/// How a ResourceClaim stands.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClaimState {
    /// Absent while it is not allocated.
    pub(crate) held: Option<Arc<Held>>,
    /// For how many it is reserved.
    pub(crate) reservations: u32,
}

/// The devices of a claim that is allocated.
#[derive(Clone, Debug)]
pub(crate) struct Held {
    pub(crate) devices: HeldDevices,
    /// From where they can be had; absent for everywhere, and where no other pod could ask.
    pub(crate) reach: Option<Reachable>,
}

/// Whose devices a claim holds.
#[derive(Clone, Debug)]
pub(crate) enum HeldDevices {
    /// Those that are published.
    Live(Allocation),
    /// Those of the fresh node of this pod, as its claim at this place. Which ones hangs on the type that the node will have.
    Fresh { pod: PodId, place: usize },
}

/// The nodes that a claim's devices can be had from.
#[derive(Clone, Debug)]
pub(crate) struct Reachable {
    pub(crate) nodes: NodeSet,
    /// One of these a fresh node has to match.
    pub(crate) terms: Vec<Box<[Expression]>>,
}

impl Reachable {
    /// The nodes that match one of these terms.
    pub(crate) fn of(names: &Names, selection: &Selection, terms: &[NodeTerm]) -> Self {
        let mut nodes = selection.none();
        for term in terms {
            nodes.add(&selection.of_term(names, term));
        }
        let for_fresh = terms.iter().filter(|term| term.allows_fresh_nodes(names));
        Self { nodes, terms: for_fresh.map(|term| term.expressions.clone()).collect() }
    }
}

/// What a request selects of the devices that are published.
#[derive(Debug)]
pub(crate) struct Selects {
    pub(crate) drivers: BTreeSet<String>,
    /// The first one that is no node's own.
    pub(crate) non_local: Option<DeviceId>,
    /// The nodes that have one of their own.
    pub(crate) nodes: NodeSet,
}

/// All devices, and all claims for them.
#[derive(Debug)]
pub(crate) struct Devices {
    pub(crate) catalog: Catalog,
    pub(crate) inventory: Inventory,
    /// What live claims hold.
    pub(crate) usage: Usage,
    /// The same if nobody had any.
    pub(crate) unused: Usage,
    /// The nodes that have devices of their own.
    pub(crate) nodes: NodeSet,
    /// By the ResourceClaims' numbers.
    pub(crate) claims: Vec<ClaimState>,
    pub(crate) claim_names: Vec<Name>,
    /// What pods claim, each once.
    pub(crate) of_pods: Vec<PodClaims>,
    /// For each of these the nodes on which a selector may fail, once that is asked.
    pub(crate) failing: Vec<OnceLock<NodeSet>>,
    /// And those that would have the devices if nobody had any.
    pub(crate) capable: Vec<OnceLock<NodeSet>>,
    /// For each spec that was asked about, by its requests.
    pub(crate) selects: Mutex<HashMap<Spec, Arc<[Selects]>>>,
    /// The nodes on which pods have claims that were not read: nobody knows which of their devices are free.
    pub(crate) unknown: NodeSet,
    /// The kinds without which no claim can be judged, where they were not read.
    pub(crate) unread: Vec<objects::Kind>,
    /// Extended resources that a class backs.
    pub(crate) by_class: Vec<Resource>,
    /// The expressions of the slices' node selectors, of which that of an allocation is made.
    pub(crate) expressions: HashMap<objects::Expression, Expression>,
}

/// The claims of a pod that still need devices.
#[derive(Debug, Default)]
pub(crate) struct Unallocated {
    pub(crate) specs: Vec<Spec>,
    /// The place of each among the pod's claims.
    pub(crate) places: Vec<usize>,
}

impl Unallocated {
    /// Becomes those of a pod, on a node of which pods can have this much.
    pub(crate) fn collect(&mut self, claims: &PodClaims, states: &[ClaimState], allocatable: &[i64]) {
        self.specs.clear();
        self.places.clear();
        for (place, claim) in claims.all.iter().enumerate() {
            let needs_devices = match claim.kind {
                ClaimKind::Own => true,
                ClaimKind::Shared(number) => states[number as usize].held.is_none(),
                ClaimKind::Extended(resource) => is_by_class(allocatable, resource),
            };
            if needs_devices {
                self.specs.push(claim.spec);
                self.places.push(place);
            }
        }
    }
}

impl PodClaims {
    /// The pod names some itself, rather than asking for extended resources alone.
    pub(crate) fn are_named(&self) -> bool {
        self.missing.is_some() || self.all.iter().any(|claim| !matches!(claim.kind, ClaimKind::Extended(_)))
    }

    /// Those that others may have too, each with its ResourceClaim's number.
    pub(crate) fn shared(&self) -> impl Iterator<Item = (&PodClaim, usize)> {
        self.all.iter().filter_map(|claim| match claim.kind {
            ClaimKind::Shared(number) => Some((claim, number as usize)),
            ClaimKind::Own | ClaimKind::Extended(_) => None,
        })
    }

    /// Why the pod can be nowhere, if a claim is not there.
    pub(crate) fn not_found(&self) -> Option<(Name, Why)> {
        let (claim, message) = self.missing.as_ref()?;
        Some((*claim, Why { reason: Reason::ClaimNotFound, message: message.to_string() }))
    }
}

impl PodClaim {
    /// A sentence about it.
    pub(crate) fn describe(&self, names: &Names, what: impl std::fmt::Display) -> String {
        let kind = if matches!(self.kind, ClaimKind::Extended(_)) { "extended resource" } else { "claim" };
        format!("{kind} {}: {what}", names.text(self.name))
    }
}

impl Devices {
    /// What each request of a claim selects.
    pub(crate) fn selects(&self, spec: Spec) -> Arc<[Selects]> {
        let sum_up = |selected: &[DeviceId]| {
            let mut selects = Selects { drivers: BTreeSet::new(), non_local: None, nodes: self.nodes.clone() };
            selects.nodes.clear();
            for (id, device) in selected.iter().map(|id| (*id, self.inventory.device(*id))) {
                if !selects.drivers.contains(device.driver) {
                    selects.drivers.insert(device.driver.to_owned());
                }
                selects.non_local = selects.non_local.or((!device.is_local).then_some(id));
                if let Some(node) = device.node {
                    selects.nodes.insert(NodeId::from_raw(node));
                }
            }
            selects
        };
        let mut known = self.selects.lock().unwrap_or_else(PoisonError::into_inner);
        let all = || self.inventory.selected(&self.catalog, spec).iter().map(|one| sum_up(&one.devices)).collect();
        Arc::clone(known.entry(spec).or_insert_with(all))
    }

    /// The nodes that would have devices of their own for the claims of this number, if nobody had any.
    pub(crate) fn capable(&self, claims: u32) -> &NodeSet {
        self.capable[claims as usize].get_or_init(|| {
            let specs: Vec<Spec> = self.of_pods[claims as usize].all.iter().map(|claim| claim.spec).collect();
            let mut nodes = self.nodes.clone();
            let lacks =
                |node: &NodeId| self.inventory.allocate(&self.catalog, &self.unused, node.raw(), &specs).is_err();
            self.nodes.iter().filter(lacks).for_each(|node| nodes.remove(node));
            nodes
        })
    }

    /// The nodes on which a selector of the claims of this number may fail.
    pub(crate) fn failing(&self, claims: u32, selection: &Selection) -> &NodeSet {
        self.failing[claims as usize].get_or_init(|| {
            let mut nodes = selection.none();
            let all = self.of_pods[claims as usize].all.iter();
            for device in all.flat_map(|claim| self.inventory.failing(&self.catalog, claim.spec)) {
                let Some(node) = self.inventory.device(device).node else { return selection.all() };
                nodes.insert(NodeId::from_raw(node));
            }
            nodes
        })
    }

    /// Why a claim that is allocated keeps a pod off a node, where it does.
    pub(crate) fn allocation_conflict(
        &self,
        names: &Names,
        claims: &PodClaims,
        states: &[ClaimState],
        reaches: impl Fn(&Reachable) -> bool,
    ) -> Option<String> {
        claims.shared().find_map(|(claim, number)| {
            let (state, name) = (&states[number], names.text(self.claim_names[number]));
            let what = if state.reservations >= MOST_RESERVATIONS {
                format!("the ResourceClaim {name} is reserved for {MOST_RESERVATIONS} pods, and can be for no more")
            } else if state.held.as_ref()?.reach.as_ref().is_some_and(|reach| !reaches(reach)) {
                format!("the ResourceClaim {name} is allocated, and its devices cannot be had from there")
            } else {
                return None;
            };
            Some(claim.describe(names, what))
        })
    }

    /// A refusal of the allocator's in words.
    pub(crate) fn explain(
        &self,
        names: &Names,
        (inventory, usage, node): (&Inventory, &Usage, u32),
        (claims, unallocated): (&PodClaims, &Unallocated),
        refusal: Refusal,
    ) -> String {
        let what = inventory.explain(&self.catalog, usage, node, &unallocated.specs, refusal);
        match unallocated.places.get(refusal.claim()) {
            Some(place) => claims.all[*place].describe(names, what),
            None => what,
        }
    }

    /// The term of an allocation that was made here.
    pub(crate) fn term(&self, term: &objects::NodeTerm) -> NodeTerm {
        let known =
            |all: &[objects::Expression]| all.iter().filter_map(|one| self.expressions.get(one)).cloned().collect();
        NodeTerm { expressions: known(&term.match_expressions), fields: known(&term.match_fields) }
    }
}
