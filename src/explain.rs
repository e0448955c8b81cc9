//! Explains the state of a pod, node or workload, and how evictions and scale-downs would affect it.
//!
//! It reads the cluster with the caller's permissions, calls the same decision functions as the servers, and changes nothing.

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
use belay_decide::view::WorkloadKind;
use kube::Client;

/// A cluster and the configuration of its Belay installation.
pub(crate) struct Explainer<'a> {
    client: &'a Client,
    config: Config,
    belay_namespace: &'a str,
}

impl<'a> Explainer<'a> {
    /// Reads the configuration from `file`, or from the cluster if no file is given.
    pub(crate) async fn new(client: &'a Client, file: Option<&Path>, belay_namespace: &'a str) -> anyhow::Result<Self> {
        Ok(Self { client, config: fetch::config(client, file, belay_namespace).await?, belay_namespace })
    }

    pub(crate) async fn pod(&self, namespace: &str, name: &str) -> anyhow::Result<pod::Report> {
        let fetched = fetch::pod(self.client, &self.config, self.belay_namespace, namespace, name).await?;
        let mut report = pod::explain(&fetched, Clock::wall());
        report.add_fit(&fetched, self.client, self.belay_namespace).await;
        Ok(report)
    }

    pub(crate) async fn node(&self, name: &str) -> anyhow::Result<node::Report> {
        let now = Clock::wall();
        let fetched = fetch::cluster(self.client, &self.config, self.belay_namespace, now).await?;
        node::explain(&fetched, name, now).with_context(|| format!("node {name} not found"))
    }

    pub(crate) async fn workload(
        &self,
        kind: WorkloadKind,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<workload::Report> {
        let qualified = kind.qualified(name);
        let fetched = fetch::workload(self.client, &self.config, self.belay_namespace, namespace, &qualified).await;
        let report = workload::explain(&fetched, namespace, &qualified, Clock::wall());
        report.with_context(|| match &fetched.hidden_by {
            Some(problem) => format!("cannot read the {} {namespace}/{name}: {problem}", kind.as_str()),
            None => format!("{} {namespace}/{name} not found", kind.as_str()),
        })
    }
}
