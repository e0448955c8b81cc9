//! A pod that sends requests to a Service's cluster IP, so that they pass through the cluster's own service proxy.

use anyhow::{bail, ensure};
use belay_e2e::world::eventually;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{DeleteParams, LogParams, PostParams};
use serde_json::json;

use super::{NAMESPACE, Suite};
use crate::web::AVAILABLE_WITHIN;

/// The requests per second that `client.sh` sends.
pub(super) const RATE: usize = 50;

/// The number of completed requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) total: usize,
    pub(super) failed: usize,
}

impl Counts {
    /// Parses the client's log. Any other output means that the script does not work in this image.
    fn parse(log: &str) -> anyhow::Result<Self> {
        let mut counts = Self::default();
        for line in log.lines() {
            match line {
                "ok" => {}
                "failed" => counts.failed += 1,
                _ => bail!("unexpected output of the client: {line}"),
            }
            counts.total += 1;
        }
        Ok(counts)
    }
}

pub(super) struct ClientPod {
    pods: Api<Pod>,
    name: String,
}

impl ClientPod {
    /// Creates the pod, and waits until it has sent requests for one second.
    pub(super) async fn start(suite: &Suite<'_>, service: &str) -> anyhow::Result<Self> {
        let url = suite.service_url(service).await?;
        // In a container's command, Kubernetes expands `$(NAME)` and reads `$$` as `$`.
        let script = include_str!("client.sh").replace('$', "$$");
        let name = format!("client-{service}");
        let pod = serde_json::from_value(json!({
            "metadata": {"name": name},
            "spec": {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [{
                "name": "client",
                "image": suite.args.web_image,
                "command": ["sh", "-c", script],
                "env": [{"name": "URL", "value": url}],
                "resources": {"requests": {"cpu": "200m"}},
            }]},
        }))?;
        let client = Self {
            pods: Api::namespaced(suite.client.clone(), NAMESPACE),
            name,
        };
        client.pods.create(&PostParams::default(), &pod).await?;
        client.wait_for_total(RATE).await?;
        Ok(client)
    }

    pub(super) async fn counts(&self) -> anyhow::Result<Counts> {
        Counts::parse(&self.pods.logs(&self.name, &LogParams::default()).await?)
    }

    /// Waits until the requests in flight have completed or timed out, deletes the pod, and returns the counts.
    pub(super) async fn stop(self) -> anyhow::Result<Counts> {
        // Three seconds of requests outlast the request timeout of two seconds.
        let counts = self
            .wait_for_total(self.counts().await?.total + 3 * RATE)
            .await?;
        self.pods
            .delete(&self.name, &DeleteParams::default())
            .await?;
        Ok(counts)
    }

    async fn wait_for_total(&self, total: usize) -> anyhow::Result<Counts> {
        eventually(
            "the client to send requests",
            AVAILABLE_WITHIN,
            async || {
                let counts = self.counts().await?;
                ensure!(
                    counts.total >= total,
                    "{} of {total} requests have completed",
                    counts.total
                );
                Ok(counts)
            },
        )
        .await
    }
}

#[cfg(test)]
mod tests;
