//! A test fixture: nodes that Karpenter created, filled with the pods of two Deployments.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::karpenter::{Consolidation, Pool, USER};
use belay_e2e::metrics;
use belay_e2e::world::{Belay, Cluster, Namespace, Options, PodInfo, Workload};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::karpenter::values::COST;

/// Timeout for creating or deleting nodes and pods on a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_mins(2);

/// A `consolidateAfter` that is longer than any test.
pub(crate) const NEVER: Duration = Duration::from_hours(1);

/// The number of pods that fill a node. Each requests 380m of the 3.9 allocatable CPUs of the only instance type.
pub(crate) const PODS_PER_NODE: usize = 10;
const CPU: &str = "380m";

/// A pool of nodes, and the two Deployments that fill them.
pub(crate) struct Scene<'a> {
    pub(crate) ns: &'a Namespace,
    pub(crate) pool: Pool<'a>,
    pub(crate) workloads: [Workload; 2],
}

/// Starts a dedicated cluster for one test.
pub(crate) fn cluster() -> Cluster {
    Cluster::start(Options::default()).expect("cannot start the cluster")
}

/// Returns how many NodeClaims Karpenter has created in the cluster.
pub(crate) fn launches(ns: &Namespace) -> anyhow::Result<usize> {
    let writes = ns.cluster().writes_by(USER)?;
    Ok(writes
        .iter()
        .filter(|write| write.verb == "create" && write.resource == "nodeclaims")
        .count())
}

/// Merges `spec` into that of the namespace's NodePool.
pub(crate) async fn patch_pool(ns: &Namespace, spec: Value) -> anyhow::Result<()> {
    let patch = json!({"spec": spec}).to_string();
    ns.kubectl([
        "patch",
        "nodepool",
        ns.name(),
        "--type=merge",
        "--patch",
        &patch,
    ])
    .ok()
    .await
    .map(drop)
}

impl<'a> Scene<'a> {
    /// Has Karpenter create `nodes` nodes, and waits until they are full. Consolidation is disabled at first.
    pub(crate) async fn create(ns: &'a Namespace, nodes: usize) -> anyhow::Result<Self> {
        let pool = Pool::create(ns, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?;
        let half = (nodes * PODS_PER_NODE / 2) as i32;
        let deploy = async |name: &str| {
            let web = ns.web(name).replicas(half).grace(1).edit(|deployment| {
                let spec = deployment.spec.template.spec.get_or_insert_default();
                let requests = json!({ "requests": { "cpu": CPU } });
                spec.containers[0].resources = serde_json::from_value(requests).ok();
            });
            web.create().await
        };
        let scene = Self {
            ns,
            pool,
            workloads: [deploy("shop").await?, deploy("search").await?],
        };
        scene.filled(nodes).await?;
        Ok(scene)
    }

    /// Waits until there are `nodes` nodes, each full of ready pods. Returns their names.
    pub(crate) async fn filled(&self, nodes: usize) -> anyhow::Result<Vec<String>> {
        for workload in &self.workloads {
            workload.available(PATIENCE).await?;
        }
        let names = self.pool.wait_until_initialized(nodes, PATIENCE).await?;
        self.ns
            .eventually("every node is full of Ready pods", PATIENCE, async || {
                let pods = self.pods().await?;
                ensure!(
                    pods.len() == nodes * PODS_PER_NODE,
                    "there are {} pods",
                    pods.len()
                );
                for node in &names {
                    let serving = pods
                        .iter()
                        .filter(|pod| pod.node == *node && pod.ready)
                        .count();
                    ensure!(serving == PODS_PER_NODE, "{serving} pods serve on {node}");
                }
                Ok(())
            })
            .await?;
        Ok(names)
    }

    /// Scales both Deployments up by one node's worth of pods. Returns the new node's name once it is full.
    pub(crate) async fn one_more_node(&self) -> anyhow::Result<String> {
        let before: Vec<String> = self
            .pool
            .nodes()
            .await?
            .iter()
            .map(ResourceExt::name_any)
            .collect();
        for workload in &self.workloads {
            let replicas = workload.deployment().await?.spec.replicas.unwrap_or(1);
            workload.scale(replicas + PODS_PER_NODE as i32 / 2).await?;
        }
        let all_nodes = self.filled(before.len() + 1).await?;
        all_nodes
            .into_iter()
            .find(|node| !before.contains(node))
            .context("no node is new")
    }

    /// Scales each Deployment down by the given number of pods.
    pub(crate) async fn scale_down(&self, counts: [usize; 2]) -> anyhow::Result<()> {
        for (workload, count) in self.workloads.iter().zip(counts) {
            let replicas = workload.deployment().await?.spec.replicas.unwrap_or(1);
            workload.scale(replicas - count as i32).await?;
        }
        Ok(())
    }

    /// Removes the deletion cost from all pods, regardless of who set it.
    pub(crate) async fn clear(&self) -> anyhow::Result<()> {
        self.ns
            .kubectl(["annotate", "pods", "--all", &format!("{COST}-")])
            .ok()
            .await
            .map(drop)
    }

    /// Returns the pods that are not terminating.
    pub(crate) async fn pods(&self) -> anyhow::Result<Vec<PodInfo>> {
        let mut pods = self.ns.pods("").await?;
        pods.retain(|pod| !pod.terminating);
        Ok(pods)
    }

    pub(crate) async fn pods_on(&self, node: &str) -> anyhow::Result<Vec<PodInfo>> {
        let mut pods = self.pods().await?;
        pods.retain(|pod| pod.node == node);
        Ok(pods)
    }
}

/// Returns chart values that enable deletion costs only for the namespace's NodePool, with the given pause period.
pub(crate) fn costs_enabled(ns: &Namespace, pause_period: Duration) -> Value {
    json!({
        "writesPerSecond": 200,
        "deletionCost": {
            "enabled": true,
            "nodePools": [ns.name()],
            "settlePeriod": "1s",
            "standDownPeriod": format!("{}s", pause_period.as_secs()),
            "writesPerSecond": 100,
        },
    })
}

/// Returns chart values that disable deletion costs.
pub(crate) fn costs_disabled() -> Value {
    json!({ "deletionCost": { "enabled": false } })
}

/// Returns the sum of a metric across the controller pods. Only the leader updates it.
pub(crate) async fn counted(belay: &Belay, name: &str, labels: &str) -> anyhow::Result<u64> {
    let mut sum = 0.0;
    for pod in belay.controller_pods().await? {
        sum += metrics::sum(&belay.metrics(&pod).await?, name, labels)?;
    }
    Ok(sum as u64)
}
