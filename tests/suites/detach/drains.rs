//! Drains that a Detach handover protects, and the state that they leave.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use serde_json::json;

use crate::detach::stage::detach;
use crate::handover::scene::{Scene, handed_over, only_node, web};
use crate::handover::surge::PATIENCE;
use crate::support::SOON;

const ZONE: &str = "topology.kubernetes.io/zone";

#[test]
fn pods_on_one_node_are_replaced_concurrently_without_a_write_to_the_deployment() {
    detach("crowded", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let scene = Scene::create(
            web(ns, 3).ready_after(Duration::from_secs(2)),
            "handover: Detach",
        )
        .await?;
        ns.kubectl([
            "create",
            "poddisruptionbudget",
            "web",
            "--selector=app=web",
            "--max-unavailable=0",
        ])
        .ok()
        .await?;
        let (node, generation) = (
            only_node(&scene.pods)?,
            scene.web.deployment().await?.metadata.generation,
        );
        // No replacement can start until a node is added, so all three must exist concurrently.
        let drain = ns.drain(&node, &["--timeout=180s"]).await?;
        ns.eventually("every pod has a replacement", SOON, async || {
            ensure!(scene.web.pods().await?.len() == 6);
            Ok(())
        })
        .await?;
        ns.nodes(1).await?;
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        scene.ensure_moved(&scene.at_rest().await?, &[&node])?;
        for pod in &scene.pods {
            let status = handed_over(ns, pod).await?["status"].take();
            ensure!(
                status["method"] == "Detach" && status["methodReason"] == "Specified",
                "{status}"
            );
        }
        ensure!(
            scene.web.deployment().await?.metadata.generation == generation,
            "the Deployment changed"
        );
        let writes = ns.writes_by("system:serviceaccount:belay-system:")?;
        let to_workload = writes.iter().find(|write| write.resource == "deployments");
        ensure!(to_workload.is_none(), "{to_workload:?}");
        scene.ensure_served().await
    });
}

/// The pods prefer zone `b`, so a replacement that counted the held pod in zone `a` would always be placed there.
async fn drain_keeps_zone_spread(ns: &Namespace, method: &str) -> anyhow::Result<()> {
    let in_zone = |zone: &str| json!({"metadata": {"labels": {ZONE: zone}}});
    let drained = ns
        .nodes_with(1, &in_zone("a"))
        .await?
        .pop()
        .context("no node")?;
    let other = ns
        .nodes_with(1, &in_zone("b"))
        .await?
        .pop()
        .context("no node")?;
    let web = web(ns, 2).edit(|deployment| {
        let spread = json!([{"maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": {"matchLabels": {"app": "web"}}}]);
        let prefers_b = json!({"weight": 100, "preference": {"matchExpressions": [{"key": ZONE, "operator": "In", "values": ["b"]}]}});
        let affinity = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [prefers_b]}});
        let spec = deployment.spec.template.spec.get_or_insert_default();
        spec.topology_spread_constraints = serde_json::from_value(spread).ok();
        spec.affinity = serde_json::from_value(affinity).ok();
    });
    let scene = Scene::create(web, &format!("handover: {method}")).await?;
    let spare = ns
        .nodes_with(1, &in_zone("a"))
        .await?
        .pop()
        .context("no node")?;
    let nodes: BTreeSet<String> = scene
        .drained(&drained, "--timeout=120s")
        .await?
        .into_iter()
        .map(|pod| pod.node)
        .collect();
    ensure!(
        nodes == BTreeSet::from([other, spare]),
        "the pods are on {nodes:?}"
    );
    scene.ensure_served().await
}

#[test]
fn detach_keeps_a_required_zone_spread() {
    detach("spread-detach", async |ns: &Namespace| {
        drain_keeps_zone_spread(ns, "Detach").await
    });
}

#[test]
fn scale_keeps_a_required_zone_spread() {
    detach("spread-scale", async |ns: &Namespace| {
        drain_keeps_zone_spread(ns, "Scale").await
    });
}
