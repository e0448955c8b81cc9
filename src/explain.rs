//! Explains the state of a pod, node or workload, and how evictions and scale-downs would affect it.
//!
//! It reads a dump or the cluster, calls the same decision functions as the servers, and changes nothing.

mod dump;
mod fetch;
mod installation;
pub(crate) mod node;
pub(crate) mod pod;
mod recreation;
#[cfg(test)]
mod tests;
mod unread;
pub(crate) mod workload;

use std::path::Path;

use anyhow::Context as _;
use belay_api::config::Config;
use belay_cluster::clock::Clock;
use belay_cluster::live::snapshot::add_karpenter_metrics;
use belay_decide::view::WorkloadKind;

use belay_objects::FitQuery;
use belay_simulate::fit::FitReport;
use belay_snapshot::Cluster;
use jiff::Timestamp;
use kube::Client;

use crate::forecast::installation::Installation;
use crate::input::{self, Input};

/// A cluster and the configuration of its Belay installation.
pub(crate) struct Explainer {
    client: Client,
    config: Config,
    belay_namespace: String,
    /// `None` for a live cluster.
    dump: Option<Cluster>,
    /// What the dump lacks.
    unread: Vec<String>,
}

impl Explainer {
    /// Reads the configuration from `file`, or from the cluster if no file is given.
    pub(crate) async fn new(client: Client, file: Option<&Path>, belay_namespace: String) -> anyhow::Result<Self> {
        let config = fetch::config(&client, file, &belay_namespace).await?;
        Ok(Self { client, config, belay_namespace, dump: None, unread: Vec::new() })
    }

    pub(crate) fn from_dump(cluster: Cluster, mut installation: Installation) -> anyhow::Result<Self> {
        let client = dump::client(&cluster, &mut installation)?;
        let unread = dump::omissions(&cluster, &installation);
        let Installation { namespace, mut config, settings, .. } = installation;
        config.eviction_hold.excluded_namespaces = settings.rules.excluded_namespaces;
        Ok(Self { client, config: *config, belay_namespace: namespace, dump: Some(cluster), unread })
    }

    fn now(&self) -> Timestamp {
        self.dump.as_ref().and_then(|dump| dump.info.header.as_ref()?.taken_at).unwrap_or_else(Clock::wall)
    }

    pub(crate) async fn pod(&self, namespace: &str, name: &str) -> anyhow::Result<pod::Report> {
        let mut fetched = fetch::pod(&self.client, &self.config, &self.belay_namespace, namespace, name).await?;
        anyhow::ensure!(
            self.dump.is_none() || fetched.governed.is_none(),
            "a busy rule selects the pod {namespace}/{name}, and --from omits the fields that rules read; run the \
             command against the cluster"
        );
        fetched.unread.extend_from_slice(&self.unread);
        let mut report = pod::explain(&fetched, self.now());
        if self.dump.is_some() {
            report.mark_unknown_in_dump(&fetched, self.now());
        }
        if serde_json::to_value(&fetched.object)
            .and_then(serde_json::from_value)
            .is_ok_and(|pod| input::is_pending(&pod))
        {
            report.add_fit(self.fit(namespace, name).await);
        }
        Ok(report)
    }

    async fn fit(&self, namespace: &str, name: &str) -> anyhow::Result<FitReport> {
        let cluster = if let Some(dump) = &self.dump {
            dump.clone()
        } else {
            let mut cluster =
                input::read_live_cluster(&self.client, &self.belay_namespace, input::Kinds::Scheduling).await?;
            add_karpenter_metrics(&mut cluster, &self.client).await;
            cluster
        };
        let named = vec![(namespace.to_owned(), name.to_owned())];
        input::answer_fit(Input::from_cluster(cluster, &mut |_| {})?, FitQuery { named, ..FitQuery::default() })
    }

    pub(crate) async fn node(&self, name: &str) -> anyhow::Result<node::Report> {
        let now = self.now();
        let mut fetched = fetch::cluster(&self.client, &self.config, &self.belay_namespace, now).await?;
        fetched.unread.extend_from_slice(&self.unread);
        if self.dump.is_some() {
            fetched.shows_cost_owners = false;
            let omitted = "the ConsolidationPlan, and the spread and opt-outs of ReplicaSets: --from omits them, so the \
                           controller's ranks can differ";
            fetched.unread.push(omitted.to_owned());
        }
        let problem = if self.dump.is_some() { "is not in the input" } else { "not found" };
        node::explain(&fetched, name, now).with_context(|| format!("node {name} {problem}"))
    }

    pub(crate) async fn workload(
        &self,
        kind: WorkloadKind,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<workload::Report> {
        let qualified = kind.qualified(name);
        let mut fetched =
            fetch::workload(&self.client, &self.config, &self.belay_namespace, namespace, &qualified).await;
        fetched.unread.extend_from_slice(&self.unread);
        let report = workload::explain(&fetched, namespace, &qualified, self.now());
        report.with_context(|| match &fetched.hidden_by {
            Some(problem) => format!("cannot read the {} {namespace}/{name}: {problem}", kind.as_str()),
            None if self.dump.is_some() => format!("{} {namespace}/{name} is not in the input", kind.as_str()),
            None => format!("{} {namespace}/{name} not found", kind.as_str()),
        })
    }
}
