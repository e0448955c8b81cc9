//! Nodes that are about to go: what is known of them, and whom a change concerns.
//!
//! Few nodes say anything at all, so only those are kept. Since when each of them says so is this process' own
//! knowledge: it outlives a list of all nodes that is read anew, and not the process.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use belay_core::taints::REMOVING;
use belay_decide::busy::reconcile::NodeDrain;
use belay_decide::node_removal::{NodeRemoval, Signals, evaluate_signals};
use belay_decide::view::{NodeView, PodView};
use jiff::Timestamp;

use super::sinks::{Affected, Kind};
use super::{Index, State};

/// A node, and when it was seen so.
#[derive(Clone, Debug)]
pub struct SeenNode {
    /// The node.
    pub view: NodeView,
    /// By wall clock.
    pub at: Timestamp,
}

/// What nodes say.
#[derive(Default)]
pub(super) struct Nodes {
    /// Signals of the platform's own.
    signals: Signals,
    /// Nodes that say anything, by name.
    signalled: HashMap<Arc<str>, NodeView>,
    /// All nodes were listed once.
    is_listed: bool,
}

impl Nodes {
    pub(super) fn is_unreachable(&self, name: &str) -> bool {
        self.signalled.get(name).is_some_and(|node| node.unreachable)
    }

    /// What a node shows of a drain.
    pub(super) fn drain(&self, name: Option<&str>) -> NodeDrain {
        match name.and_then(|name| self.signalled.get(name)) {
            Some(node) if node.taints.iter().any(|taint| REMOVING.contains(&&**taint)) => NodeDrain::Removing,
            Some(node) if evaluate_signals(node, &self.signals).is_some_and(|judged| !judged.soft) => {
                NodeDrain::Cordoned
            }
            _ if self.is_listed => NodeDrain::None,
            _ => NodeDrain::Unknown,
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.signalled.is_empty()
    }
}

impl State {
    /// The pod is on its node.
    pub(super) fn add_pod_to_node(&mut self, set: &Arc<str>, pod: &PodView) {
        if let Some(node) = &pod.node {
            self.sets_on.entry(Arc::clone(node)).or_default().push(Arc::clone(set));
        }
        self.pods_of.entry(Arc::clone(set)).or_default().insert(Arc::clone(&pod.name));
    }

    /// The pod is not there any more, or not as it was known.
    pub(super) fn remove_pod_from_node(&mut self, pod: &PodView) {
        let (Some(node), Some(set)) = (&pod.node, &pod.replica_set) else { return };
        let Some(sets) = self.sets_on.get_mut(node) else { return };
        if let Some(at) = sets.iter().position(|uid| **uid == **set) {
            sets.swap_remove(at);
        }
        if sets.is_empty() {
            self.sets_on.remove(node);
        }
    }

    /// What is known of these nodes, where they are about to go or may be.
    pub(super) fn node_removals<'a>(&'a self, pods: &[&'a PodView]) -> BTreeMap<&'a str, &'a NodeRemoval> {
        let nodes = pods.iter().filter_map(|pod| pod.node.as_deref());
        nodes.filter_map(|node| Some((node, self.node_removals.get(node)?))).collect()
    }

    /// Names of the nodes that are about to go, in their order.
    pub(super) fn nodes_being_removed(&self) -> BTreeSet<&str> {
        self.node_removals.iter().filter(|(_, removal)| !removal.soft).map(|(name, _)| &**name).collect()
    }

    /// Every workload with a pod on a node that is about to go, or may be.
    pub(super) fn enqueue_on_leaving_nodes(&self, touched: &mut Affected) {
        for node in self.node_removals.keys() {
            self.enqueue_on_node(node, touched);
        }
    }

    fn enqueue_on_node(&self, node: &str, touched: &mut Affected) {
        let sets: HashSet<_> = self.sets_on.get(node).into_iter().flatten().collect();
        for set in sets {
            touched.replica_set(self, set);
        }
    }

    fn evaluate_signals(&mut self, node: &str, at: Timestamp, touched: &mut Affected) {
        let judged = self.nodes.signalled.get(node).and_then(|view| evaluate_signals(view, &self.nodes.signals));
        let before = self.node_removals.get(node);
        let now = judged.map(|judged| NodeRemoval::seen(before, judged, at));
        if before == now.as_ref() {
            return;
        }
        let is_going = |removal: Option<&NodeRemoval>| removal.is_some_and(|removal| !removal.soft);
        if is_going(before) != is_going(now.as_ref()) {
            // A replacement there counts for nothing, whose ever it is.
            touched.all_with_holds(self, None);
        }
        match now {
            Some(removal) => drop(self.node_removals.insert(node.into(), removal)),
            None => drop(self.node_removals.remove(node)),
        }
        self.enqueue_on_node(node, touched);
    }
}

impl Index {
    /// Has nodes judged by these signals besides those that are known to everybody.
    pub fn set_signals(&self, signals: &Signals, now: Timestamp) {
        self.change(|state, touched| {
            if state.nodes.signals == *signals {
                return;
            }
            state.nodes.signals = signals.clone();
            let names: Vec<_> = state.nodes.signalled.keys().cloned().collect();
            for name in names {
                state.evaluate_signals(&name, now, touched);
            }
        });
    }
}

impl Kind for SeenNode {
    fn clear(state: &mut State) {
        state.nodes.signalled.clear();
        state.node_removals.clear();
    }

    fn put(self, state: &mut State, touched: &mut Affected) {
        let Self { view, at } = self;
        let name = view.name.clone();
        let tells = view.unschedulable || view.unreachable || !view.taints.is_empty() || !view.conditions.is_empty();
        if tells {
            state.nodes.signalled.insert(name.clone(), view);
        } else {
            state.nodes.signalled.remove(&name);
        }
        state.evaluate_signals(&name, at, touched);
    }

    fn take(self, state: &mut State, touched: &mut Affected) {
        state.nodes.signalled.remove(&self.view.name);
        state.evaluate_signals(&self.view.name, self.at, touched);
    }

    fn known(state: &State, touched: &mut Affected) {
        touched.all_with_holds(state, None);
    }

    /// One by one, so that it stays known since when a node is about to go.
    fn replace(all: Vec<Self>, state: &mut State, touched: &mut Affected) {
        Self::known(state, touched);
        state.nodes.is_listed = true;
        let names: HashSet<_> = all.iter().map(|one| one.view.name.clone()).collect();
        let gone: Vec<_> = state.nodes.signalled.keys().filter(|name| !names.contains(*name)).cloned().collect();
        for name in gone {
            state.nodes.signalled.remove(&name);
            state.node_removals.remove(&name);
        }
        for one in all {
            one.put(state, touched);
        }
    }
}
