//! Tracks the pods on each node while the target's steps are applied in order.

use std::collections::{BTreeMap, HashMap, HashSet};

use belay_messages::wording::list_at_most;
use belay_plan::{NewNodeReport, Step};
use belay_scheduler::{Amounts, NodePicture};

use super::bar::{Moved, StayingPod};

/// The maximum number of instance types listed for a new node.
const MAX_LISTED_TYPES: usize = 5;

/// The nodes and their pods after the steps that were applied so far.
#[derive(Debug)]
pub(super) struct NodeStates<'a> {
    original: &'a [NodePicture],
    nodes: HashMap<&'a str, NodeState<'a>>,
    /// The nodes that a step launched, removed or moved pods to.
    changed: HashSet<&'a str>,
}

#[derive(Debug)]
struct NodeState<'a> {
    about: String,
    allocatable: Option<Amounts>,
    pods: Vec<StayingPod<'a>>,
}

impl<'a> NodeState<'a> {
    fn new(node: &'a NodePicture) -> Self {
        let about: Vec<&str> = [&node.pool, &node.zone, &node.instance_type]
            .into_iter()
            .filter_map(Option::as_deref)
            .collect();
        Self {
            about: about.join(", "),
            allocatable: Some(node.allocatable),
            pods: pods_of(node),
        }
    }
}

/// The effects of one step.
#[derive(Debug)]
pub(super) struct Change<'a> {
    /// The pods that move, ordered by number.
    pub(super) moves: Vec<Move<'a>>,
    pub(super) removed: Vec<ChangedNode<'a>>,
    pub(super) launched: Vec<ChangedNode<'a>>,
    /// The other nodes that receive pods, those with the most pods first.
    pub(super) destinations: Vec<ChangedNode<'a>>,
}

/// A pod that moves, with its source and destination nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move<'a> {
    pub(super) pod: Moved<'a>,
    pub(super) from: &'a str,
    pub(super) to: &'a str,
}

/// A node that a step launches, removes or moves pods to.
#[derive(Debug)]
pub(super) struct ChangedNode<'a> {
    pub(super) name: &'a str,
    /// The pool, zone and instance type.
    pub(super) about: String,
    /// `None` for a new node whose instance type no node of the cluster has.
    pub(super) allocatable: Option<Amounts>,
    /// Pods that do not move in this step.
    pub(super) staying: Vec<StayingPod<'a>>,
    /// Pods that move from or to the node.
    pub(super) moved: Vec<Moved<'a>>,
}

impl<'a> NodeStates<'a> {
    pub(super) fn new(original: &'a [NodePicture]) -> Self {
        Self {
            original,
            nodes: original
                .iter()
                .map(|node| (&*node.name, NodeState::new(node)))
                .collect(),
            changed: HashSet::new(),
        }
    }

    /// Advances the nodes to their state after `step`. Returns the pod moves and the nodes that the step changes.
    pub(super) fn apply(&mut self, step: &'a Step) -> Change<'a> {
        for node in &step.new_nodes {
            self.launch(node);
        }

        let moves = self.moves(step);
        let mut by_source: BTreeMap<&str, Vec<Moved<'a>>> = BTreeMap::new();
        let mut by_target: BTreeMap<&str, Vec<Moved<'a>>> = BTreeMap::new();
        for pod_move in &moves {
            by_source
                .entry(pod_move.from)
                .or_default()
                .push(pod_move.pod);
            by_target.entry(pod_move.to).or_default().push(pod_move.pod);
        }

        let mut removed = Vec::new();
        for name in &step.nodes {
            let leaving = by_source.remove(name.as_str()).unwrap_or_default();
            removed.extend(self.remove(name, leaving));
        }

        let mut launched = Vec::new();
        for node in &step.new_nodes {
            let arriving = by_target.remove(node.name.as_str()).unwrap_or_default();
            launched.extend(self.receive(&node.name, arriving));
        }

        let mut destinations = Vec::new();
        for (name, arriving) in by_target {
            destinations.extend(self.receive(name, arriving));
        }
        destinations.sort_by_key(|changed| std::cmp::Reverse(changed.moved.len()));

        Change {
            moves,
            removed,
            launched,
            destinations,
        }
    }

    /// Returns the nodes that no step has changed.
    pub(super) fn unchanged(&self) -> impl Iterator<Item = &'a NodePicture> {
        self.original
            .iter()
            .filter(|node| !self.changed.contains(&*node.name))
    }

    fn launch(&mut self, node: &'a NewNodeReport) {
        let types = list_at_most(&node.instance_types, MAX_LISTED_TYPES);
        let about = [
            types,
            node.zones.join(" or "),
            node.capacity_types.join(" or "),
        ]
        .join(", ");

        let state = NodeState {
            about,
            allocatable: self.allocatable_of(node),
            pods: Vec::new(),
        };
        self.nodes.insert(&node.name, state);
    }

    /// Takes the size of a new node from an existing node of its cheapest instance type.
    fn allocatable_of(&self, node: &NewNodeReport) -> Option<Amounts> {
        let cheapest = node.instance_types.first()?;
        self.original
            .iter()
            .find(|other| other.instance_type.as_ref() == Some(cheapest))
            .map(|other| other.allocatable)
    }

    fn moves(&self, step: &'a Step) -> Vec<Move<'a>> {
        let sizes: HashMap<&str, Amounts> = step
            .nodes
            .iter()
            .filter_map(|name| self.nodes.get(&**name))
            .flat_map(|state| &state.pods)
            .map(|pod| (pod.name, pod.takes))
            .collect();

        (1..)
            .zip(&step.moves)
            .map(|(number, pod_move)| Move {
                pod: Moved {
                    number,
                    name: &pod_move.pod,
                    takes: sizes.get(&*pod_move.pod).copied().unwrap_or_default(),
                },
                from: &pod_move.from,
                to: &pod_move.to,
            })
            .collect()
    }

    fn remove(&mut self, name: &'a str, moved: Vec<Moved<'a>>) -> Option<ChangedNode<'a>> {
        let NodeState {
            about,
            allocatable,
            pods: mut staying,
        } = self.nodes.remove(name)?;
        self.changed.insert(name);

        staying.retain(|pod| moved.iter().all(|moved| moved.name != pod.name));
        Some(ChangedNode {
            name,
            about,
            allocatable,
            staying,
            moved,
        })
    }

    fn receive(&mut self, name: &'a str, moved: Vec<Moved<'a>>) -> Option<ChangedNode<'a>> {
        let state = self.nodes.get_mut(name)?;
        self.changed.insert(name);

        let staying = state.pods.clone();
        let arrived = |pod: &Moved<'a>| StayingPod {
            name: pod.name,
            takes: pod.takes,
            is_daemon_or_static: false,
        };
        state.pods.extend(moved.iter().map(arrived));

        Some(ChangedNode {
            name,
            about: state.about.clone(),
            allocatable: state.allocatable,
            staying,
            moved,
        })
    }
}

/// Returns the pods that a node has before the first step.
pub(super) fn pods_of(node: &NodePicture) -> Vec<StayingPod<'_>> {
    node.pods
        .iter()
        .map(|pod| StayingPod {
            name: &pod.name,
            takes: pod.requests,
            is_daemon_or_static: pod.is_node_bound,
        })
        .collect()
}
