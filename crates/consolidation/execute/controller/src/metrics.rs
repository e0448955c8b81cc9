//! Metrics for the commands that `Execute` mode runs. A command is a set of nodes to remove plus the nodes that
//! replace them.

use std::sync::atomic::AtomicU64;

use belay_execute_steps::Reason;
use jiff::Timestamp;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use strum::IntoEnumIterator as _;

use belay_metrics::register;

/// Labels of a started command. `consolidation.executeNodePools` bounds the number of pools.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct CommandLabels {
    node_pool: String,
    decision: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct WithdrawalLabels {
    reason: &'static str,
}

impl From<Reason> for WithdrawalLabels {
    fn from(reason: Reason) -> Self {
        Self {
            reason: reason.as_str(),
        }
    }
}

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct CommandMetrics {
    started: Family<CommandLabels, Counter>,
    withdrawn: Family<WithdrawalLabels, Counter>,
    deleted: Counter,
    savings: Counter<f64, AtomicU64>,
    step_started: Gauge<f64, AtomicU64>,
    unplanned: Counter,
    evicted: Counter,
}

impl CommandMetrics {
    pub fn register(registry: &mut Registry) -> Self {
        let commands = Self {
            started: register(
                registry,
                "consolidation_commands",
                "Number of consolidation commands started in Execute mode, by NodePool and decision. A command is \
                 counted once for each NodePool from which it removes nodes",
            ),
            withdrawn: register(
                registry,
                "consolidation_commands_withdrawn",
                "Number of consolidation commands that Belay canceled and undid in Execute mode, by reason",
            ),
            deleted: register(
                registry,
                "consolidation_nodes_deleted",
                "Number of nodes that Belay removed in Execute mode by deleting their NodeClaim",
            ),
            savings: register(
                registry,
                "consolidation_hourly_savings",
                "Sum of the savings per hour of the consolidation commands that completed in Execute mode, in the \
                 currency of the prices. Nodes that are added later are not subtracted",
            ),
            step_started: register(
                registry,
                "consolidation_step_started_timestamp_seconds",
                "Unix time at which the oldest current step of any running consolidation command started, or 0 if no \
                 command is running. Reported by the leader",
            ),
            unplanned: register(
                registry,
                "consolidation_unplanned_nodes",
                "Number of nodes that Karpenter launched during a consolidation command although the command did not \
                 include them",
            ),
            evicted: register(
                registry,
                "consolidation_pods_evicted",
                "Number of pods that Belay evicted for consolidation commands. Evictions by Karpenter are not counted",
            ),
        };

        for reason in Reason::iter() {
            commands.withdrawn.get_or_create(&reason.into()).inc_by(0);
        }
        commands
    }

    /// Counts a started command that removes nodes from this pool. `replaces` means that it also adds nodes.
    pub fn command_started(&self, node_pool: &str, replaces: bool) {
        let labels = CommandLabels {
            node_pool: node_pool.to_owned(),
            decision: if replaces { "Replace" } else { "Delete" },
        };
        self.started.get_or_create(&labels).inc();
    }

    /// Counts a withdrawn command.
    pub fn command_withdrawn(&self, reason: Reason) {
        self.withdrawn.get_or_create(&reason.into()).inc();
    }

    /// Counts a NodeClaim that a command deleted.
    pub fn node_deleted(&self) {
        self.deleted.inc();
    }

    /// Adds the savings of a completed command. Ignores negative and non-finite values, which would corrupt the counter.
    pub fn command_completed(&self, savings_per_hour: f64) {
        if savings_per_hour.is_finite() && savings_per_hour > 0.0 {
            self.savings.inc_by(savings_per_hour);
        }
    }

    /// Sets when the oldest current step started. `None` if no command is running or this replica is not the leader.
    pub fn oldest_step_started(&self, since: Option<Timestamp>) {
        self.step_started
            .set(since.map_or(0.0, |since| since.as_second() as f64));
    }

    /// Counts nodes that Karpenter launched during a command that did not include them.
    pub fn unplanned_nodes(&self, count: usize) {
        self.unplanned.inc_by(count as u64);
    }

    /// Counts a pod that Belay evicted for a command.
    pub fn pod_evicted(&self) {
        self.evicted.inc();
    }
}

#[cfg(test)]
mod tests;
