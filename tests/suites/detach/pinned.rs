//! Drains of a node that has a protected pod and a pod that must leave after it.

use anyhow::ensure;
use belay_e2e::world::{Expected, Namespace};
use serde_json::json;

use crate::detach::stage::detach;
use crate::support::{SOON, daemon_pod, evict_until_allowed, holds, protected_web};

#[test]
fn pod_with_a_local_volume_is_evicted_after_the_handover() {
    detach("pinned", async |ns: &Namespace| {
        let (name, node) = (ns.name(), ns.nodes(1).await?.remove(0));
        let (modes, size) = (json!(["ReadWriteOnce"]), json!({"storage": "1Gi"}));
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]});
        let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name},
            "spec": {"accessModes": modes, "capacity": size, "local": {"path": "/data"},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}});
        let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
            "spec": {"accessModes": modes, "volumeName": name, "resources": {"requests": size}}});
        ns.apply(
            &json!({"apiVersion": "v1", "kind": "List", "items": [volume, claim]}).to_string(),
        )
        .await?;
        // A protected Recreate Deployment also shows that its restart waits.
        let database = ns.web("db").recreate().edit(|deployment| {
            let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
            deployment
                .spec
                .template
                .spec
                .get_or_insert_default()
                .volumes = serde_json::from_value(volumes).ok();
        });
        let (_, pinned) = protected_web(database, "handover: Restart").await?;
        let (web, victim) = protected_web(ns.web("web"), "handover: Detach").await?;
        ns.nodes(1).await?;

        let gate = web.block_readiness();
        let drain = ns.drain(&node, &["--timeout=120s"]).await?;
        web.unready_pod(SOON).await?;
        let awaited = format!("waiting for the handover of pod {name}/{}", victim.name);
        ns.evict(&pinned.name, Expected::HeldWith(&awaited)).await?;
        let holds = holds(ns).await?;
        ensure!(
            holds
                .iter()
                .all(|hold| hold["spec"]["victim"]["name"] == victim.name),
            "{holds:?}"
        );

        drop(gate);
        let exit = drain.exit(SOON).await?;
        ensure!(
            exit.success() && exit.text().contains("so it is evicted last"),
            "{exit}"
        );
        ns.eventually("the wait is recorded", SOON, async || {
            let all = ns.holds_and_records().await?;
            ensure!(
                all.iter()
                    .any(|hold| hold["status"]["outcome"] == "EvictedLast"),
                "{all:?}"
            );
            Ok(())
        })
        .await
    });
}

/// Cluster Autoscaler taints the node, and then requests all evictions concurrently.
#[test]
fn cluster_autoscaler_evicts_a_daemon_set_pod_once_the_held_pod_is_terminating() {
    detach("daemon", async |ns: &Namespace| {
        let node = ns.nodes(1).await?.remove(0);
        let daemon = daemon_pod(ns, "agent", json!({})).await?;
        let web = ns.web("web").slow_startup().pre_stop(300).grace(300);
        let (web, victim) = protected_web(web, "handover: Auto").await?;
        ns.kubectl([
            "taint",
            "node",
            &node,
            "ToBeDeletedByClusterAutoscaler=1:NoSchedule",
        ])
        .ok()
        .await?;
        ns.nodes(1).await?;
        let gate = web.block_readiness();
        let waits_for = async |event: &str| {
            let awaited = format!("{event} of pod {}/{}", ns.name(), victim.name);
            ns.evict(&daemon.name, Expected::HeldWith(&awaited)).await
        };

        waits_for("eviction").await?;
        ns.evict(&victim.name, Expected::Held).await?;
        waits_for("handover").await?;
        gate.open();
        evict_until_allowed(ns, &daemon).await?;
        ensure!(
            ns.pod_info(&victim.name).await?.terminating,
            "the DaemonSet's pod left before the held pod"
        );
        ns.kubectl(["delete", "pod", &victim.name, "--force"])
            .ok()
            .await
            .map(drop)
    });
}
