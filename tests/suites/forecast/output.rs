//! The fields of `belay forecast -o json` that the tests read.

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(crate) struct Forecast {
    pub(crate) result: String,
    pub(crate) belay: String,
    pub(crate) nodes: Vec<NodeForecast>,
    pub(crate) findings: Vec<Finding>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct NodeForecast {
    pub(crate) name: String,
    pub(crate) pods: Vec<PodForecast>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PodForecast {
    pub(crate) workload: String,
    pub(crate) outcome: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Finding {
    pub(crate) severity: String,
    pub(crate) reason: String,
    pub(crate) workload: String,
    pub(crate) nodes: Vec<String>,
    pub(crate) certain: bool,
    pub(crate) message: String,
    pub(crate) fix: String,
    pub(crate) fix_verified: bool,
}

impl Forecast {
    /// Returns the pods that the forecast expects on a node when its drain starts.
    pub(crate) fn pods_on<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a PodForecast> {
        self.nodes
            .iter()
            .filter(move |entry| entry.name == node)
            .flat_map(|entry| &entry.pods)
    }
}

/// Returns the last part of `KIND/NAMESPACE/NAME`.
pub(crate) fn workload_name(workload: &str) -> &str {
    workload.rsplit('/').next().unwrap_or(workload)
}

/// Runs `belay forecast` against the namespace's cluster.
pub(crate) async fn forecast_of(ns: &Namespace, args: &[String]) -> anyhow::Result<Forecast> {
    let binary = ns.cluster().belay_binary().await?;
    let args = ["forecast", "-o", "json"]
        .into_iter()
        .chain(args.iter().map(String::as_str));
    let exit = ns.cluster().tool(&binary, args).output().await?;
    ensure!(exit.success(), "{exit}");
    serde_json::from_str(&exit.stdout()).with_context(|| exit.to_string())
}

pub(crate) fn is_yaml(fix: &str) -> bool {
    fix.lines().any(|line| line.starts_with("apiVersion: "))
}

/// Returns the YAML documents of a fix.
pub(crate) fn patches(fix: &str) -> anyhow::Result<Vec<serde_json::Value>> {
    if is_yaml(fix) {
        serde_saphyr::from_multiple(fix).with_context(|| fix.to_owned())
    } else {
        Ok(Vec::new())
    }
}
