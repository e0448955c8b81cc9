//! The settings of an eviction client: its entry in the table of clients, and the overrides of the query.

use belay_core::IntOrPercent;
use belay_decide::evictors::{Cordons, EvictionClient};
use belay_objects::Options;
use belay_simulate::Builder;
use belay_simulate::drain::{Model, NodeIndex, NotFound, selected_nodes};

use crate::query::{Drain, NodeSelection, Query};
use crate::report::ClientSettings;

/// Returns the clients that the labels of the selected nodes identify, in order of precedence.
///
/// # Errors
/// Fails if the query selects no node.
pub fn clients_of_nodes(
    builder: &Builder,
    options: &Options,
    query: &Query,
) -> Result<Vec<EvictionClient>, NotFound> {
    let nodes = selected_nodes(builder, options, crate::simulation::targets(query))?;
    let clients = nodes
        .iter()
        .filter_map(|node| EvictionClient::of_node(|key| node.metadata.label(key).is_some()));
    let flags: std::collections::BTreeSet<&str> = clients.map(EvictionClient::flag).collect();
    Ok(EvictionClient::all()
        .filter(|client| flags.contains(client.flag()))
        .collect())
}

/// Returns the client that the annotations of a selected node identify. No selector can divide the nodes by it.
pub fn client_of_annotations(
    builder: &Builder,
    options: &Options,
    query: &Query,
) -> Option<EvictionClient> {
    let nodes = selected_nodes(builder, options, crate::simulation::targets(query)).ok()?;
    let is_on_a_node = |key: &&str| {
        nodes
            .iter()
            .any(|node| node.metadata.annotation(key).is_some())
    };
    EvictionClient::all().find(|client| client.rollout.node_annotations.iter().any(is_on_a_node))
}

impl From<EvictionClient> for ClientSettings {
    fn from(client: EvictionClient) -> Self {
        let timeout_seconds = client.evictor.limit.at_most().map(|limit| limit.as_secs());
        Self {
            name: client,
            title: client.evictor.name.to_owned(),
            surge: client.rollout.surge,
            parallel: 1,
            timeout_seconds,
            forces: client.rollout.forces && timeout_seconds.is_some(),
        }
    }
}

impl ClientSettings {
    /// Returns after how many seconds the client removes the remaining pods of a node, or `None` if it never does.
    pub(crate) fn forced_after(&self, model: &Model, node: NodeIndex) -> Option<u64> {
        if !self.name.rollout.uses_node_pools {
            return self.timeout_seconds.filter(|_| self.forces);
        }
        let period = model
            .termination_grace_period(node)
            .map(|period| period.as_secs().max(0).unsigned_abs());
        self.timeout_seconds.or(period)
    }

    /// Returns whether the client adds a node in each zone, even if that exceeds [`Self::surge`].
    pub fn surges_in_each_zone(&self) -> bool {
        self.surge > 0 && self.name.rollout.cordons == Cordons::AfterSurge
    }
}

impl Drain {
    /// Returns whether `belay drain` selects all nodes, and none returns.
    pub(crate) fn cordons_all_nodes(&self, model: &Model) -> bool {
        let selects_all =
            self.nodes == NodeSelection::All || model.targets().len() == model.node_count();
        selects_all && self.maintenance_seconds.is_none()
    }

    pub(crate) fn has_surge(&self) -> bool {
        self.surge
            .map_or(self.client.rollout.surge > 0, |surge| !surge.is_zero())
    }

    pub(crate) fn settings(&self, model: &Model) -> ClientSettings {
        let rollout = self.client.rollout;
        let defaults = ClientSettings::from(self.client);
        let selected = model.targets().len() as u32;
        let resolve = |count: IntOrPercent| count.round_up(selected);
        let allowed = || {
            if rollout.uses_node_pools {
                model.concurrent_drifts()
            } else {
                1
            }
        };
        let parallel = self
            .parallel
            .map_or_else(allowed, resolve)
            .clamp(1, selected.max(1));
        let timeout_seconds = self
            .timeout_seconds
            .or(defaults.timeout_seconds)
            .filter(|seconds| *seconds > 0);
        ClientSettings {
            // A client that replaces nodes adds one for each drain.
            surge: self
                .surge
                .map_or(defaults.surge * parallel, resolve)
                .min(selected),
            parallel,
            timeout_seconds,
            forces: rollout.forces && timeout_seconds.is_some(),
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests;
