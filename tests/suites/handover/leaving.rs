//! Uninstalling Belay during a surge restores the values that it raised.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::keda::Keda;
use belay_e2e::world::{Cluster, Expected, Namespace, Options, PodInfo, Workload, test_on};
use kube::ResourceExt as _;

use crate::handover::scene::web;
use crate::handover::stage::values;
use crate::handover::surge::{self, PATIENCE};
use crate::support::{SOON, policy, protected};

/// The annotation in which Belay records what it wrote to a pod.
const MANAGED: &str = "belay.dev/managed";

/// The annotation that orders pods in a ReplicaSet scale-down.
const COST: &str = "controller.kubernetes.io/pod-deletion-cost";

#[test]
fn uninstall_during_surge_restores_replica_counts() {
    let cluster = Cluster::start(Options::default()).unwrap();
    test_on(&cluster, "leaving", async |ns: &Namespace| {
        let keda_ns = cluster.namespace("leaving-keda").await?;
        let keda = Keda::start(&keda_ns).await?;
        let belay = cluster.install_belay(values()).await?;
        // The surge pods cannot be scheduled, so both surges last until the uninstall ends them.
        let (plain, keda_scaled) = (
            create_protected_workload(ns).await?,
            create_protected_workload(&keda_ns).await?,
        );
        keda.scaled_object("web", 2, 8).await?;
        let victims = [
            start_held_eviction(ns, &plain).await?,
            start_held_eviction(&keda_ns, &keda_scaled).await?,
        ];
        let record = surge::begun(ns, "deployment", "web").await?;
        ensure!(record["original"] == 2, "{record}");
        let record = surge::begun(&keda_ns, "scaledobjects", "web").await?;
        ensure!(record["original"] == 2, "{record}");
        for (ns, victim) in [(ns, &victims[0]), (&keda_ns, &victims[1])] {
            ns.eventually("the held pod is annotated", SOON, async || {
                let pod = ns.pod_info(&victim.name).await?.pod;
                ensure!(
                    pod.annotations().contains_key(COST) && pod.annotations().contains_key(MANAGED)
                );
                Ok(())
            })
            .await?;
        }

        belay.uninstall().await?;
        ns.eventually(
            "replica counts and pod annotations are restored",
            PATIENCE,
            async || {
                surge::ensure_none(ns, "deployment", "web").await?;
                surge::ensure_none(&keda_ns, "scaledobjects", "web").await?;
                let object = keda_ns.get("scaledobjects", "web").await?;
                ensure!(object["spec"]["minReplicaCount"] == 2, "{}", object["spec"]);
                let replicas = plain.deployment().await?.spec.replicas;
                ensure!(replicas == Some(2), "{replicas:?} replicas");
                for (ns, victim) in [(ns, &victims[0]), (&keda_ns, &victims[1])] {
                    let pod = ns.pod_info(&victim.name).await?.pod;
                    let leftover = pod
                        .annotations()
                        .keys()
                        .find(|key| [COST, MANAGED].contains(&key.as_str()));
                    ensure!(
                        leftover.is_none(),
                        "the annotation {leftover:?} remains on {}",
                        victim.name
                    );
                }
                Ok(())
            },
        )
        .await
    });
}

/// Creates a protected workload with two pods on the namespace's only node.
async fn create_protected_workload(ns: &Namespace) -> anyhow::Result<Workload> {
    ns.nodes(1).await?;
    let web = web(ns, 2)
        .ready_after(Duration::from_secs(1))
        .create()
        .await?;
    web.available(SOON).await?;
    ns.apply(&policy("web", "handover: Scale")).await?;
    protected(ns, "web").await?;
    Ok(web)
}

/// Cordons a pod's node and requests its eviction, which must be held.
async fn start_held_eviction(ns: &Namespace, web: &Workload) -> anyhow::Result<PodInfo> {
    let victim = web.pods().await?.swap_remove(0);
    ns.cordon(&victim.node).await?;
    ns.evict(&victim.name, Expected::Held).await?;
    Ok(victim)
}
