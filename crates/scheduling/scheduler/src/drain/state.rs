//! The changing part of a forecast: which nodes exist, which are cordoned, and where pods run.

use std::collections::HashSet;

use super::index::{NodeIndex, PodIndex};
use super::model::DrainModel;
use crate::ids::{NodeId, PoolId};
use crate::scheduler::{Assignment, Obstacle, PlacementKey, Placer};

/// The destination of a replacement pod.
#[derive(Clone, Copy, Debug)]
pub struct Placed {
    pub node: NodeIndex,
    /// kube-scheduler has no other node for the pod, regardless of where it placed the earlier replacements.
    pub is_only_choice: bool,
    /// An autoscaler adds the node.
    pub is_launched: bool,
}

/// The reason why a replacement pod finds no node.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// Clauses that start in lowercase, such as `n1 is cordoned`.
    pub message: String,
    /// The result does not depend on kube-scheduler's choices, a race for capacity, preemption or missing input.
    pub is_certain: bool,
}

/// A pod of the input that satisfies another pod's required affinity.
#[derive(Clone, Copy, Debug)]
pub struct Anchor {
    pub pod: PodIndex,
    /// Its own required affinity selects the other pod, so it can move away only while that pod has no node.
    pub follows: bool,
}

/// A node that an autoscaler adds.
#[derive(Debug)]
struct LaunchedNode {
    name: String,
    pool: PoolId,
    pods: Vec<PodIndex>,
}

/// The nodes and pods of a cluster during a drain or an outage.
///
/// A replacement has the index of the pod that it replaces, so one index can be bound to several nodes. Launched nodes
/// cannot be cordoned or deleted, and their capacity is not freed.
#[derive(Debug)]
pub struct DrainState<'a> {
    model: &'a DrainModel,
    placer: Placer<'a>,
    scale_up: bool,
    /// The placement keys and priorities of the pods that found no victims since capacity was last freed or added.
    without_victims: HashSet<(PlacementKey, i32)>,
    launched: Vec<LaunchedNode>,
}

impl<'a> DrainState<'a> {
    /// Creates the state that the input shows. With `scale_up`, an autoscaler adds nodes for pods that fit nowhere.
    pub fn new(model: &'a DrainModel, scale_up: bool) -> Self {
        Self {
            model,
            placer: Placer::new(&model.cluster, &model.initial, scale_up),
            scale_up,
            without_victims: HashSet::new(),
            launched: Vec::new(),
        }
    }

    /// Returns a node's name. A launched node is named `POOL-new-1` and so on, and has no name after [`Self::reset`].
    pub fn node_name(&self, node: NodeIndex) -> String {
        match self.existing(node) {
            Some(id) => self.model.cluster.node_name(id).to_owned(),
            None => self
                .launched_node(node)
                .map(|launched| launched.name.clone())
                .unwrap_or_default(),
        }
    }

    /// Returns the current pods of a node in ascending order, including DaemonSet and static pods.
    pub fn pods_on(&self, node: NodeIndex) -> Vec<PodIndex> {
        let mut pods: Vec<PodIndex> = match self.existing(node) {
            Some(id) => self
                .placer
                .pods_on(id)
                .into_iter()
                .map(PodIndex::from_id)
                .collect(),
            None => self
                .launched_node(node)
                .map(|launched| launched.pods.clone())
                .unwrap_or_default(),
        };

        pods.sort_unstable();
        pods.dedup();
        pods
    }

    pub fn is_cordoned(&self, node: NodeIndex) -> bool {
        self.existing(node)
            .is_some_and(|id| self.placer.is_cordoned(id))
    }

    pub fn cordon(&mut self, node: NodeIndex) {
        if let Some(id) = self.existing(node) {
            self.placer.cordon(id);
        }
    }

    /// Uncordons a node, even if it is cordoned in the input.
    pub fn uncordon(&mut self, node: NodeIndex) {
        if let Some(id) = self.existing(node) {
            self.placer.uncordon(id);
            self.without_victims.clear();
        }
    }

    /// Adds a surge node to the cluster, unless it has already joined.
    pub fn join(&mut self, surge_node: NodeIndex) {
        if let Some(id) = self.existing(surge_node) {
            self.placer.join(id);
            self.without_victims.clear();
        }
    }

    /// Deletes a node with its remaining pods. The node is no longer a topology spread domain.
    pub fn delete_node(&mut self, node: NodeIndex) {
        if let Some(id) = self.existing(node) {
            self.placer.delete_node(id);
            self.without_victims.clear();
        }
    }

    /// Removes a pod from a node, and frees its resources, host ports, attachments and devices. Does nothing if the pod
    /// is not on that node.
    pub fn remove(&mut self, pod: PodIndex, node: NodeIndex) {
        if let Some(id) = self.existing(node) {
            self.placer.remove(pod.id(), id);
            self.without_victims.clear();
            return;
        }

        let index = node.0 - self.model.cluster.nodes.len();
        if let Some(launched) = self.launched.get_mut(index) {
            launched.pods.retain(|other| *other != pod);
        }
    }

    /// Places the replacement of an evicted or deleted pod. A cordoned node is used only if the pod tolerates the cordon
    /// and no other node accepts it.
    ///
    /// If the old pod is still bound, it is treated as terminating from now on: topology spread no longer counts it.
    pub fn place(&mut self, pod: PodIndex) -> Option<Placed> {
        self.placer.terminate(pod.id());
        self.place_alongside(pod)
    }

    /// Like [`Self::place`], but for a handover, in which the old pod keeps running.
    pub fn place_alongside(&mut self, pod: PodIndex) -> Option<Placed> {
        let placement = self.placer.place(pod.id())?;
        let (node, is_launched) = match placement.assignment {
            Assignment::Node(id) => (NodeIndex::from_id(id), false),
            Assignment::NewNode(index) => (self.add_to_launched_node(pod, index), true),
        };

        Some(Placed {
            node,
            is_only_choice: placement.is_only_choice,
            is_launched,
        })
    }

    /// Returns the node on which kube-scheduler would preempt pods for a pod that has no node, and those pods.
    /// Changes nothing: the pod fits once the caller has [removed](Self::remove) them.
    pub fn preemption(&mut self, pod: PodIndex) -> Option<(NodeIndex, Vec<PodIndex>)> {
        let preemption = self.placer.preemption(pod.id())?;
        let victims = preemption
            .victims
            .into_iter()
            .map(PodIndex::from_id)
            .collect();
        Some((NodeIndex::from_id(preemption.node), victims))
    }

    /// Treats the old pod as terminating, if it is still bound: topology spread no longer counts it.
    pub fn terminate(&mut self, pod: PodIndex) {
        self.placer.terminate(pod.id());
    }

    /// Preempts pods for a pod that fits on no existing node, which kube-scheduler does before an autoscaler reacts.
    /// Returns the node and the victims, which are already removed from it.
    pub fn preempt(&mut self, pod: PodIndex) -> Option<(NodeIndex, Vec<PodIndex>)> {
        let info = &self.model.cluster.pods[pod.id()];
        let key = (info.placement_key(), info.priority);
        if !info.may_preempt || self.without_victims.contains(&key) {
            return None;
        }

        let Some((node, victims)) = self.preemption(pod) else {
            self.without_victims.insert(key);
            return None;
        };

        for victim in &victims {
            self.remove(*victim, node);
        }
        Some((node, victims))
    }

    /// Returns whether an autoscaler is enabled and no uncordoned node accepts the pod.
    pub fn needs_new_node(&mut self, pod: PodIndex) -> bool {
        self.scale_up && !self.placer.fits_alongside(pod.id())
    }

    /// Explains why [`Self::place`] just failed. This checks every node.
    pub fn explain(&mut self, pod: PodIndex) -> Refusal {
        Refusal {
            message: self.placer.refusal_message(pod.id()),
            is_certain: self.placer.is_refusal_certain(pod.id()),
        }
    }

    /// Classifies why a pod found no node, or only a cordoned node.
    pub fn obstacle(&mut self, pod: PodIndex) -> Obstacle {
        self.placer.obstacle(pod.id())
    }

    /// Returns the anchors of a pod's required affinity terms, one list for each term. Omits a term unless all of its
    /// anchors also fit where the pod's volumes are not available.
    pub fn movable_anchors(&mut self, pod: PodIndex) -> Vec<Vec<Anchor>> {
        let anchor = |(id, follows)| Anchor {
            pod: PodIndex::from_id(id),
            follows,
        };
        self.placer
            .movable_anchors(pod.id())
            .into_iter()
            .map(|anchors| anchors.into_iter().map(anchor).collect())
            .collect()
    }

    /// Returns whether a handover would find an uncordoned node. With an autoscaler, this is assumed.
    pub fn fits_alongside(&mut self, pod: PodIndex) -> bool {
        self.scale_up || self.placer.fits_alongside(pod.id())
    }

    /// Returns the existing, uncordoned node of each pod's replacement if all are placed in this order. Changes nothing.
    pub fn try_together(&mut self, pods: &[PodIndex]) -> Vec<Option<NodeIndex>> {
        let ids: Vec<_> = pods.iter().map(|pod| pod.id()).collect();
        self.placer
            .try_together(&ids)
            .into_iter()
            .map(|node| node.map(NodeIndex::from_id))
            .collect()
    }

    /// Returns, for each `restarting` pod, the nodes that fit it and one more pod without requests, after the
    /// replacements of the `others`. The best node is first, and is one of the `avoided` only if no other fits. Changes
    /// nothing.
    pub fn pre_pull_targets(
        &mut self,
        others: &[PodIndex],
        restarting: &[PodIndex],
        avoided: &[NodeIndex],
    ) -> Vec<Vec<NodeIndex>> {
        let ids = |pods: &[PodIndex]| pods.iter().map(|pod| pod.id()).collect::<Vec<_>>();
        let mut avoided_ids = self.model.cluster.selection.none();
        for node in avoided.iter().filter_map(|node| self.existing(*node)) {
            avoided_ids.insert(node);
        }

        self.placer
            .pre_pull_targets(&ids(others), &ids(restarting), &avoided_ids)
            .into_iter()
            .map(|nodes| nodes.into_iter().map(NodeIndex::from_id).collect())
            .collect()
    }

    /// Returns why each pod does not fit a node that has only the earlier of these pods. Compares the node's labels, taints
    /// and allocatable resources, and ignores its cordon.
    pub fn misfits(&self, node: NodeIndex, pods: &[PodIndex]) -> Vec<Option<String>> {
        let ids: Vec<_> = pods.iter().map(|pod| pod.id()).collect();
        self.placer.misfits(node.id(), &ids)
    }

    /// Returns whether an autoscaler adds nodes for pods that fit nowhere.
    pub fn scales_up(&self) -> bool {
        self.scale_up
    }

    /// Returns whether the pod has a required anti-affinity to its replicas.
    pub fn has_self_anti_affinity(&self, pod: PodIndex) -> bool {
        self.placer.self_anti_affinities(pod.id()).next().is_some()
    }

    /// Returns the nodes that match a pod's selectors and tolerations, whether or not they are cordoned. Omits the
    /// domains that the pod's anti-affinity to its replicas on `own_nodes` rules out.
    pub fn matching_nodes(&self, pod: PodIndex, own_nodes: &[NodeIndex]) -> Vec<NodeIndex> {
        let own_nodes: Vec<NodeId> = own_nodes
            .iter()
            .filter_map(|node| self.existing(*node))
            .collect();

        self.placer
            .matching_nodes(pod.id(), &own_nodes)
            .iter()
            .map(NodeIndex::from_id)
            .collect()
    }

    /// Restores the state that [`Self::new`] created. The cost is proportional to the changes.
    pub fn reset(&mut self) {
        self.placer.reset();
        self.without_victims.clear();
        self.launched.clear();
    }

    /// Returns `None` for a launched node.
    fn existing(&self, node: NodeIndex) -> Option<NodeId> {
        (node.0 < self.model.cluster.nodes.len()).then_some(node.id())
    }

    fn launched_node(&self, node: NodeIndex) -> Option<&LaunchedNode> {
        let index = node.0.checked_sub(self.model.cluster.nodes.len())?;
        self.launched.get(index)
    }

    /// Adds a pod to the launched node at this index. The next unused index creates that node.
    fn add_to_launched_node(&mut self, pod: PodIndex, index: usize) -> NodeIndex {
        let cluster = &self.model.cluster;
        if index == self.launched.len() {
            let pool = self.placer.pool_of_new_node(index);
            let earlier_in_pool = self
                .launched
                .iter()
                .filter(|other| other.pool == pool)
                .count();
            let number = earlier_in_pool + 1;
            let name = format!("{}-new-{number}", cluster.pool_name(pool));
            self.launched.push(LaunchedNode {
                name,
                pool,
                pods: Vec::new(),
            });
        }

        self.launched[index].pods.push(pod);
        NodeIndex(cluster.nodes.len() + index)
    }
}
