//! Finds the eviction client that upgrades the selected nodes.

use belay_forecast::{EvictionClient, Query, clients_of_nodes};
use belay_objects::Kind;
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::Builder;
use belay_snapshot::Cluster;
use jiff::Timestamp;

use super::Forecaster;
use crate::input::Input;

impl Forecaster<'_> {
    /// Sets the client that the labels of the selected nodes identify, if any. Fails if they identify several.
    pub fn detect_client(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let mut builder = Builder::default();
        for object in cluster.select(|kind, _, _| matches!(kind, Kind::Node | Kind::NodePool | Kind::NodeClaim))? {
            builder.add_object(object);
        }
        let about = cluster.info.clone();
        builder.set_context(about.context());
        let input = (self.configure)(Input { builder, now: Timestamp::UNIX_EPOCH, options: about.options(), about });
        let clients = clients_of_nodes(&input.builder, &input.options, &self.query)
            .inspect_err(|_| (self.on_failure)(&input.about))?;
        anyhow::ensure!(
            clients.len() <= 1,
            "the selected nodes have several eviction clients; repeat the command for each, with your other flags:\n  {}",
            commands(&clients).join("\n  ")
        );
        if let (Query::Drain(drain), Some(client)) = (&mut self.query, clients.first()) {
            drain.client = *client;
        }
        Ok(())
    }
}

/// Returns the warning that the nodes identify these clients, although kubectl is assumed.
pub(super) fn other_client(clients: &[EvictionClient]) -> Option<Warning> {
    let advice = match clients {
        [] => return None,
        [client] => format!(
            "another eviction client ({}). To forecast it, pass --evictor {}",
            client.evictor.name,
            client.flag()
        ),
        _ => format!("other eviction clients. With your other flags, run `{}`", commands(clients).join("` and `")),
    };
    Some(Warning::new(
        WarningReason::AssumedSetting,
        format!("This assumes kubectl drain, but the node labels identify {advice}."),
    ))
}

fn commands(clients: &[EvictionClient]) -> Vec<String> {
    clients
        .iter()
        .map(|one| format!("belay forecast --evictor {} -l '{}'", one.flag(), one.node_selector(clients)))
        .collect()
}
