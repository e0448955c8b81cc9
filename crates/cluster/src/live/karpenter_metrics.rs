//! Scrapes Karpenter's metrics through the API server, which requires `get` on `pods/proxy`.

use std::collections::BTreeMap;
use std::time::Duration;

use belay_objects::KarpenterMetrics;
use belay_snapshot::karpenter_metrics::{NO_METRICS, Samples};
use futures::{AsyncBufReadExt as _, AsyncReadExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt as _};

use crate::client::describe;

/// The pod label and port name that Karpenter's chart uses.
pub(super) const POD_SELECTOR: &str = "app.kubernetes.io/name=karpenter";
const PORT: &str = "http-metrics";

/// The namespaces that Karpenter's documentation uses. They take precedence, because any user can label a pod.
const USUAL_NAMESPACES: [&str; 2] = ["kube-system", "karpenter"];

/// A firewall between the API server and the pods can silently drop packets, which must not stall a plan.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum response size. Karpenter reports several lines of about 500 bytes for each pod in the cluster.
const MAX_RESPONSE_BYTES: u64 = 512 << 20;

/// Scrapes and merges the metrics of all Karpenter replicas, because only the leader reports most of them. Returns
/// `None` if there are no Karpenter pods.
pub async fn scrape(client: &Client) -> Result<Option<KarpenterMetrics>, String> {
    let running = ListParams::default()
        .labels(POD_SELECTOR)
        .fields("status.phase=Running");
    let pods = Api::<Pod>::all(client.clone())
        .list(&running)
        .await
        .map_err(|error| describe(&error))?;
    let mut replicas: BTreeMap<String, Vec<(String, i32)>> = BTreeMap::new();
    for pod in pods
        .iter()
        .filter(|pod| pod.metadata.deletion_timestamp.is_none())
    {
        let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        let mut ports = containers.flat_map(|container| container.ports.iter().flatten());
        if let Some(port) = ports.find(|port| port.name.as_deref() == Some(PORT)) {
            replicas
                .entry(pod.namespace().unwrap_or_default())
                .or_default()
                .push((pod.name_any(), port.container_port));
        }
    }
    let in_usual_namespace = USUAL_NAMESPACES
        .iter()
        .find_map(|namespace| replicas.get_key_value(*namespace));
    if in_usual_namespace.is_none() && replicas.len() > 1 {
        let namespaces: Vec<String> = replicas.into_keys().collect();
        return Err(format!(
            "cannot identify Karpenter: pods in multiple namespaces have the label {POD_SELECTOR}: {}",
            namespaces.join(", ")
        ));
    }
    let Some((namespace, replicas)) = in_usual_namespace.or(replicas.first_key_value()) else {
        return Ok(None);
    };
    let mut samples = Samples::default();
    for (pod, port) in replicas {
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}:{port}/proxy/metrics");
        let result = tokio::time::timeout(SCRAPE_TIMEOUT, read(client, &path, &mut samples)).await;
        let scraped = result.unwrap_or_else(|_| {
            Err(format!(
                "scraping port {port} timed out after {SCRAPE_TIMEOUT:?}"
            ))
        });
        scraped.map_err(|problem| format!("pod {namespace}/{pod}: {problem}"))?;
    }
    samples
        .finish()
        .map(Some)
        .ok_or_else(|| format!("response from the pods in namespace {namespace}: {NO_METRICS}"))
}

async fn read(client: &Client, path: &str, samples: &mut Samples) -> Result<(), String> {
    let request = http::Request::get(path)
        .body(Vec::new())
        .map_err(|error| error.to_string())?;
    let response = client
        .request_stream(request)
        .await
        .map_err(|error| describe(&error))?;
    let mut body = std::pin::pin!(response.take(MAX_RESPONSE_BYTES));
    let mut line = Vec::new();
    while body
        .read_until(b'\n', &mut line)
        .await
        .map_err(|error| format!("incomplete response: {error}"))?
        > 0
    {
        if body.limit() == 0 {
            return Err(format!(
                "the response exceeds the limit of {} MiB",
                MAX_RESPONSE_BYTES >> 20
            ));
        }
        samples.add_line(&line)?;
        line.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests;
