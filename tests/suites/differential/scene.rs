//! Creates the nodes and objects of a case in one namespace.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::{IDLE_IMAGE, READY_AFTER};
use belay_e2e::world::{Namespace, Web, Workload, merge};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::core::v1::{Pod, ResourceQuota};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::case::{Budget, Case, Client, Hook, PRE_STOP, Placement, Rollout, Strategy};
use crate::support::SOON;

const ZONE: &str = "topology.kubernetes.io/zone";
const HOSTNAME: &str = "kubernetes.io/hostname";

/// A Deployment that is ready to be drained.
pub(super) struct Scene<'a> {
    pub(super) ns: &'a Namespace,
    pub(super) web: Workload,
    /// The name and zone of each node. The first one is drained.
    pub(super) nodes: Vec<(String, &'static str)>,
}

impl<'a> Scene<'a> {
    pub(super) async fn create(ns: &'a Namespace, case: &Case) -> anyhow::Result<Self> {
        // The nodes have exactly as much capacity as the pods need, so both namespaces start with the same placement.
        let mut nodes = vec![add_node(ns, "a", case.drained_pods).await?];
        for zone in case.other_zones() {
            nodes.push(add_node(ns, zone, 1).await?);
        }
        let web = deployment(ns, case).create().await?;
        web.available(SOON).await?;
        for zone in case.spare_zones {
            nodes.push(add_node(ns, zone, 20).await?);
        }
        let scene = Self { ns, web, nodes };
        scene.set_rollout_state(case).await?;
        scene.add_limits(case).await?;
        Ok(scene)
    }

    pub(super) fn drained_node(&self) -> &str {
        &self.nodes[0].0
    }

    async fn set_rollout_state(&self, case: &Case) -> anyhow::Result<()> {
        if matches!(case.rollout, Rollout::Failed | Rollout::InProgress) {
            // The rollout then removes the same pods in both namespaces, and those of the drained node last.
            for pod in self.web.pods().await? {
                let position = self.nodes.iter().position(|(name, _)| *name == pod.node).context("unknown node")?;
                let cost = json!({"controller.kubernetes.io/pod-deletion-cost": (100 - position).to_string()});
                let patch = Patch::Merge(json!({"metadata": {"annotations": cost}}));
                self.ns.api::<Pod>().patch(&pod.name, &PatchParams::default(), &patch).await?;
            }
        }
        match case.rollout {
            Rollout::Complete | Rollout::InProgress => Ok(()),
            Rollout::Paused => self.web.patch(json!({"spec": {"paused": true}})).await.map(drop),
            Rollout::Failed => {
                let never_ready = json!({"metadata": {"annotations": {READY_AFTER: "never"}}});
                self.web.patch(json!({"spec": {"progressDeadlineSeconds": 2, "template": never_ready}})).await?;
                self.ns
                    .eventually("the rollout has failed", SOON, async || {
                        let status = json!(self.web.deployment().await?.status).to_string();
                        ensure!(status.contains("ProgressDeadlineExceeded"), "{status}");
                        ensure!(self.web.pods().await?.iter().all(|pod| !pod.terminating), "a pod is terminating");
                        Ok(())
                    })
                    .await
            }
        }
    }

    async fn add_limits(&self, case: &Case) -> anyhow::Result<()> {
        if let Some(headroom) = case.quota_headroom {
            let spec = json!({"hard": {"pods": (self.web.pods().await?.len() + headroom).to_string()}});
            self.create_reconciled::<ResourceQuota>(spec, "used").await?;
        }
        if let Some(budget) = case.budget {
            let mut spec = match budget {
                Budget::MaxUnavailable(count) => json!({"maxUnavailable": count}),
                Budget::MinAvailable(count) => json!({"minAvailable": count}),
            };
            spec["selector"] = selector();
            self.create_reconciled::<PodDisruptionBudget>(spec, "observedGeneration").await?;
        }
        if let Some(headroom) = case.autoscaler_headroom {
            let spec = json!({"minReplicas": case.replicas, "maxReplicas": case.replicas + headroom,
                "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}});
            self.create_reconciled::<HorizontalPodAutoscaler>(spec, "conditions").await?;
        }
        Ok(())
    }

    /// Creates an object, and waits until its controller has set a field of its status.
    async fn create_reconciled<K>(&self, spec: Value, status_field: &str) -> anyhow::Result<()>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
        K: Clone + std::fmt::Debug + serde::Serialize + serde::de::DeserializeOwned,
    {
        let api = self.ns.api::<K>();
        let object = serde_json::from_value(json!({"metadata": {"name": "web"}, "spec": spec}))?;
        api.create(&kube::api::PostParams::default(), &object).await?;
        self.ns
            .eventually(&format!("the {} is reconciled", K::kind(&())), SOON, async || {
                ensure!(!json!(api.get("web").await?)["status"][status_field].is_null(), "no status.{status_field}");
                Ok(())
            })
            .await
    }
}

async fn add_node(ns: &Namespace, zone: &'static str, pods: usize) -> anyhow::Result<(String, &'static str)> {
    let capacity = json!({"cpu": "16", "memory": "64Gi", "pods": pods.to_string()});
    let node = json!({"metadata": {"labels": {ZONE: zone}}, "status": {"capacity": capacity}});
    Ok((ns.nodes_with(1, &node).await?.pop().context("no node")?, zone))
}

fn selector() -> Value {
    json!({"matchLabels": {"app": "web"}})
}

fn deployment<'a>(ns: &'a Namespace, case: &Case) -> Web<'a> {
    let sleep =
        if case.client == Client::KubectlWithGracePeriod { Duration::from_mins(10).as_secs() } else { PRE_STOP };
    // A rollout would wait for the sleep, with or without Belay.
    let sleep = if matches!(case.rollout, Rollout::Failed | Rollout::InProgress) { PRE_STOP } else { sleep } as i64;
    let mut web = ns.web("web").replicas(case.replicas as i32).ready_after(case.start).grace(sleep.max(30));
    web = match case.strategy {
        Strategy::Default => web,
        Strategy::Rolling(max_surge, max_unavailable) => web.rolling(max_surge, max_unavailable),
        Strategy::Recreate => web.recreate(),
    };
    if case.hook == Hook::Sleep {
        web = web.pre_stop(sleep);
    }
    if case.self_healing.is_some_and(|healer| healer.is_visible) {
        web = web.annotation("argocd.argoproj.io/tracking-id", "shop:apps/Deployment:shop/web");
    }
    let (placement, has_sidecar) = (placement(case.placement), case.hook == Hook::SleepInSidecar);
    web.edit(move |deployment| {
        let mut spec = json!(deployment.spec.template.spec);
        merge(&mut spec, &placement);
        let hook = json!({"preStop": {"sleep": {"seconds": sleep}}});
        let sidecar = has_sidecar.then(|| json!({"name": "sidecar", "image": IDLE_IMAGE, "lifecycle": hook}));
        spec["containers"].as_array_mut().expect("a list of containers").extend(sidecar);
        deployment.spec.template.spec = serde_json::from_value(spec).expect("a valid pod spec");
    })
}

/// Returns the fields of the pod spec that constrain the placement.
fn placement(placement: Placement) -> Value {
    let spread = |key: &str, otherwise: &str| json!([{"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": otherwise, "labelSelector": selector()}]);
    let anti_affinity = |key: &str| {
        let terms = json!([{"topologyKey": key, "labelSelector": selector()}]);
        json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}})
    };
    match placement {
        Placement::Anywhere => json!({}),
        Placement::ZoneSpread => {
            let in_b = json!({"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["b"]}]});
            let preferred = json!([{"weight": 100, "preference": in_b}]);
            json!({"topologySpreadConstraints": spread(ZONE, "DoNotSchedule"),
                "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}})
        }
        Placement::PreferredZoneSpread => json!({"topologySpreadConstraints": spread(ZONE, "ScheduleAnyway")}),
        Placement::HostSpread => json!({"topologySpreadConstraints": spread(HOSTNAME, "DoNotSchedule")}),
        Placement::HostAntiAffinity => anti_affinity(HOSTNAME),
        Placement::ZoneAntiAffinity => anti_affinity(ZONE),
    }
}
