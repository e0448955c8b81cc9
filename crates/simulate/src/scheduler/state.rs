//! What the pods use on each node during a simulation.
//!
//! Changes are logged. [`State::undo`] reverts those since the last [`State::checkpoint`], so many simulations can share
//! one set of arrays. The fields are private, so that no caller can update one of them and forget another.

mod attachments;
mod claims;
mod counts;
mod free;
mod occupants;
mod volumes;

use std::cell::{OnceCell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use belay_plan_types::ReasonDetail;

use super::level::LevelCache;
use super::rules::Rules;
use crate::ids::{GroupId, IdVec, NodeId, PodId};
use crate::model::Cluster;
use crate::model::topology::Counts;
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;
use claims::Claims;
use volumes::Bindings;

pub(super) use attachments::Attachments;
pub(crate) use claims::Grant;
pub(super) use free::FreeResources;

/// The destination of a pod of a removed node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// An existing node.
    Node(NodeId),
    /// The single new node.
    NewNode,
}

/// The nodes of a cluster, with the pods that a simulation has placed and removed.
#[derive(Debug)]
pub(super) struct State<'a> {
    pub(super) cluster: &'a Cluster,
    /// The nodes that exist and are not being removed. They define the topology spread domains.
    present: NodeSet,
    free: FreeResources,
    counts: IdVec<GroupId, Counts>,
    /// The volumes that are attached in addition to those of the cluster model.
    attached: Attachments,
    /// The placed pods that [can conflict](crate::model::shape::Shape::can_conflict) with other pods on their node.
    neighbors: HashMap<NodeId, Vec<PodId>>,
    /// Bound pods that were preempted, or that a drain removed. `undo` does not restore them.
    unbound: HashSet<PodId>,
    claims: Claims,
    /// The volumes that unbound PersistentVolumeClaims got.
    bindings: Bindings,
    /// The replacement for the `removed` nodes.
    new_node: Option<NewNode>,
    log: Log,
    levels: Rc<LevelCache<'a>>,
    /// Computed lazily, to explain anti-affinity conflicts.
    group_members: OnceCell<occupants::GroupMembers>,
    /// For each set of pod claims, the nodes known to lack the devices. Only used if placements are never undone.
    lacks_devices: Option<RefCell<HashMap<u32, NodeSet>>>,
}

/// The changes since the last checkpoint.
#[derive(Debug, Default)]
pub(super) struct Log {
    removed: Vec<NodeId>,
    placed: Vec<(PodId, Place)>,
    grants: Vec<(PodId, Grant)>,
    /// The group, the domain and the change.
    counts: Vec<(GroupId, Name, i32)>,
    attachments: Vec<(NodeId, Name)>,
}

impl<'a> State<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Self {
        Self::with_levels(cluster, Rc::new(LevelCache::new(cluster)))
    }

    /// Creates a state in which devices are never freed, so that failed allocations can be cached.
    pub(super) fn append_only(cluster: &'a Cluster) -> Self {
        Self {
            lacks_devices: Some(RefCell::default()),
            ..Self::new(cluster)
        }
    }

    /// Creates a state in which these volumes are attached, and can be detached.
    pub(super) fn with_attachments(cluster: &'a Cluster, attached: Attachments) -> Self {
        Self {
            attached,
            ..Self::new(cluster)
        }
    }

    fn with_levels(cluster: &'a Cluster, levels: Rc<LevelCache<'a>>) -> Self {
        Self {
            cluster,
            present: NodeSet::from_fn(cluster.nodes.len(), |node| !cluster.nodes[node].is_deleting),
            free: FreeResources::new(cluster.free.clone(), cluster.resources.len()),
            counts: cluster.topology.counts.clone(),
            attached: Attachments::new(),
            neighbors: HashMap::new(),
            unbound: HashSet::new(),
            claims: Claims::new(cluster),
            bindings: Bindings::new(&cluster.volumes),
            new_node: None,
            log: Log::default(),
            levels,
            group_members: OnceCell::new(),
            lacks_devices: None,
        }
    }

    /// Discards all changes, including those before a checkpoint.
    pub(super) fn reset(&mut self) {
        *self = Self::with_levels(self.cluster, self.levels());
    }

    /// Returns the levels of all shapes. They can be held while the state changes.
    pub(super) fn levels(&self) -> Rc<LevelCache<'a>> {
        Rc::clone(&self.levels)
    }

    pub(super) fn present(&self) -> &NodeSet {
        &self.present
    }

    pub(super) fn free(&self) -> &FreeResources {
        &self.free
    }

    pub(super) fn new_node(&self) -> Option<&NewNode> {
        self.new_node.as_ref()
    }

    /// Returns the nodes that [`Self::remove_nodes`] removed since the last checkpoint.
    pub(super) fn removed(&self) -> &[NodeId] {
        &self.log.removed
    }

    /// Returns the placements since the last checkpoint, in order.
    pub(super) fn placed(&self) -> &[(PodId, Place)] {
        &self.log.placed
    }

    /// Returns those of [`Self::placed`] that are on existing nodes.
    pub(super) fn placed_on_nodes(&self) -> impl Iterator<Item = (PodId, NodeId)> {
        self.log
            .placed
            .iter()
            .filter_map(|&(pod, place)| match place {
                Place::Node(node) => Some((pod, node)),
                Place::NewNode => None,
            })
    }

    /// Returns the devices that were allocated since the last checkpoint.
    pub(super) fn grants(&self) -> &[(PodId, Grant)] {
        &self.log.grants
    }

    /// Returns why a pod cannot be scheduled on any node, if one of its ResourceClaims or volumes is unusable.
    pub(super) fn unresolved_dependency(&self, pod: PodId, rules: Rules) -> Option<ReasonDetail> {
        let volume_problem = if rules.assumes_volumes() {
            None
        } else {
            self.volume_problem(pod)
        };
        self.claims_of(pod)
            .and_then(|claims| Some(claims.not_found()?.1))
            .or(volume_problem)
    }

    /// Removes nodes. Their pods remain counted until they are [evicted](Self::evict).
    pub(super) fn remove_nodes(&mut self, nodes: &[NodeId]) {
        self.log.removed.extend_from_slice(nodes);
        for node in nodes {
            self.present.remove(*node);
        }
    }

    /// Adds or removes a node. This is not logged.
    pub(super) fn set_present(&mut self, node: NodeId, is_present: bool) {
        if is_present {
            self.present.insert(node);
        } else {
            self.present.remove(node);
        }
    }

    /// Releases the devices and topology counts of a pod whose node is removed. That node's capacity no longer matters.
    pub(super) fn evict(&mut self, pod: PodId, node: NodeId) {
        self.release_claims(pod);
        self.uncount(pod, node);
    }

    /// Binds a pod to a node that accepts it.
    pub(super) fn bind(&mut self, pod: PodId, node: NodeId) {
        self.bind_without_devices(pod, node);
        if let Some(grant) = self.allocate_on(pod, node) {
            self.log.grants.push((pod, grant));
        }
    }

    /// Like [`Self::bind`], for a pod whose devices are already [granted](Self::grant).
    pub(super) fn bind_without_devices(&mut self, pod: PodId, node: NodeId) {
        self.occupy(pod, node);
        self.log.placed.push((pod, Place::Node(node)));
    }

    /// Like [`Self::bind`], for a caller that tracks the pod itself and removes it with [`Self::unbind_tracked`].
    pub(super) fn bind_tracked(&mut self, pod: PodId, node: NodeId) -> Option<Grant> {
        self.occupy(pod, node);
        self.allocate_on(pod, node)
    }

    fn occupy(&mut self, pod: PodId, node: NodeId) {
        let shape = self.cluster.shape(&self.cluster.pods[pod]);
        self.free.take(node, &shape.requests, 1);
        self.count_if(pod, node, 1, |_| true);
        if let Some(volumes) = self.volumes_of(pod) {
            self.bind_volumes(pod, node);
            self.attach(node, &volumes.attached);
        }
        if shape.can_conflict() {
            self.neighbors.entry(node).or_default().push(pod);
        }
    }

    /// Records a pod that a new node has accepted.
    pub(super) fn bind_to_new_node(&mut self, pod: PodId, node: &NewNode) {
        self.count_on_new_node(pod, node);
        if let Some(grant) = self.allocate_on_new_node(pod, node) {
            self.log.grants.push((pod, grant));
        }
    }

    /// Like [`Self::bind_to_new_node`], for the single replacement of the removed nodes.
    pub(super) fn bind_to_replacement(&mut self, pod: PodId, node: NewNode) {
        self.bind_to_new_node(pod, &node);
        self.new_node = Some(node);
        self.log.placed.push((pod, Place::NewNode));
    }

    /// Takes the replacement node and the allocated devices out of a simulation that is about to be undone.
    pub(super) fn take_results(&mut self) -> (Option<NewNode>, Vec<(PodId, Grant)>) {
        (self.new_node.take(), std::mem::take(&mut self.log.grants))
    }

    /// Removes a bound pod, unless it is already preempted. Its devices and attachments remain in use.
    pub(super) fn preempt(&mut self, pod: PodId, node: NodeId) {
        if self.unbound.insert(pod) {
            self.take_resources(pod, node, -1);
            self.uncount(pod, node);
        }
    }

    /// Frees the resources and devices of a pod that is bound in the input. The caller updates the topology counts.
    pub(super) fn unbind_initial(&mut self, pod: PodId, node: NodeId) {
        self.take_resources(pod, node, -1);
        self.unbound.insert(pod);
        for claim in &self.cluster.pods[pod].reserved_claims {
            self.claims.unreserve(self.cluster, *claim as usize);
        }
    }

    /// Like [`Self::unbind_initial`], for a pod that [`Self::bind_tracked`] bound.
    pub(super) fn unbind_tracked(&mut self, pod: PodId, node: NodeId, grant: Option<Grant>) {
        self.take_resources(pod, node, -1);
        if let Some(neighbors) = self.neighbors.get_mut(&node) {
            neighbors.retain(|other| *other != pod);
        }
        if let Some((claims, grant)) = self.claims_of(pod).zip(grant) {
            self.claims.revoke(self.cluster, claims, &grant);
        }
    }

    /// Subtracts a pod's requests from a node `times` times. This is not logged.
    pub(super) fn take_resources(&mut self, pod: PodId, node: NodeId, times: i64) {
        self.free.take(
            node,
            &self.cluster.shape(&self.cluster.pods[pod]).requests,
            times,
        );
    }

    /// Makes the changes so far permanent.
    pub(super) fn checkpoint(&mut self) {
        self.claims.commit();
        self.bindings.commit();
        self.log.removed.clear();
        self.log.placed.clear();
        self.log.grants.clear();
        self.log.counts.clear();
        self.log.attachments.clear();
    }

    /// Like [`Self::checkpoint`], but returns the log for [`Self::end_trial`].
    pub(super) fn start_trial(&mut self) -> Log {
        let log = std::mem::take(&mut self.log);
        self.checkpoint();
        log
    }

    /// Reverts the changes since [`Self::start_trial`]. The earlier placements are reported again, but cannot be undone.
    pub(super) fn end_trial(&mut self, log: Log) {
        self.undo();
        self.log = log;
    }

    /// Reverts the logged changes since the last checkpoint.
    pub(super) fn undo(&mut self) {
        let cluster = self.cluster;
        for (pod, place) in self.log.placed.drain(..) {
            if let Place::Node(node) = place {
                let shape = cluster.shape(&cluster.pods[pod]);
                self.free.take(node, &shape.requests, -1);
                if shape.can_conflict() {
                    self.neighbors.get_mut(&node).and_then(Vec::pop);
                }
            }
        }
        for (group, value, delta) in self.log.counts.drain(..) {
            self.counts[group].add(value, -delta);
        }
        for node in self
            .log
            .removed
            .drain(..)
            .filter(|node| !cluster.nodes[*node].is_deleting)
        {
            self.present.insert(node);
        }
        for key in self.log.attachments.drain(..) {
            self.attached.get_mut(&key).and_then(Vec::pop);
        }
        self.bindings.undo(&cluster.volumes);
        self.claims.undo(cluster);
        self.log.grants.clear();
        self.new_node = None;
    }

    /// Like [`Self::undo`], after pods were unbound. The caller restores the resources of the pods that it tracks.
    pub(super) fn undo_tracked(&mut self, initial: &Attachments) {
        for key in self.log.attachments.drain(..) {
            self.attached
                .insert(key, initial.get(&key).cloned().unwrap_or_default());
        }
        self.neighbors.clear();
        self.unbound.clear();
        self.undo();
    }
}
