//! Places pending pods one at a time, as kube-scheduler does, and adds as many new nodes as they need.
//!
//! The caller decides the order of the pods, and takes each pod through these steps:
//!
//! | Step | Method | Module |
//! |---|---|---|
//! | Reserve the capacity of nominated pods | [`Scheduler::reserve_nominated`] | `nominated` |
//! | Try the existing nodes | [`Scheduler::place_on_node`] | this one |
//! | Preempt pods of lower priority | [`Scheduler::preempt`] | `preemption` |
//! | Try the new nodes, or launch one | [`Scheduler::place_on_new_node`] | `new_nodes` |
//! | Grow node groups for all remaining pods | [`Scheduler::scale_up`] | `scale_up`, `expander` |
//!
//! If a pod remains pending, `reasons` and `refusals` explain why, and `unknown` reports what the input lacks.

mod expander;
mod labels;
mod limits;
mod new_nodes;
mod nominated;
mod preemption;
mod reasons;
mod refusals;
mod rejections;
mod scale_up;
mod unknown;
mod warnings;

use std::collections::HashMap;

use belay_messages::{Because, Reason, ReasonDetail, Warning};

use super::filters::{self, Cycle, DeviceSearch};
use super::level::Level;
use super::preempt::Preemption;
use super::ranking::requested_share;
use super::rules::Rules;
use super::state::{Grant, State};
use crate::ids::{NodeId, PodId};
use crate::model::daemons::Daemon;
use crate::model::{Cluster, Pod};
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;
use new_nodes::NewNodeUsage;
use preemption::Preemptible;
use rejections::Rejections;
use scale_up::Growth;
use warnings::Unplaced;

pub(crate) use reasons::PoolRefusal;

/// The destination of a pending pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Assignment {
    /// An existing node.
    Node(NodeId),
    /// An index into `Scheduler::new_nodes`.
    NewNode(usize),
}

/// A pod's shape, volumes and claims. Pods with the same key are rejected by the same nodes.
pub(crate) type PlacementKey = (u32, Option<u32>, Option<u32>);

impl Pod {
    pub(crate) fn placement_key(&self) -> PlacementKey {
        (self.shape, self.volumes, self.devices)
    }
}

/// A scheduler for pending pods. Only a drain and the estimates of a scale-up undo placements.
#[derive(Debug)]
pub(crate) struct Scheduler<'a> {
    pub(super) state: State<'a>,
    rules: Rules,
    /// A device selector of the most recently tried pod failed to evaluate, so a new node would not help.
    selector_failed: bool,
    /// A scratch set that is reused for each pod.
    open: NodeSet,

    preemptible: Preemptible,
    /// The nominated pods that are not placed yet, with their nodes. The next pod is last.
    nominations: Vec<(PodId, NodeId)>,
    /// The nominated pods that are placed.
    reserved: HashMap<PodId, Preemption>,

    /// In launch order.
    pub(crate) new_nodes: Vec<NewNode>,
    usage: NewNodeUsage,
    /// DaemonSet pods whose shared ResourceClaim has no reservations left, as (template, daemon, claim).
    pub(crate) unreserved: Vec<(u32, &'a Daemon, Name)>,
    growth: Growth,
    /// Cluster Autoscaler adds no node for a pod with a lower priority.
    expendable_below: i32,

    rejections: Rejections<'a>,
    /// The results of [`Self::undecidable`], by key and by whether the pod is expendable.
    undecided: HashMap<(PlacementKey, bool), Option<Because>>,

    /// Determines which [warnings](Self::warnings) apply.
    unplaced: Unplaced,
    /// The first choice between node groups that the input does not determine.
    uncertain_choice: Option<Warning>,
}

impl<'a> Scheduler<'a> {
    pub(crate) fn new(cluster: &'a Cluster) -> Self {
        Self::with_state(State::append_only(cluster), Rules::KUBE_SCHEDULER)
    }

    pub(super) fn with_state(state: State<'a>, rules: Rules) -> Self {
        let cluster = state.cluster;
        Self {
            state,
            rules,
            selector_failed: false,
            open: NodeSet::default(),
            preemptible: Preemptible::new(cluster),
            nominations: nominated::nominations(cluster),
            reserved: HashMap::new(),
            new_nodes: Vec::new(),
            usage: NewNodeUsage::new(cluster),
            unreserved: Vec::new(),
            growth: Growth::AnyPool,
            expendable_below: cluster.autoscaler.settings().drainability.expendable_below,
            rejections: Rejections::default(),
            undecided: HashMap::new(),
            unplaced: Unplaced::default(),
            uncertain_choice: None,
        }
    }

    /// Clears the caches that assume that nodes only fill up.
    pub(super) fn forget_refusals(&mut self) {
        self.rejections.clear();
        self.undecided.clear();
    }

    /// Removes all new nodes. The caller must also undo the state's changes, which include the pods of those nodes.
    pub(super) fn discard_new_nodes(&mut self) {
        for node in std::mem::take(&mut self.new_nodes) {
            self.state.count_daemons(&node, -1);
        }
        self.usage.clear();
        self.unreserved.clear();
        self.forget_refusals();
    }

    /// Returns the allocations of the placed pods.
    pub(crate) fn grants(&self) -> &[(PodId, Grant)] {
        self.state.grants()
    }

    /// Returns why a pod cannot be scheduled on any node yet, if anything prevents it.
    pub(crate) fn blocker(&self, pod: PodId) -> Option<ReasonDetail> {
        let cluster = self.state.cluster;
        let gate = cluster.pods[pod].gate;
        if gate.is_some() {
            let gate = cluster.text(gate);
            return Some(ReasonDetail {
                reason: Reason::SchedulingGates,
                message: format!("the pod is waiting for scheduling gate {gate} to be removed"),
            });
        }

        self.state.unresolved_dependency(pod, self.rules)
    }

    /// Returns whether later placements could make the pod schedulable.
    pub(crate) fn may_fit_later(&self, pod: PodId) -> bool {
        filters::may_fit_later(self.state.cluster, pod)
    }

    pub(super) fn cycle<'s>(&'s self, pod: PodId, level: &'s Level) -> Cycle<'s> {
        Cycle::new(&self.state, self.rules, pod, level)
    }

    /// Places a pod on the first existing node that accepts it, preferring nodes that satisfy its preferences.
    pub(crate) fn place_on_node(&mut self, pod: PodId) -> Option<Assignment> {
        let levels = self.state.levels();
        let fallback = self.find_node(pod, levels.required(pod))?;
        let preferred = levels
            .with_preferences(pod)
            .iter()
            .find_map(|level| self.find_node(pod, level));

        let node = preferred.unwrap_or(fallback);
        self.state.bind(pod, node);
        Some(Assignment::Node(node))
    }

    /// Like [`Self::place_on_node`], but chooses the node with the lowest `rank`, and then the least requested one.
    /// It compares only the first `limit` suitable nodes of `order`, which must have all nodes.
    pub(crate) fn place_on_best_node<R: Ord>(
        &mut self,
        pod: PodId,
        order: impl Iterator<Item = NodeId>,
        limit: usize,
        rank: impl Fn(NodeId) -> R,
    ) -> Option<NodeId> {
        let levels = self.state.levels();
        let required = levels.required(pod);
        self.find_node(pod, required)?;

        // The search that succeeds leaves the nodes that its level allows in `self.open`.
        let mut strictest_first = levels.with_preferences(pod).iter().chain([required]);
        let level = strictest_first.find(|level| self.find_node(pod, level).is_some())?;

        let cycle = self.cycle(pod, level);
        let mut search = DeviceSearch::default();
        let node = order
            .filter(|node| self.open.contains(*node) && cycle.has_capacity(*node, &mut search))
            .take(limit)
            .min_by_key(|node| (rank(*node), requested_share(&self.state, *node)))?;

        self.state.bind(pod, node);
        Some(node)
    }

    /// Returns the first existing node that accepts the pod. Overwrites `open` and `selector_failed`.
    fn find_node(&mut self, pod: PodId, level: &Level) -> Option<NodeId> {
        self.open.copy_from(self.state.present());
        let found = Cycle::new(&self.state, self.rules, pod, level).first_node(&mut self.open);
        self.selector_failed = found.is_err();
        found.ok().flatten()
    }
}
