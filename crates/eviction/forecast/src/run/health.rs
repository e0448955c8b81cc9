//! The state of each pod, and the number of ready pods per workload and budget.

use std::collections::BTreeMap;

use belay_holds::order::PodRules;
use belay_scheduler::drain::{BudgetIndex, NodeIndex, PodIndex};

use crate::inventory::Inventory;

/// The position of a pod's row in the result.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    /// The position in the forecast's nodes.
    pub(super) entry: usize,
    /// The position in that node's pods.
    pub(super) index: usize,
}

/// Whether a pod exists, and has a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    Bound(NodeIndex),
    /// The controller waits for the old pod to terminate, or for a lower ordinal.
    Uncreated,
    /// The API server rejects the pod.
    Rejected,
    /// The pod exists, but has no node.
    Unplaced,
    /// Nothing replaces the old pod.
    #[default]
    Absent,
}

/// Why a pod is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Evicted,
    /// A handover's rollout or scale-down deletes the pod after its replacement is available.
    HandedOver,
    /// A handover with the strategy `Recreate` deletes the pod before its replacement is created.
    Recreated,
    /// The eviction client deletes the pod without an eviction: after its timeout, or with its node.
    Forced,
    /// The pod blocks its drain, and the forecast continues as if it had been deleted.
    Assumed,
    NodeDeleted,
    /// kube-scheduler preempts the pod for the replacement of a pod from the node `origin`.
    Preempted {
        origin: NodeIndex,
    },
}

/// When and why a pod was removed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Removal {
    /// The node whose drain or loss causes the removal.
    pub(super) node: NodeIndex,
    pub(super) second: u64,
    pub(super) cause: Cause,
    pub(super) is_certain: bool,
    /// The row that shows the replacement.
    pub(super) row: Option<Row>,
}

/// A pod that `belay drain` removes from its node.
#[derive(Clone, Copy)]
pub(super) struct Departure {
    pub(super) rules: PodRules,
    pub(super) phase: DeparturePhase,
}

/// What `belay drain` has done with a pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeparturePhase {
    /// The pod waits for its turn.
    Queued,
    /// The command has requested the eviction, or the pod was already terminating.
    Requested,
    /// The command hands the pod over.
    Detached,
    /// The webhook hands the pod over.
    Held,
}

/// A pod of the input, or its latest replacement.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Replica {
    pub(super) stage: Stage,
    pub(super) is_ready: bool,
    /// The pod's history depends neither on kube-scheduler's choices nor on timing.
    pub(super) is_certain: bool,
    /// The node on which the previous pod is still terminating.
    pub(super) terminating_on: Option<NodeIndex>,
    /// When the previous pod is gone.
    pub(super) gone_at: u64,
    /// The number of removals so far.
    pub(super) generation: u32,
    /// When the pod is ready according to the fast clock.
    pub(super) fast_ready: u64,
    /// When the replacement was created.
    pub(super) created: u64,
    /// When the pod became ready, if that happened during the forecast.
    pub(super) ready_since: Option<u64>,
    /// When the pod first waited for another member of its StatefulSet.
    pub(super) awaits_members_since: Option<u64>,
    /// When the pod's handover started.
    pub(super) held_since: Option<u64>,
    /// The replacement of the pod's handover has found no node.
    pub(super) is_surge_unschedulable: bool,
    /// The replacement of the pod's handover is available, but `do-not-disrupt` keeps the pod.
    pub(super) is_replaced: bool,
    /// When the pod's hold is checked next.
    pub(super) hold_check: Option<u64>,
    /// The removal of the previous pod.
    pub(super) removal: Option<Removal>,
    /// The row in the latest drain or scenario that involves the pod.
    pub(super) row: Option<Row>,
}

impl Replica {
    /// Returns whether this is still the pod of the input, and not a replacement.
    pub(super) fn is_original(&self) -> bool {
        self.generation == 0
    }

    /// Returns whether the previous pod blocked its drain, and is only assumed to be deleted.
    pub(super) fn is_assumed_deleted(&self) -> bool {
        self.removal
            .is_some_and(|removal| removal.cause == Cause::Assumed)
    }

    /// Returns whether the drain or loss of this node removed the previous pod.
    pub(super) fn was_removed_by(&self, node: NodeIndex) -> bool {
        self.removal.is_some_and(|removal| removal.node == node)
    }

    /// Records a removal, after which this describes the replacement. The holds of the removed pod do not apply to it.
    pub(super) fn start_next_generation(&mut self, removal: Removal) {
        self.generation += 1;
        self.removal = Some(removal);
        self.is_surge_unschedulable = false;
        self.is_replaced = false;
        self.held_since = None;
        self.hold_check = None;
        self.awaits_members_since = None;
    }
}

/// The state of all pods, with counts that follow their readiness.
pub(super) struct Health {
    /// Indexed by [`PodIndex`]. Only [`Self::set_ready`] changes readiness.
    pub(super) replicas: Vec<Replica>,
    /// The number of ready pods of each workload.
    ready: Vec<u32>,
    /// The number of ready pods of each budget.
    healthy: Vec<u32>,
    /// For each pod whose role has changed, the pod of the input whose labels it has now.
    labels: BTreeMap<PodIndex, PodIndex>,
}

impl Health {
    pub(super) fn new(inventory: &Inventory<'_>) -> Self {
        let mut health = Self {
            replicas: vec![Replica::default(); inventory.model.pod_count()],
            ready: vec![0; inventory.workloads.len()],
            healthy: vec![0; inventory.budgets.all().len()],
            labels: BTreeMap::new(),
        };
        for pod in inventory.pods() {
            health.restore(inventory, pod);
        }
        health
    }

    /// Sets a pod to the state that the input shows.
    pub(super) fn restore(&mut self, inventory: &Inventory<'_>, pod: PodIndex) {
        let facts = inventory.pod(pod);
        let node = inventory.model.initial_node(pod);
        let is_stateful = inventory.workload_of(pod).is_stateful_set();
        let stage = match (node, facts.is_terminating) {
            (Some(node), false) => Stage::Bound(node),
            (None, false) => Stage::Unplaced,
            (Some(_), true) if is_stateful => Stage::Uncreated,
            // Other controllers are assumed to have created the replacement of a terminating pod already.
            (_, true) => Stage::Absent,
        };
        let terminating_on = if facts.is_terminating { node } else { None };

        let is_ready = inventory.is_healthy(pod);
        self.set_ready(inventory, pod, is_ready);
        self.replicas[pod.0] = Replica {
            stage,
            is_ready,
            is_certain: true,
            terminating_on,
            ..Replica::default()
        };
    }

    pub(super) fn set_ready(&mut self, inventory: &Inventory<'_>, pod: PodIndex, is_ready: bool) {
        let was_ready = std::mem::replace(&mut self.replicas[pod.0].is_ready, is_ready);
        if was_ready == is_ready {
            return;
        }

        let update = |count: &mut u32| *count = if is_ready { *count + 1 } else { *count - 1 };
        update(&mut self.ready[inventory.pod(pod).workload]);
        for budget in inventory.budgets.of(self.labelled_like(pod)) {
            update(&mut self.healthy[budget.0]);
        }
    }

    /// Returns the pod of the input whose labels a pod has now.
    pub(super) fn labelled_like(&self, pod: PodIndex) -> PodIndex {
        self.labels.get(&pod).copied().unwrap_or(pod)
    }

    /// Returns the pod that now has the labels of a pod of the input.
    pub(super) fn with_labels_of(&self, original: PodIndex) -> PodIndex {
        // The labels are only exchanged, so this returns to the original.
        let mut pod = original;
        while self.labelled_like(pod) != original {
            pod = self.labelled_like(pod);
        }
        pod
    }

    /// Exchanges the roles of two pods, and with them their budgets.
    pub(super) fn exchange_labels(
        &mut self,
        inventory: &Inventory<'_>,
        one: PodIndex,
        other: PodIndex,
    ) {
        let readiness = [one, other].map(|pod| (pod, self.replicas[pod.0].is_ready));
        for (pod, _) in readiness {
            self.set_ready(inventory, pod, false);
        }

        let labels_of_one = self.labelled_like(one);
        self.labels.insert(one, self.labelled_like(other));
        self.labels.insert(other, labels_of_one);

        for (pod, is_ready) in readiness {
            self.set_ready(inventory, pod, is_ready);
        }
    }

    pub(super) fn ready_pods(&self, workload: usize) -> u32 {
        self.ready[workload]
    }

    pub(super) fn healthy_pods(&self, budget: BudgetIndex) -> u32 {
        self.healthy[budget.0]
    }
}
