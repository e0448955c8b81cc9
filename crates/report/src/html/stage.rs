//! Tracks the pods on each node while a plan's commands are applied in order.

use std::collections::{BTreeMap, HashMap};

use belay_simulate::plan::CommandReport;
use belay_simulate::{Amounts, NodePicture};

use super::bar::{Moved, StayingPod};

/// The nodes, and the pods that have moved to them so far.
#[derive(Debug)]
pub(super) struct NodeStates<'a> {
    nodes: BTreeMap<&'a str, NodeState<'a>>,
}

#[derive(Debug)]
struct NodeState<'a> {
    node: &'a NodePicture,
    arrived: Vec<Moved<'a>>,
    is_changed: bool,
}

/// The effects of one command.
#[derive(Debug)]
pub(super) struct Change<'a> {
    /// The pods that move, ordered by number.
    pub(super) moves: Vec<Move<'a>>,
    /// The nodes that are removed.
    pub(super) going: Vec<ChangedNode<'a>>,
    /// The pods that move to the replacement node.
    pub(super) to_new: Vec<Moved<'a>>,
    /// The existing nodes that receive pods, those with the most pods first.
    pub(super) taking: Vec<ChangedNode<'a>>,
}

/// A pod that moves, with its source and destination nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move<'a> {
    pub(super) pod: Moved<'a>,
    pub(super) from: &'a str,
    pub(super) to: &'a str,
}

/// A node that a command removes or moves pods to.
#[derive(Debug)]
pub(super) struct ChangedNode<'a> {
    pub(super) node: &'a NodePicture,
    /// Pods that do not move.
    pub(super) standing: Vec<StayingPod<'a>>,
    /// Pods that move from or to the node.
    pub(super) moved: Vec<Moved<'a>>,
}

impl<'a> NodeStates<'a> {
    pub(super) fn new(nodes: &'a [NodePicture]) -> Self {
        let entry = |node: &'a NodePicture| (&*node.name, NodeState { node, arrived: Vec::new(), is_changed: false });
        Self { nodes: nodes.iter().map(entry).collect() }
    }

    /// Applies a command and returns its effects.
    pub(super) fn apply(&mut self, command: &'a CommandReport) -> Change<'a> {
        let moves = self.moves(command);
        let mut by_source: BTreeMap<&str, Vec<Moved<'a>>> = BTreeMap::new();
        let mut by_target: BTreeMap<&str, Vec<Moved<'a>>> = BTreeMap::new();
        for pod_move in &moves {
            by_source.entry(pod_move.from).or_default().push(pod_move.pod);
            by_target.entry(pod_move.to).or_default().push(pod_move.pod);
        }
        let mut removed = Vec::new();
        for name in &command.nodes {
            removed.extend(self.change(name, by_source.remove(&**name).unwrap_or_default()));
        }
        let mut destinations = Vec::new();
        let mut to_new = Vec::new();
        for (name, moved) in by_target {
            match self.change(name, moved.clone()) {
                Some(changed) => destinations.push(changed),
                None => to_new.extend(moved.iter().copied()),
            }
            if let Some(state) = self.nodes.get_mut(name) {
                state.arrived.extend(moved);
            }
        }
        destinations.sort_by_key(|changed| std::cmp::Reverse(changed.moved.len()));
        Change { moves, going: removed, to_new, taking: destinations }
    }

    /// Returns the nodes that no command has changed.
    pub(super) fn unchanged(&self) -> impl Iterator<Item = &'a NodePicture> {
        self.nodes.values().filter(|place| !place.is_changed).map(|place| place.node)
    }

    /// Returns the allocatable resources of an existing node with this instance type.
    pub(super) fn allocatable_of(&self, instance_type: &str) -> Option<Amounts> {
        let has_type = |node: &&NodePicture| node.instance_type.as_deref() == Some(instance_type);
        self.nodes.values().map(|place| place.node).find(has_type).map(|node| node.allocatable)
    }

    fn moves(&self, command: &'a CommandReport) -> Vec<Move<'a>> {
        let mut sizes: HashMap<&str, Amounts> = HashMap::new();
        for state in command.nodes.iter().filter_map(|name| self.nodes.get(&**name)) {
            sizes.extend(state.node.pods.iter().map(|pod| (&*pod.name, pod.requests)));
        }
        let numbered = (1..).zip(&command.moves);
        let moves = numbered.map(|(number, pod_move)| Move {
            pod: Moved { number, name: &pod_move.pod, takes: sizes.get(&*pod_move.pod).copied().unwrap_or_default() },
            from: &pod_move.from,
            to: &pod_move.to,
        });
        moves.collect()
    }

    /// Marks a node as changed by these moves. Returns `None` for a node that does not exist yet.
    fn change(&mut self, name: &str, moved: Vec<Moved<'a>>) -> Option<ChangedNode<'a>> {
        let state = self.nodes.get_mut(name)?;
        state.is_changed = true;
        let is_moved: std::collections::HashSet<&str> = moved.iter().map(|pod| pod.name).collect();
        let original = state.node.pods.iter().map(|pod| StayingPod {
            name: &pod.name,
            takes: pod.requests,
            is_daemon_or_static: pod.is_node_bound,
        });
        let arrived =
            state.arrived.iter().map(|pod| StayingPod { name: pod.name, takes: pod.takes, is_daemon_or_static: false });
        let standing = original.chain(arrived).filter(|pod| !is_moved.contains(pod.name)).collect();
        Some(ChangedNode { node: state.node, standing, moved })
    }
}
