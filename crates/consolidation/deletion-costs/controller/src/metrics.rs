//! Deletion cost metrics.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use belay_metrics::{ResultLabel, register};

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct CostMetrics {
    nodes: Family<Group, Gauge>,
    writes: Family<ResultLabel, Counter>,
    changed_nodes: Counter,
    passes: Family<ResultLabel, Counter>,
    ranking_seconds: Histogram,
    renumberings: Counter,
    conflicts: Counter,
    set_on_binding: Counter,
    paused: Family<PausedKind, Gauge>,
}

/// The ranking group of a node, or the reason why it has no rank.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Group {
    group: &'static str,
}

/// The kind of object for which deletion costs are paused.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PausedKind {
    kind: &'static str,
}

/// Registers a histogram from 0.1 milliseconds (a few nodes) to 3 seconds (more than any cluster needs).
fn register_ranking_histogram(registry: &mut Registry) -> Histogram {
    let histogram = Histogram::new(exponential_buckets(0.000_1, 2.0, 16));
    registry.register(
        "deletion_cost_ranking_duration_seconds",
        "Time taken to rank the nodes and compute the deletion costs of their pods",
        histogram.clone(),
    );
    histogram
}

impl CostMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        Self {
            nodes: register(
                registry,
                "deletion_cost_nodes",
                "Current number of nodes, by deletion cost group. Draining, Planned, Drifted and Normal nodes have a \
                 rank. Waiting nodes have no rank yet, and Protected nodes are not ranked. Reported by the leader",
            ),
            writes: register(
                registry,
                "deletion_cost_writes",
                "Number of writes of the pod-deletion-cost annotation by the controller, by result as in \
                 belay_writes_total",
            ),
            changed_nodes: register(
                registry,
                "deletion_cost_changed_nodes",
                "Number of times a node's deletion cost rank was added, removed or changed. Divide \
                 belay_deletion_cost_writes_total by this metric to get the pod writes per rank change",
            ),
            passes: register(
                registry,
                "deletion_cost_passes",
                "Number of deletion cost reconciliations, by result: Ranked (the nodes were ranked again) or \
                 Unchanged (nothing relevant had changed)",
            ),
            ranking_seconds: register_ranking_histogram(registry),
            renumberings: register(
                registry,
                "deletion_cost_renumberings",
                "Number of times a node's deletion cost rank changed only because there was no gap left between two \
                 ranks",
            ),
            conflicts: register(
                registry,
                "deletion_cost_conflicts",
                "Number of times Belay stopped managing a pod's deletion cost because another client changed it or \
                 repeatedly removed it",
            ),
            set_on_binding: register(
                registry,
                "deletion_cost_stamps",
                "Number of pods whose deletion cost the webhook set when the pod was bound to a node",
            ),
            paused: register(
                registry,
                "deletion_cost_stood_down",
                "Current number of objects for which Belay has paused deletion cost updates because of a conflict \
                 with another controller, by kind (Node or ReplicaSet). Reported by the leader",
            ),
        }
    }

    fn count_pass(&self, result: &'static str) {
        self.passes.get_or_create(&ResultLabel { result }).inc();
    }

    /// Sets the number of nodes in each group.
    pub fn cost_nodes(&self, groups: &[(&'static str, i64)]) {
        for (group, count) in groups {
            self.nodes.get_or_create(&Group { group }).set(*count);
        }
    }

    /// Counts a deletion cost write.
    pub fn cost_write(&self, result: &'static str) {
        self.writes.get_or_create(&ResultLabel { result }).inc();
    }

    /// Records a ranking pass. `renumbered` is the number of `changed_nodes` that changed only because no gap was left.
    pub fn cost_ranking(&self, seconds: f64, changed_nodes: usize, renumbered: usize) {
        self.count_pass("Ranked");
        self.ranking_seconds.observe(seconds);
        self.cost_changed_nodes(changed_nodes);
        self.renumberings.inc_by(renumbered as u64);
    }

    /// Counts nodes whose rank differs from the deletion costs on their pods.
    pub fn cost_changed_nodes(&self, changed_nodes: usize) {
        self.changed_nodes.inc_by(changed_nodes as u64);
    }

    /// Counts a pass in which nothing relevant had changed.
    pub fn cost_pass_unchanged(&self) {
        self.count_pass("Unchanged");
    }

    /// Counts a deletion cost that Belay stopped managing because of a conflict with another client.
    pub fn cost_conflict(&self) {
        self.conflicts.inc();
    }

    /// Counts a pod whose deletion cost was set at binding.
    pub fn cost_set_on_binding(&self) {
        self.set_on_binding.inc();
    }

    /// Sets the number of nodes and ReplicaSets for which deletion costs are paused.
    pub fn set_costs_paused(&self, nodes: usize, replica_sets: usize) {
        for (kind, count) in [("Node", nodes), ("ReplicaSet", replica_sets)] {
            self.paused
                .get_or_create(&PausedKind { kind })
                .set(count as i64);
        }
    }

    /// Records samples for the metrics that are absent until they are used.
    pub fn count_everything(&self) {
        self.cost_nodes(&[("Normal", 1)]);
        self.cost_write("Ok");
        self.cost_ranking(0.001, 1, 0);
        self.set_costs_paused(1, 0);
    }

    /// Clears the gauges that only the leader reports.
    pub fn clear_costs(&self) {
        self.nodes.clear();
        self.paused.clear();
    }
}
