//! A test fixture for a workload under load, with checks of its availability and pod placement.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use belay_e2e::availability::Availability;
use belay_e2e::evictions;
use belay_e2e::load::Load;
use belay_e2e::world::{Namespace, PodInfo, Web, Workload};
use serde_json::{Value, json};

use crate::handover::surge::{self, PATIENCE};
use crate::support::{SOON, hold_in_phase, policy, protected};

/// Seconds that a terminating pod keeps serving, so that endpoints can catch up on a loaded machine.
const PRE_STOP: i64 = 4;

/// Returns a builder for web servers that keep serving after termination starts, until endpoints are updated.
pub(crate) fn web(ns: &Namespace, replicas: i32) -> Web<'_> {
    ns.web("web")
        .replicas(replicas)
        .pre_stop(PRE_STOP)
        .slow_startup()
}

/// Spreads the pods evenly across nodes.
pub(crate) fn spread(web: Web<'_>) -> Web<'_> {
    let labels = json!({ "matchLabels": { "app": "web" } });
    let constraint = json!([{
        "maxSkew": 1,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": labels,
        // Exclude other tests' nodes and drained nodes from the skew calculation.
        "nodeAffinityPolicy": "Honor",
        "nodeTaintsPolicy": "Honor",
    }]);
    web.edit(move |deployment| {
        if let Some(spec) = deployment.spec.template.spec.as_mut() {
            spec.topology_spread_constraints = serde_json::from_value(constraint).ok();
        }
    })
}

/// A workload under load with a policy.
pub(crate) struct Scene<'a> {
    pub(crate) ns: &'a Namespace,
    pub(crate) web: Workload,
    /// The original pods.
    pub(crate) pods: Vec<PodInfo>,
    pub(crate) load: Load,
    pub(crate) availability: Availability,
}

impl<'a> Scene<'a> {
    /// Creates the Deployment and a policy with `policy_spec`, and starts measuring availability.
    pub(crate) async fn create(web: Web<'a>, policy_spec: &str) -> anyhow::Result<Self> {
        let ns = web.namespace();
        let web = web.create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", policy_spec)).await?;
        protected(ns, "web").await?;
        Self::from_workload(ns, web).await
    }

    /// Starts measuring the availability of an existing, protected Deployment.
    pub(crate) async fn from_workload(ns: &'a Namespace, web: Workload) -> anyhow::Result<Self> {
        let pods = web.pods().await?;
        ensure!(
            pods.iter().all(|pod| pod.ready && !pod.terminating),
            "{pods:?}"
        );
        let availability = Availability::watch(ns, "web").await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;
        Ok(Self {
            ns,
            web,
            pods,
            load,
            availability,
        })
    }

    /// Returns the original pods on the given nodes.
    pub(crate) fn original_pods_on(&self, nodes: &[&str]) -> Vec<&PodInfo> {
        self.pods
            .iter()
            .filter(|pod| nodes.contains(&&*pod.node))
            .collect()
    }

    /// Waits for a surge and returns its record.
    pub(crate) async fn surged(&self) -> anyhow::Result<Value> {
        surge::begun(self.ns, "deployment", "web").await
    }

    /// Waits until the surge has ended and the original number of replicas is available. Returns the pods.
    pub(crate) async fn at_rest(&self) -> anyhow::Result<Vec<PodInfo>> {
        let wanted = self.pods.len();
        self.ns
            .eventually(
                "the surge has ended and all replicas are available",
                PATIENCE,
                async || {
                    surge::ensure_none(self.ns, "deployment", "web").await?;
                    let deployment = self.web.complete().await?;
                    let replicas = deployment.spec.replicas.unwrap_or(1);
                    let pods = self.web.pods().await?;
                    ensure!(
                        replicas as usize == wanted && pods.len() == wanted,
                        "{replicas} replicas, {} pods",
                        pods.len()
                    );
                    Ok(pods)
                },
            )
            .await
    }

    /// Drains a node with the given `--timeout` flag, waits until its pods have moved, and returns the current pods.
    pub(crate) async fn drained(&self, node: &str, timeout: &str) -> anyhow::Result<Vec<PodInfo>> {
        let exit = self
            .ns
            .drain(node, &[timeout])
            .await?
            .exit(PATIENCE)
            .await?;
        ensure!(exit.success(), "{exit}");
        let final_pods = self.at_rest().await?;
        self.ensure_moved(&final_pods, &[node])?;
        Ok(final_pods)
    }

    /// Checks that no pods remain on the drained nodes, and that all original pods on other nodes still exist.
    pub(crate) fn ensure_moved(
        &self,
        current_pods: &[PodInfo],
        drained: &[&str],
    ) -> anyhow::Result<()> {
        let uids = |pods: &[PodInfo]| {
            pods.iter()
                .map(|pod| pod.uid.clone())
                .collect::<BTreeSet<_>>()
        };
        let (before, after) = (uids(&self.pods), uids(current_pods));
        let expected_survivors: BTreeSet<String> = self
            .pods
            .iter()
            .filter(|pod| !drained.contains(&&*pod.node))
            .map(|pod| pod.uid.clone())
            .collect();
        let survivors: BTreeSet<String> = before.intersection(&after).cloned().collect();
        ensure!(
            survivors == expected_survivors,
            "the wrong pods were replaced; before: {:?}, after: {current_pods:?}",
            self.pods
        );
        let on_drained_node = current_pods
            .iter()
            .find(|pod| drained.contains(&&*pod.node));
        ensure!(
            on_drained_node.is_none(),
            "{on_drained_node:?} is on a drained node"
        );
        Ok(())
    }

    /// Checks that no request failed and that the number of available pods never dropped below the original number.
    pub(crate) async fn ensure_served(self) -> anyhow::Result<()> {
        self.availability.ensure_never_fewer_than(self.pods.len())?;
        let load_results = self.load.stop().await;
        ensure!(
            load_results.failed() == 0 && load_results.ok > 0,
            "{load_results}: {:?}",
            load_results.failures
        );
        Ok(())
    }
}

/// Returns the node that all of the pods run on.
pub(crate) fn only_node(pods: &[PodInfo]) -> anyhow::Result<String> {
    let nodes: BTreeSet<&str> = pods.iter().map(|pod| pod.node.as_str()).collect();
    let node = nodes.first().context("no pods")?;
    ensure!(
        nodes.len() == 1,
        "expected pods on one node, found {nodes:?}"
    );
    Ok((*node).to_owned())
}

/// Waits until a client has retried a denied eviction, and was denied again.
pub(crate) async fn wait_for_denied_retry(ns: &Namespace) -> anyhow::Result<()> {
    ns.eventually("an eviction is denied twice", PATIENCE, async || {
        let attempts = evictions::attempts(ns)?;
        ensure!(
            attempts.iter().any(|attempt| attempt.denials() >= 2),
            "{attempts:?}"
        );
        Ok(())
    })
    .await
}

/// Waits until the pod's hold completes with outcome `HandedOver`, and returns the hold.
pub(crate) async fn handed_over(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<Value> {
    let hold = hold_in_phase(ns, victim, "Completed").await?;
    ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
    Ok(hold)
}
