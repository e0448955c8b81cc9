//! Metrics for the commands that `Execute` mode runs. A command is a set of nodes to remove plus at most one
//! replacement node.

use belay_decide::consolidation::Reason;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::Metrics;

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

#[derive(Debug, Default)]
pub(super) struct Commands {
    started: Family<CommandLabels, Counter>,
    withdrawn: Family<WithdrawalLabels, Counter>,
    deleted: Counter,
}

impl Commands {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let commands = Self::default();
        let Self { started, withdrawn, deleted } = &commands;
        registry.register(
            "consolidation_commands",
            "Number of consolidation commands started in Execute mode, by NodePool and decision. A command is counted \
             once for each NodePool from which it removes nodes",
            started.clone(),
        );
        registry.register(
            "consolidation_commands_withdrawn",
            "Number of consolidation commands that Belay canceled and undid in Execute mode, by reason",
            withdrawn.clone(),
        );
        registry.register(
            "consolidation_nodes_deleted",
            "Number of nodes that Belay removed in Execute mode by deleting their NodeClaim",
            deleted.clone(),
        );
        for reason in Reason::ALL {
            withdrawn.get_or_create(&WithdrawalLabels { reason: reason.as_str() }).inc_by(0);
        }
        commands
    }
}

impl Metrics {
    /// Counts a started command that removes nodes from this pool.
    pub fn command_started(&self, node_pool: &str, decision: &'static str) {
        self.commands.started.get_or_create(&CommandLabels { node_pool: node_pool.to_owned(), decision }).inc();
    }

    /// Counts a withdrawn command.
    pub fn command_withdrawn(&self, reason: Reason) {
        self.commands.withdrawn.get_or_create(&WithdrawalLabels { reason: reason.as_str() }).inc();
    }

    /// Counts a NodeClaim that a command deleted.
    pub fn node_deleted(&self) {
        self.commands.deleted.inc();
    }
}
