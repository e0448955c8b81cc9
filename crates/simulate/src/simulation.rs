//! What would happen if some nodes went: where their pods would be placed, or which of them would find no place.
//!
//! The pods are placed as Karpenter places them when it plans (`pkg/controllers/provisioning/scheduling/scheduler.go`): the
//! largest first, each on the first node that takes it, else on a new one. And none goes where kube-scheduler would not have
//! it. All state is one set of arrays; a simulation changes them and takes its changes back.

mod claims;
mod explain;
mod find;
mod free;
mod level;
mod limits;
mod new_nodes;
mod overlay;
mod pending;
mod pending_reasons;
mod refusals;
mod rules;

use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

use claims::Claims;
pub(crate) use claims::Grant;
use free::Free;
use level::Level;
pub(crate) use limits::PlacementLimits;
pub use limits::{Destinations, Isolation};
pub(crate) use pending::{Placement, PlacementKey, Scheduler};
pub(crate) use pending_reasons::PoolRefusal;

use crate::cluster::topology::Counts;
use crate::cluster::{Cluster, Pod, PoolKind};
use crate::fresh::NewNode;
use crate::ids::{IdVec, NodeId, PodId, PoolId};
use crate::names::Name;
use crate::node_set::NodeSet;
use crate::reason::{Reason, Why};

/// Where a pod goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// To this node.
    Node(NodeId),
    /// To the one new node.
    NewNode,
}

/// All pods have a place.
#[derive(Clone, Debug)]
pub(crate) struct Fit {
    /// The pods of the nodes that go, in the order in which they were placed.
    pub(crate) moves: Vec<(PodId, Place)>,
    pub(crate) new_node: Option<NewNode>,
    /// Pods on it that needed a place anyway.
    also_on_new_node: Vec<PodId>,
    /// The devices of the pods that move.
    grants: Vec<(PodId, Grant)>,
}

/// Not all pods have a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// The first pod that has none.
    pub(crate) pod: PodId,
    pub(crate) cause: Cause,
}

/// Why a pod has no place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// No node takes it, and none can be launched that would.
    NoPlace,
    /// It would take a second new node.
    SecondNode,
    /// Only this one takes it, which has not started yet.
    NotStarted(NodeId),
}

/// Where pods may go, for whoever wants pools kept apart.
#[derive(Clone, Debug, Default)]
struct Bounds {
    /// The nodes of each pool, where pods stay in theirs.
    pools: Option<IdVec<PoolId, NodeSet>>,
    isolation: Isolation,
    /// Pods that claim devices go nowhere, as with Karpenter by default (`--ignore-dra-requests`).
    keeps_claims: bool,
    /// Empty nodes that take no pods, where there are such.
    avoided: Option<NodeSet>,
    only_deletes: bool,
}

/// Simulates, again and again, on one cluster.
#[derive(Debug)]
pub(crate) struct Simulator<'a> {
    pub(crate) cluster: &'a Cluster,
    free: Free,
    counts: Vec<Counts>,
    /// By the shapes' numbers, for node groups and for Karpenter, each once it is needed.
    levels: Vec<[Option<Rc<[Level]>>; 2]>,
    /// Nodes that take pods of nodes that would go, and those that take only pods that have to move anyway.
    takes_all: NodeSet,
    takes_some: NodeSet,
    /// Pods that look for a place whatever is decided.
    always: Vec<PodId>,
    /// Those of them that find one on the nodes that exist, once that is needed. The others keep no node of a node group.
    placeable: Option<Vec<PodId>>,
    /// Volumes that came to nodes.
    attached: HashMap<(NodeId, Name), Vec<Name>>,
    /// Pods with host ports that came to nodes.
    with_ports: HashMap<NodeId, Vec<PodId>>,
    claims: Claims,
    /// Where nothing is ever taken back: for the number of what pods claim, the nodes that were found to lack it.
    lacks_devices: Option<HashMap<u32, NodeSet>>,
    /// A selector of the pod failed for which a node was looked for last: no new node helps it.
    is_given_up: bool,
    /// Nodes that were removed for good.
    gone: Vec<NodeId>,
    /// How many new nodes came for them.
    launched: u32,
    /// What is allowed beyond what the scheduler allows.
    bounds: Bounds,
    /// Of this simulation: the nodes that go,
    removed: Vec<NodeId>,
    /// whether they are Karpenter's, whose rules and new nodes count only then,
    is_karpenters: bool,
    /// what was placed,
    placed: Vec<(PodId, Place)>,
    /// with which devices,
    grants: Vec<(PodId, Grant)>,
    /// what was counted,
    counted: Vec<(u32, Name, i32)>,
    /// volumes that were attached,
    attachments: Vec<(NodeId, Name)>,
    /// the new node,
    new_node: Option<NewNode>,
    /// and room for sets that are made for each pod.
    open: NodeSet,
}

impl<'a> Simulator<'a> {
    pub(crate) fn new(cluster: &'a Cluster) -> Self {
        let nodes = &cluster.nodes;
        let takes_some = NodeSet::of(nodes.len(), |node| !nodes[node].is_deleting);
        let mut takes_all = takes_some.clone();
        takes_all.subtract(&NodeSet::of(nodes.len(), |node| nodes[node].is_settling));
        let moves_anyway =
            |pod: &Pod| pod.is_waiting || (pod.moves_anyway && pod.node.is_some_and(|node| nodes[node].is_deleting));
        let always = cluster.pods.iter_enumerated().filter(|(_, pod)| moves_anyway(pod)).map(|(number, _)| number);
        Self {
            cluster,
            free: Free::new(cluster.free.clone(), cluster.resources.len()),
            counts: cluster.topology.counts.clone(),
            levels: vec![[None, None]; cluster.shapes.len()],
            takes_all,
            takes_some,
            always: always.collect(),
            placeable: None,
            is_karpenters: false,
            bounds: Bounds::default(),
            removed: Vec::new(),
            launched: 0,
            placed: Vec::new(),
            counted: Vec::new(),
            attachments: Vec::new(),
            attached: HashMap::new(),
            gone: Vec::new(),
            with_ports: HashMap::new(),
            claims: Claims::new(cluster),
            lacks_devices: None,
            is_given_up: false,
            grants: Vec::new(),
            new_node: None,
            open: NodeSet::default(),
        }
    }

    /// Keeps pods where a plan wants them kept.
    pub(crate) fn limit(&mut self, limits: PlacementLimits) {
        let PlacementLimits { destinations, isolation, keeps_claims, avoids_empty_nodes, only_deletes } = limits;
        let (cluster, nodes) = (self.cluster, &self.cluster.nodes);
        // A replacement takes the pods that it was launched for, as it did while it was only planned.
        let of_pool = |pool: PoolId| {
            NodeSet::of(nodes.len(), |node| nodes[node].pool == Some(pool) || nodes[node].is_replacement)
        };
        let may_go_as_empty = |node: &crate::cluster::Node| {
            node.is_managed && node.kept_by.is_none() && !node.is_replacement && cluster.disruption_cost(node) <= 1.0
        };
        let avoided = avoids_empty_nodes.then(|| NodeSet::of(nodes.len(), |node| may_go_as_empty(&nodes[node])));
        let pools = (destinations == Destinations::NodePool).then(|| cluster.pools.ids().map(of_pool).collect());
        self.bounds = Bounds { pools, isolation, keeps_claims, avoided, only_deletes };
    }

    /// These nodes are gone from now on, and their pods are where they fit. Nodes that got pods stay as they are.
    pub(crate) fn carry_out(&mut self, nodes: &[NodeId], fit: &Fit) {
        for node in nodes {
            self.takes_some.remove(*node);
            self.takes_all.remove(*node);
        }
        fit.moves.iter().for_each(|(pod, _)| self.claims.release(self.cluster, *pod));
        for (pod, grant) in &fit.grants {
            self.claims_of(*pod).into_iter().for_each(|claims| self.claims.grant(self.cluster, claims, grant));
        }
        for (pod, place) in &fit.moves {
            if let Some(node) = self.cluster.pods[*pod].node {
                self.count(*pod, node, -1);
            }
            match (place, &fit.new_node) {
                (Place::Node(node), _) => self.put(*pod, *node),
                (Place::NewNode, Some(node)) => self.count_on(node, *pod),
                (Place::NewNode, None) => {}
            }
        }
        if let Some(node) = &fit.new_node {
            fit.also_on_new_node.iter().for_each(|pod| self.count_on(node, *pod));
            self.always.retain(|pod| !fit.also_on_new_node.contains(pod));
            self.launched += 1;
        }
        self.placeable = None;
        self.gone.extend_from_slice(nodes);
        // What was done stays done.
        self.claims.keep();
        self.counted.clear();
        self.attachments.clear();
        self.placed.clear();
    }

    /// What happens if these nodes go.
    pub(crate) fn remove(&mut self, nodes: &[NodeId]) -> Result<Fit, Failure> {
        let outcome = self.run(nodes);
        let fit = outcome.map(|()| {
            let is_moved = |(pod, _): &&(PodId, Place)| {
                self.cluster.pods[*pod].node.is_some_and(|node| self.removed.contains(&node))
            };
            let (moves, others): (Vec<_>, Vec<_>) = self.placed.iter().partition(is_moved);
            let others = others.into_iter().filter(|(_, place)| *place == Place::NewNode).map(|(pod, _)| pod);
            let mut grants = std::mem::take(&mut self.grants);
            grants.retain(|(pod, _)| moves.iter().any(|(moved, _)| moved == pod));
            Fit { moves, also_on_new_node: others.collect(), grants, new_node: self.new_node.take() }
        });
        self.undo();
        fit
    }

    /// Why a pod had no place when these nodes went.
    pub(crate) fn explain(&mut self, nodes: &[NodeId], pod: PodId) -> Why {
        let _ = self.run(nodes);
        let why = self.why(pod);
        self.undo();
        why
    }

    /// The first pod that needs a new node when these nodes go, and what keeps it off all others.
    pub(crate) fn first_on_new_node(&mut self, nodes: &[NodeId]) -> Option<(PodId, Why)> {
        let _ = self.run(nodes);
        let first = self.placed.iter().find(|(_, place)| *place == Place::NewNode).map(|(pod, _)| *pod);
        let found = first.map(|pod| (pod, self.why(pod)));
        self.undo();
        found
    }

    /// Nothing was carried out.
    pub(crate) fn reset(&mut self) {
        let (bounds, levels) = (std::mem::take(&mut self.bounds), std::mem::take(&mut self.levels));
        *self = Self { levels, bounds, ..Self::new(self.cluster) };
    }

    fn run(&mut self, nodes: &[NodeId]) -> Result<(), Failure> {
        let cluster = self.cluster;
        let mut pools = nodes.iter().filter_map(|node| cluster.nodes[*node].pool);
        self.is_karpenters = pools.any(|pool| cluster.pools[pool].kind == PoolKind::NodePool);
        let mut pods = if self.is_karpenters { self.always.clone() } else { self.placeable() };
        self.removed.extend_from_slice(nodes);
        for node in nodes {
            self.takes_some.remove(*node);
            self.takes_all.remove(*node);
            let movable = cluster.nodes[*node].pods.iter();
            pods.extend(movable.filter(|pod| cluster.pods[**pod].is_movable));
        }
        pods.sort_unstable();
        for pod in &pods {
            self.claims.release(cluster, *pod);
            if let Some(node) = cluster.pods[*pod].node
                && !cluster.nodes[node].is_deleting
            {
                self.count(*pod, node, -1);
            }
        }
        self.place_all(pods)
    }

    fn placeable(&mut self) -> Vec<PodId> {
        let pods = self.placeable.take().unwrap_or_else(|| {
            let mut pods = self.always.clone();
            pods.retain(|pod| self.place(*pod).is_ok());
            self.undo();
            pods
        });
        self.placeable.insert(pods).clone()
    }

    /// Places pod after pod, and those that found no place again, as long as that helps.
    fn place_all(&mut self, pods: Vec<PodId>) -> Result<(), Failure> {
        let mut queue: VecDeque<(PodId, usize)> = pods.into_iter().map(|pod| (pod, 0)).collect();
        let mut failed = Vec::new();
        while let Some((pod, length)) = queue.pop_front() {
            // All that are left have been tried since one was placed.
            if length == queue.len() + 1 {
                failed.push((pod, Cause::NoPlace));
                failed.extend(queue.drain(..).map(|(pod, _)| (pod, Cause::NoPlace)));
                break;
            }
            match self.place(pod) {
                Ok(()) => {}
                Err(Cause::NoPlace) if self.may_fit_later(pod) => queue.push_back((pod, queue.len() + 1)),
                Err(Cause::NoPlace) if self.may_wait(pod) => {}
                Err(cause) => return Err(Failure { pod, cause }),
            }
        }
        let stranded = failed.into_iter().find(|(pod, _)| !self.may_wait(*pod));
        stranded.map_or(Ok(()), |(pod, cause)| Err(Failure { pod, cause }))
    }

    /// It has waited before.
    fn may_wait(&self, pod: PodId) -> bool {
        self.cluster.pods[pod].is_waiting
    }

    /// Others that are placed later could make a place for it: those that it wants to be with, or that fill up other zones.
    fn may_fit_later(&self, pod: PodId) -> bool {
        let rules = &self.cluster.topology.rules[self.cluster.pods[pod].shape as usize];
        !(rules.affinity.is_empty() && rules.preferred_affinity.is_empty() && rules.spread.is_empty())
    }

    fn place(&mut self, pod: PodId) -> Result<(), Cause> {
        let of = &self.cluster.pods[pod];
        if (self.has_claims(pod) && self.bounds.keeps_claims) || self.lacks_an_object(pod).is_some() {
            return Err(Cause::NoPlace);
        }
        // For a pending pod that claims devices Karpenter launches nothing by default.
        let may_launch = self.is_karpenters && !self.bounds.only_deletes && !(of.is_waiting && self.has_claims(pod));
        let levels = self.levels_of(of.shape);
        for level in &*levels {
            if let Some(node) = self.find(pod, level) {
                // One that is pending may wait for it.
                if !self.cluster.nodes[node].is_initialized && !self.moves_anyway(of) && !of.is_waiting {
                    return Err(Cause::NotStarted(node));
                }
                self.put(pod, node);
                self.claim_on(pod, node);
                return Ok(());
            }
            if may_launch && !self.is_given_up && self.put_on_new_node(pod, level)? {
                return Ok(());
            }
        }
        Err(Cause::NoPlace)
    }

    /// Why a pod can be nowhere, if a claim or a volume of it is not there.
    fn lacks_an_object(&self, pod: PodId) -> Option<Why> {
        let volumes = self.cluster.pods[pod].volumes;
        let problem = volumes.and_then(|of| self.cluster.volumes.of_pods[of as usize].problem.as_ref());
        let of_volumes = problem.map(|problem| Why { reason: Reason::VolumeNotFound, message: problem.to_string() });
        self.claims_of(pod).and_then(|claims| Some(claims.not_found()?.1)).or(of_volumes)
    }

    fn levels_of(&mut self, shape: u32) -> Rc<[Level]> {
        let levels = &mut self.levels[shape as usize][usize::from(self.is_karpenters)];
        Rc::clone(levels.get_or_insert_with(|| level::levels(self.cluster, shape, self.is_karpenters).into()))
    }

    /// It is on a node that is being removed already.
    fn moves_anyway(&self, pod: &Pod) -> bool {
        pod.node.is_some_and(|node| self.cluster.nodes[node].is_deleting)
    }
}
