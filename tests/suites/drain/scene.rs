//! The shared cluster, the workloads that the tests drain, and checks of their state.

use std::fmt::Debug;
use std::time::Duration;

use anyhow::{bail, ensure};
use belay_e2e::availability::Availability;
use belay_e2e::clock;
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Cluster, Namespace, PodInfo, Web, Workload, merge, test_without_clean_up};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod, PodSpec};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::{Api, Resource, ResourceExt as _};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

use super::operator::Operator;
use crate::support::SOON;

/// How long a test checks that a waiting run does not continue.
pub(super) const QUIET: Duration = Duration::from_secs(3);

/// The argument that accepts unavoidable downtime.
pub(super) const ACCEPT_DOWNTIME: &str = "--fail-on=blocked";

/// The label that takes a node out of external load balancers.
pub(super) const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// Runs a test in a new namespace of the shared cluster.
pub(super) fn test(name: &str, body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>) {
    test_without_clean_up(&Cluster::shared("drain"), name, async |ns: &Namespace| {
        body(ns).await?;
        clear(ns).await
    });
}

/// Deletes the objects that every later run would otherwise read.
pub(super) async fn clear(ns: &Namespace) -> anyhow::Result<()> {
    let kinds = [
        "services",
        "poddisruptionbudgets",
        "deployments",
        "replicasets",
        "statefulsets",
        "daemonsets",
        "jobs",
    ];
    ns.clear(&kinds).await
}

/// A node with the only pod of the Deployment `web`, whose budget has `minAvailable: 1`.
pub(super) struct Scene {
    pub(super) node: String,
    pub(super) web: Workload,
    pub(super) pod: PodInfo,
    pub(super) availability: Availability,
    pub(super) operator: Operator,
}

impl Scene {
    /// Creates the scene, and a second node for the replacement.
    pub(super) async fn create(ns: &Namespace) -> anyhow::Result<Self> {
        let scene = Self::on_only_node(web(ns, "web")).await?;
        ns.nodes(1).await?;
        Ok(scene)
    }

    /// Creates the scene without a second node, so that further pods start on the same node.
    pub(super) async fn on_only_node(web: Web<'_>) -> anyhow::Result<Self> {
        let ns = web.namespace();
        let node = add_node(ns).await?;
        let (web, pod) = start(web).await?;
        add_budget(ns, "web").await?;
        let availability = Availability::watch(ns, "web").await?;
        Ok(Self {
            node,
            web,
            pod,
            availability,
            operator: Operator::create(ns).await?,
        })
    }

    /// Checks that `web` has moved to another node without downtime, and that no mark remains.
    pub(super) async fn ensure_moved(&self, ns: &Namespace) -> anyhow::Result<()> {
        let pod = self.settled_pod(ns).await?;
        ensure!(pod.node != self.node, "{} is on the drained node", pod.name);
        Ok(())
    }

    /// Checks that the original pod is the only one, with its original metadata, and that no mark remains.
    pub(super) async fn ensure_returned(&self, ns: &Namespace) -> anyhow::Result<()> {
        self.settled_pod(ns).await?;
        ensure_unchanged(ns, &self.pod).await
    }

    /// Waits until `web` has one pod, which a ReplicaSet owns. Checks that there was no downtime, and no mark remains.
    pub(super) async fn settled_pod(&self, ns: &Namespace) -> anyhow::Result<PodInfo> {
        let only_pod = async || match self.web.pods().await?.as_slice() {
            [pod] if pod.ready && !pod.terminating && owner_kinds(pod) == ["ReplicaSet"] => {
                Ok(pod.clone())
            }
            pods => bail!(
                "{:?}",
                pods.iter()
                    .map(|pod| (&pod.name, pod.ready, owner_kinds(pod)))
                    .collect::<Vec<_>>()
            ),
        };
        let pod = ns
            .eventually("web has one pod in its ReplicaSet", SOON, only_pod)
            .await?;
        let original = &self.pod.pod;
        let is_unmarked = pod.pod.labels() == original.labels()
            && pod.pod.annotations() == original.annotations();
        ensure!(is_unmarked, "{:?}", pod.pod.metadata);
        ensure_node_unmarked(ns, &self.node).await?;
        self.availability.ensure_never_fewer_than(1)?;
        Ok(pod)
    }
}

/// Returns a web server whose handover does not stall while a test blocks its readiness.
pub(super) fn web<'a>(ns: &'a Namespace, name: &str) -> Web<'a> {
    ns.web(name).slow_startup()
}

/// Creates a Deployment, and returns it with its only pod once that is available.
pub(super) async fn start(web: Web<'_>) -> anyhow::Result<(Workload, PodInfo)> {
    let web = web.create().await?;
    web.available(SOON).await?;
    let pod = web.only_pod().await?;
    Ok((web, pod))
}

/// Like [`start`], but the pod starts on `node`. Its replacement can run on any node.
pub(super) async fn start_on(web: Web<'_>, node: &str) -> anyhow::Result<(Workload, PodInfo)> {
    let ns = web.namespace();
    let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]});
    let preferred = json!({"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": term}]});
    let affinity = serde_json::from_value(json!({"nodeAffinity": preferred}))?;
    let web = web
        .edit(|it| it.spec.template.spec.get_or_insert_default().affinity = affinity)
        .create()
        .await?;
    let placed_pod = async || {
        let pod = web.only_pod().await?;
        // kube-scheduler's cache can lack a new node.
        if pod.node != node {
            force_delete(ns, &pod).await?;
            bail!("the pod started on {}", pod.node);
        }
        Ok(pod)
    };
    let pod = ns
        .eventually("the pod runs on its preferred node", SOON, placed_pod)
        .await?;
    web.available(SOON).await?;
    Ok((web, pod))
}

/// Creates the StatefulSet `db` with `overrides` merged into its pod spec, and returns its only pod once it is available.
pub(super) async fn start_database(ns: &Namespace, overrides: Value) -> anyhow::Result<PodInfo> {
    let spec = json!({"selector": {"matchLabels": {"app": "db"}}, "template": template(ns, "db", &overrides)?});
    create::<StatefulSet>(ns.api(), "db", json!({"spec": spec})).await?;
    ns.eventually("the database is available", SOON, async || {
        let status = ns
            .api::<StatefulSet>()
            .get("db")
            .await?
            .status
            .unwrap_or_default();
        ensure!(status.available_replicas == Some(1), "{status:?}");
        ns.pod_info("db-0").await
    })
    .await
}

/// Returns the template of idle pods with the label `app`, with `overrides` merged into its spec.
pub(super) fn template(ns: &Namespace, app: &str, overrides: &Value) -> anyhow::Result<Value> {
    let mut spec = json!({"containers": [{"name": app, "image": IDLE_IMAGE}]});
    merge(&mut spec, overrides);
    let mut spec: PodSpec = serde_json::from_value(spec)?;
    ns.pin(&mut spec);
    Ok(json!({"metadata": {"labels": {"app": app}}, "spec": spec}))
}

/// Starts the StatefulSet `db` with one member on each of `count` new nodes. Returns those nodes by ordinal.
pub(super) async fn start_spread_members(
    ns: &Namespace,
    count: usize,
) -> anyhow::Result<Vec<String>> {
    ns.nodes(count).await?;
    let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "db"}}});
    let affinity =
        json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
    start_database(ns, json!({"affinity": affinity})).await?;
    scale_database(ns, count).await?;
    let mut nodes = Vec::new();
    for ordinal in 0..count {
        nodes.push(ns.ready(&format!("db-{ordinal}"), SOON).await?.node);
    }
    Ok(nodes)
}

pub(super) async fn scale_database(ns: &Namespace, replicas: usize) -> anyhow::Result<()> {
    patch::<StatefulSet>(ns.api(), "db", json!({"spec": {"replicas": replicas}})).await
}

pub(super) async fn patch<K>(api: Api<K>, name: &str, changes: Value) -> anyhow::Result<()>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    api.patch(name, &PatchParams::default(), &Patch::Merge(changes))
        .await?;
    Ok(())
}

/// Renews the Leases of the nodes continuously, so that a run does not wait 10 seconds for each.
pub(crate) fn renew_leases(ns: &Namespace, nodes: &[String]) -> AbortOnDropHandle<()> {
    let leases = Api::<Lease>::namespaced(ns.client(), "kube-node-lease");
    let nodes = nodes.to_vec();
    AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            for node in &nodes {
                // A failed renewal only delays the run.
                let _ = patch(
                    leases.clone(),
                    node,
                    json!({"spec": {"renewTime": clock::micro_time()}}),
                )
                .await;
            }
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
    }))
}

/// Creates a budget with `minAvailable: 1`, and waits until its status counts the app's only pod.
pub(super) async fn add_budget(ns: &Namespace, app: &str) -> anyhow::Result<()> {
    add_budget_with(
        ns,
        app,
        json!({"spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": app}}}}),
    )
    .await
}

/// Creates a budget, and waits until its status counts one healthy pod.
pub(super) async fn add_budget_with(
    ns: &Namespace,
    name: &str,
    budget: Value,
) -> anyhow::Result<()> {
    create::<PodDisruptionBudget>(ns.api(), name, budget).await?;
    ns.eventually("the budget has a status", SOON, async || {
        let status = json!(ns.api::<PodDisruptionBudget>().get(name).await?.status);
        ensure!(status["currentHealthy"] == 1, "{status}");
        Ok(())
    })
    .await
}

pub(super) async fn add_node(ns: &Namespace) -> anyhow::Result<String> {
    Ok(ns.nodes(1).await?.remove(0))
}

/// Creates an object without kubectl, which would use more CPU time than the drain.
pub(super) async fn create<K>(api: Api<K>, name: &str, mut object: Value) -> anyhow::Result<()>
where
    K: Resource + Clone + Debug + Serialize + DeserializeOwned,
{
    object["metadata"]["name"] = name.into();
    api.create(&PostParams::default(), &serde_json::from_value(object)?)
        .await?;
    Ok(())
}

/// Deletes a pod without a grace period, which also ends its preStop sleep.
pub(super) async fn force_delete(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<()> {
    ns.api::<Pod>()
        .delete(&pod.name, &DeleteParams::default().grace_period(0))
        .await?;
    Ok(())
}

pub(super) async fn is_cordoned(ns: &Namespace, node: &str) -> anyhow::Result<bool> {
    let node = Api::<Node>::all(ns.client()).get(node).await?;
    Ok(node
        .spec
        .is_some_and(|spec| spec.unschedulable == Some(true)))
}

pub(super) async fn ensure_node_unmarked(ns: &Namespace, node: &str) -> anyhow::Result<()> {
    let node = Api::<Node>::all(ns.client())
        .get_opt(node)
        .await?
        .unwrap_or_default();
    ensure!(
        !node
            .annotations()
            .keys()
            .any(|key| key.starts_with("belay.dev/")),
        "{:?}",
        node.annotations()
    );
    ensure!(!node.labels().contains_key(EXCLUDED), "{:?}", node.labels());
    Ok(())
}

/// Fails if the pod was evicted, or has other owners, labels or annotations than before.
pub(super) async fn ensure_unchanged(ns: &Namespace, before: &PodInfo) -> anyhow::Result<()> {
    let state = |it: &PodInfo| {
        json!([
            it.uid,
            it.terminating,
            it.pod.owner_references(),
            it.pod.labels(),
            it.pod.annotations()
        ])
    };
    let (expected, found) = (state(before), state(&ns.pod_info(&before.name).await?));
    ensure!(
        found == expected,
        "{} changed from {expected} to {found}",
        before.name
    );
    Ok(())
}

/// Fails unless `belay drain` has detached the pod, and has not evicted it.
pub(super) async fn ensure_detached(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<()> {
    let pod = ns.pod_info(&pod.name).await?;
    let is_held = pod
        .pod
        .labels()
        .get("belay.dev/held")
        .is_some_and(|holder| holder == "drain");
    ensure!(
        is_held && !pod.terminating && owner_kinds(&pod) == ["Deployment"],
        "{:?}",
        pod.pod.metadata
    );
    Ok(())
}

fn owner_kinds(pod: &PodInfo) -> Vec<&str> {
    pod.pod
        .owner_references()
        .iter()
        .map(|owner| owner.kind.as_str())
        .collect()
}
