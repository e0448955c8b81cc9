//! Compares `belay forecast --evictor karpenter` with the drift of generated NodePools.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::karpenter::{ANNOTATION_DO_NOT_DISRUPT, Consolidation, Karpenter, Pool};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Namespace, merge, test_on};
use belay_testing::chance::SeededRng;
use futures::{StreamExt as _, TryStreamExt as _};
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::forecast::output::forecast_of;
use crate::karpenter::scene::{NEVER, PATIENCE, cluster};
use crate::support::number_from_env;

/// Environment variable for the number of NodePools.
const POOLS: &str = "BELAY_FORECAST_POOLS";

const DEFAULT_POOLS: u64 = 6;

/// Karpenter starts the replacement of one node at a time, whichever pool it is in.
const REPLACED_WITHIN: Duration = Duration::from_mins(10);

/// One NodePool, with one pod of a Deployment on each node.
#[derive(Debug)]
struct Case {
    nodes: usize,
    pod_annotation: Option<&'static str>,
    is_node_annotated: bool,
    /// `maxUnavailable` of each PodDisruptionBudget.
    pod_budgets: &'static [u32],
    /// The reason that has a budget of 0 nodes.
    frozen_reason: Option<&'static str>,
    termination_grace_period: Option<&'static str>,
}

impl Case {
    fn from_seed(seed: u64) -> Self {
        let mut rng = SeededRng::from_seed(seed);
        Self {
            nodes: rng.choose(&[1, 1, 2]),
            pod_annotation: rng.choose(&[None, None, None, Some("true"), Some("40s")]),
            is_node_annotated: rng.below(10) == 0,
            pod_budgets: rng.choose(&[&[][..], &[], &[1], &[1], &[0], &[1, 1]]),
            frozen_reason: rng.choose(&[
                None,
                None,
                None,
                None,
                Some("Underutilized"),
                Some("Drifted"),
            ]),
            termination_grace_period: rng.choose(&[None, None, Some("15s")]),
        }
    }

    /// Creates the pool and its pods. Returns the names of its nodes.
    async fn create(&self, ns: &Namespace) -> anyhow::Result<Vec<String>> {
        let pool = Pool::create(ns, Consolidation::WhenEmpty, NEVER).await?;
        let frozen = self
            .frozen_reason
            .map(|reason| json!({"nodes": "0", "reasons": [reason]}));
        let budgets: Vec<Value> = frozen
            .into_iter()
            .chain([json!({"nodes": "50%"})])
            .collect();
        let template = json!({"spec": {"terminationGracePeriod": self.termination_grace_period}});
        patch_pool(
            ns,
            &json!({"disruption": {"budgets": budgets}, "template": template}),
        )
        .await?;

        let selector = json!({"matchLabels": {"app": "web"}});
        let mut pinned = k8s_openapi::api::core::v1::PodSpec::default();
        ns.pin(&mut pinned);
        let mut spec = serde_json::to_value(pinned)?;
        let container =
            json!({"name": "main", "image": IDLE_IMAGE, "resources": {"requests": {"cpu": "3"}}});
        merge(
            &mut spec,
            &json!({"terminationGracePeriodSeconds": 1, "containers": [container]}),
        );
        let annotations = self
            .pod_annotation
            .map(|value| json!({ANNOTATION_DO_NOT_DISRUPT: value}));
        let template = json!({"metadata": {"labels": {"app": "web"}, "annotations": annotations}, "spec": spec});
        let mut objects = vec![
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
            "spec": {"replicas": self.nodes, "selector": selector, "template": template}}),
        ];
        objects.extend(self.pod_budgets.iter().enumerate().map(|(index, count)| {
            json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": format!("web-{index}")},
                "spec": {"selector": selector, "maxUnavailable": count}})
        }));
        ns.apply(&json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string())
            .await?;
        let nodes = pool.wait_until_initialized(self.nodes, PATIENCE).await?;
        ns.kubectl(["rollout", "status", "deployment/web"])
            .ok()
            .await?;
        if self.is_node_annotated {
            ns.kubectl([
                "annotate",
                "node",
                &nodes[0],
                &format!("{ANNOTATION_DO_NOT_DISRUPT}=true"),
            ])
            .ok()
            .await?;
        }
        Ok(nodes)
    }
}

async fn patch_pool(ns: &Namespace, spec: &Value) -> anyhow::Result<()> {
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

async fn has_any_node(ns: &Namespace, names: &[String]) -> anyhow::Result<bool> {
    let nodes = kube::Api::<k8s_openapi::api::core::v1::Node>::all(ns.client());
    let selector =
        kube::api::ListParams::default().labels(&format!("karpenter.sh/nodepool={}", ns.name()));
    Ok(nodes
        .list_metadata(&selector)
        .await?
        .iter()
        .any(|node| names.contains(&node.name_any())))
}

#[test]
fn forecast_matches_the_drift_of_generated_pools() {
    let cluster = cluster();
    test_on(&cluster, "drift", async |_: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let prepare = async |seed: u64| {
            let (case, ns) = (
                Case::from_seed(seed),
                cluster.namespace(&format!("pool{seed}")).await?,
            );
            let nodes = case.create(&ns).await?;
            let forecast = forecast_of(
                &ns,
                &[
                    format!("--node-pool={}", ns.name()),
                    "--evictor=karpenter".to_owned(),
                ],
            )
            .await?;
            anyhow::Ok((case, ns, nodes, forecast.result == "Completes"))
        };
        let seeds = futures::stream::iter(1..=number_from_env(POOLS)?.unwrap_or(DEFAULT_POOLS));
        let pools: Vec<_> = seeds
            .map(|seed| Box::pin(prepare(seed)))
            .buffered(12)
            .try_collect()
            .await?;
        for (_, ns, ..) in &pools {
            patch_pool(
                ns,
                &json!({"template": {"metadata": {"labels": {"revision": "2"}}}}),
            )
            .await?;
        }
        let (completing, blocked): (Vec<_>, Vec<_>) =
            pools.iter().partition(|(.., completes)| *completes);
        for (case, ns, nodes, _) in &completing {
            ns.eventually(
                &format!("Karpenter to replace the nodes of {case:?}"),
                REPLACED_WITHIN,
                async || {
                    ensure!(!has_any_node(ns, nodes).await?, "an old node remains");
                    Ok(())
                },
            )
            .await?;
        }
        for (case, ns, nodes, _) in &blocked {
            ensure!(
                has_any_node(ns, nodes).await?,
                "the forecast is Blocked, but Karpenter replaced {case:?}"
            );
        }
        eprintln!(
            "{} pools were replaced, and {} are blocked",
            completing.len(),
            blocked.len()
        );
        ensure!(
            !completing.is_empty() && !blocked.is_empty(),
            "the generated pools do not cover both results"
        );
        Ok(())
    });
}
