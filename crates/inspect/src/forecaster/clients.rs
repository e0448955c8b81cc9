//! Finds the eviction client that upgrades the selected nodes.

use belay_core::labels::EKS_COMPUTE_TYPE;
use belay_forecast::{Drain, EvictionClient, Forecast, NodeSelection, Query, clients_of_nodes};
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
        let clients = self.clients(&self.nodes(cluster)?)?;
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

    /// Forecasts the nodes of each client separately. kubectl drains the nodes that identify no client.
    /// Named nodes and pools cannot be divided, so they must have one client.
    pub fn for_each_client(mut self, cluster: Cluster) -> anyhow::Result<Vec<Forecast>> {
        let queries = self.queries_by_client(&self.nodes(&cluster)?)?;
        if queries.is_empty() {
            self.detect_client(&cluster)?;
            return Ok(vec![self.unchanged(cluster)?]);
        }
        let mut forecasts = Vec::new();
        for (cluster, query) in std::iter::repeat_n(cluster, queries.len()).zip(queries) {
            self.query = query;
            forecasts.push(self.unchanged(cluster)?);
        }
        Ok(forecasts)
    }

    fn queries_by_client(&self, nodes: &Input) -> anyhow::Result<Vec<Query>> {
        let Query::Drain(drain) = &self.query else {
            return Ok(Vec::new());
        };
        let selection = match &drain.nodes {
            NodeSelection::All => "",
            NodeSelection::Selector(selector) => selector,
            NodeSelection::Named(_) | NodeSelection::Pools(_) => return Ok(Vec::new()),
        };
        let clients = self.clients(nodes)?;
        // No upgrade drains a Fargate node, and the replacement of its pod gets a new one.
        let without_fargate = format!("{EKS_COMPUTE_TYPE}!=fargate");
        let queries = clients
            .iter()
            .copied()
            .chain([EvictionClient::default()])
            .map(|client| {
                let terms = [selection, &client.node_selector(&clients), &without_fargate];
                let terms: Vec<&str> = terms
                    .into_iter()
                    .filter(|term| !term.trim().is_empty())
                    .collect();
                let nodes = NodeSelection::Selector(terms.join(","));
                Query::Drain(Drain {
                    nodes,
                    client,
                    ..drain.clone()
                })
            });
        let selects_nodes =
            |query: &Query| clients_of_nodes(&nodes.builder, &nodes.options, query).is_ok();
        Ok(queries.filter(selects_nodes).collect())
    }

    /// Returns the objects that a selection of nodes depends on.
    fn nodes(&self, cluster: &Cluster) -> anyhow::Result<Input> {
        let mut builder = Builder::default();
        for object in cluster
            .select(|kind, _, _| matches!(kind, Kind::Node | Kind::NodePool | Kind::NodeClaim))?
        {
            builder.add_object(object);
        }
        let about = cluster.info.clone();
        builder.set_context(about.context());
        Ok((self.configure)(Input {
            builder,
            now: Timestamp::UNIX_EPOCH,
            options: about.options(),
            about,
        }))
    }

    fn clients(&self, nodes: &Input) -> anyhow::Result<Vec<EvictionClient>> {
        let clients = clients_of_nodes(&nodes.builder, &nodes.options, &self.query);
        Ok(clients.inspect_err(|_| (self.on_failure)(&nodes.about))?)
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
        _ => format!(
            "other eviction clients. With your other flags, run `{}`",
            commands(clients).join("` and `")
        ),
    };
    Some(Warning::new(
        WarningReason::AssumedSetting,
        format!("This assumes kubectl drain, but the node labels identify {advice}."),
    ))
}

fn commands(clients: &[EvictionClient]) -> Vec<String> {
    clients
        .iter()
        .map(|one| {
            format!(
                "belay forecast --evictor {} -l '{}'",
                one.flag(),
                one.node_selector(clients)
            )
        })
        .collect()
}
