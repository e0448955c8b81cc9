//! The shared Belay installation and helpers for these tests.

use anyhow::ensure;
use belay_e2e::world::{Cluster, Expected, Namespace, PodInfo, Workload, test_on};
use serde_json::json;

use crate::support::{SOON, awaiting_capacity, protected_web};

/// Runs a test in its own namespace with the shared Belay installation.
pub(crate) fn detach(name: &str, body: impl AsyncFnOnce(&Namespace) -> anyhow::Result<()>) {
    test_on(&Cluster::shared("detach"), name, async |ns: &Namespace| {
        ns.cluster()
            .belay_with(json!({ "admissionPolicy": { "enabled": true } }))
            .await?;
        body(ns).await
    });
}

/// Returns the kind of the pod's controller.
fn controller_kind(pod: &PodInfo) -> Option<&str> {
    let owners = pod.pod.metadata.owner_references.as_ref()?;
    owners
        .iter()
        .find(|owner| owner.controller == Some(true))
        .map(|owner| owner.kind.as_str())
}

/// Requests the pod's eviction once, and waits until it is detached and its replacement exists.
pub(crate) async fn evict_once(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.cordon(&victim.node).await?;
    ns.evict(&victim.name, Expected::Held).await?;
    detached(ns, victim).await
}

/// Waits until the pod is detached, and its replacement exists.
pub(crate) async fn detached(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.eventually(
        "the pod is detached and has a replacement",
        SOON,
        async || {
            let pod = ns.pod_info(&victim.name).await?;
            ensure!(
                controller_kind(&pod) == Some("Deployment") && ns.pods("app=web").await?.len() == 2,
                "{pod:?}"
            );
            Ok(())
        },
    )
    .await
}

/// Creates a pod on the only node, and has it detached. Its replacement is unschedulable until the test adds a node.
pub(crate) async fn detached_without_capacity(
    ns: &Namespace,
) -> anyhow::Result<(Workload, PodInfo)> {
    ns.nodes(1).await?;
    let (web, victim) = protected_web(ns.web("web"), &awaiting_capacity("Detach")).await?;
    evict_once(ns, &victim).await?;
    Ok((web, victim))
}

/// Waits until the pod is the Deployment's only one again, with its original owner, labels and annotations.
pub(crate) async fn returned(
    ns: &Namespace,
    web: &Workload,
    original: &PodInfo,
) -> anyhow::Result<()> {
    ns.eventually("the pod is returned to its ReplicaSet", SOON, async || {
        let (now, before) = (web.only_pod().await?.pod.metadata, &original.pod.metadata);
        let is_restored = (
            &now.uid,
            &now.owner_references,
            &now.labels,
            &now.annotations,
        ) == (
            &before.uid,
            &before.owner_references,
            &before.labels,
            &before.annotations,
        );
        ensure!(is_restored, "{now:?}");
        Ok(())
    })
    .await
}

/// Waits until the pod no longer exists.
pub(crate) async fn gone(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<()> {
    ns.eventually("the pod is gone", SOON, async || {
        ensure!(
            ns.pods("app=web")
                .await?
                .iter()
                .all(|other| other.uid != pod.uid),
            "{} still exists",
            pod.name
        );
        Ok(())
    })
    .await
}
