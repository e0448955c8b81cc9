//! What is counted of the commands that the mode `Execute` carries out.

use belay_decide::consolidation::Reason;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::Metrics;

/// The pools are those of `consolidation.executeNodePools`.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Chosen {
    node_pool: String,
    decision: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct Withdrawn {
    reason: &'static str,
}

/// What is counted of commands.
#[derive(Debug, Default)]
pub(super) struct Commands {
    chosen: Family<Chosen, Counter>,
    withdrawn: Family<Withdrawn, Counter>,
    deleted: Counter,
}

impl Commands {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let commands = Self::default();
        let Self { chosen, withdrawn, deleted } = &commands;
        registry.register("consolidation_commands", "Commands begun, for each pool of their nodes", chosen.clone());
        registry.register("consolidation_commands_withdrawn", "Commands that were undone", withdrawn.clone());
        registry.register("consolidation_nodes_deleted", "Nodes whose NodeClaim a command deleted", deleted.clone());
        for reason in Reason::ALL {
            withdrawn.get_or_create(&Withdrawn { reason: reason.as_str() }).inc_by(0);
        }
        commands
    }
}

impl Metrics {
    /// A command with nodes of this pool has begun.
    pub fn command_started(&self, node_pool: &str, decision: &'static str) {
        self.commands.chosen.get_or_create(&Chosen { node_pool: node_pool.to_owned(), decision }).inc();
    }

    /// A command is undone.
    pub fn command_withdrawn(&self, reason: Reason) {
        self.commands.withdrawn.get_or_create(&Withdrawn { reason: reason.as_str() }).inc();
    }

    /// A command has deleted the NodeClaim of a node.
    pub fn node_deleted(&self) {
        self.commands.deleted.inc();
    }
}
