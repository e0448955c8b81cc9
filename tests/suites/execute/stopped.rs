//! A command stops after its evictions have started. Each case has a dedicated NodePool.

use anyhow::ensure;
use belay_e2e::karpenter::Karpenter;
use belay_e2e::world::{Namespace, test_on};
use serde_json::{Value, json};

use crate::execute::stage::{
    execution, install, open, patch, plan_event_notes, singleton, start_nodes, wait_for_launching,
};
use crate::execute::writes::{allow_writes, deny_writes, wait_for_denied_eviction};
use crate::karpenter::scene::{PATIENCE, cluster};

const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

#[test]
fn freeze_or_pod_without_a_place_stops_the_evictions() {
    let cluster = cluster();
    test_on(&cluster, "frozen", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let full = cluster.namespace("full").await?;
        let _belay = install(&cluster, &[ns, &full]).await?;
        lose_the_capacity(&full).await?;
        freeze(ns).await
    });
}

#[test]
fn excluding_the_namespace_stops_the_evictions() {
    let cluster = cluster();
    test_on(&cluster, "ignored", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let _belay = install(&cluster, &[ns]).await?;
        let (_pool, web) = singleton(ns).await?;
        let pod = web.only_pod().await?;
        let _webhook = deny_writes(ns, &["Pod: evicted"]).await?;
        start_evicting(ns).await?;

        ns.kubectl(["label", "namespace", ns.name(), "belay.dev/ignore=true"])
            .ok()
            .await?;
        wait_until_restored(ns, &pod.node, "has the label belay.dev/ignore=true").await?;
        ensure!(
            web.only_pod().await?.name == pod.name,
            "the pod was evicted"
        );

        ns.eventually("the plan reports the reason", PATIENCE, async || {
            let plan = ns.get("consolidationplan", "cluster").await?;
            ensure!(
                plan["status"].to_string().contains("ExcludedNamespace"),
                "{plan}"
            );
            Ok(())
        })
        .await
    });
}

async fn freeze(ns: &Namespace) -> anyhow::Result<()> {
    let (_pool, web) = singleton(ns).await?;
    let (pod, _webhook) = (
        web.only_pod().await?,
        deny_writes(ns, &["Pod: evicted"]).await?,
    );
    start_evicting(ns).await?;
    let labels = ns.get("node", &pod.node).await?["metadata"]["labels"].take();
    add_budget(
        ns,
        json!({"nodes": "0", "reasons": ["Drifted", "Empty", "Underutilized"]}),
    )
    .await?;
    wait_until_restored(ns, &pod.node, "(NoBudget)").await?;
    ensure!(
        labels[EXCLUDED] == "belay",
        "the node was a load balancer target during the evictions: {labels}"
    );
    Ok(())
}

async fn lose_the_capacity(ns: &Namespace) -> anyhow::Result<()> {
    let (_pool, web) = singleton(ns).await?;
    let (pod, _webhook) = (
        web.only_pod().await?,
        deny_writes(ns, &["Pod: evicted"]).await?,
    );
    let new_node = start_evicting(ns).await?;
    // Otherwise Karpenter would remove the emptied node itself.
    add_budget(ns, json!({"nodes": "0", "reasons": ["Empty"]})).await?;
    patch(
        ns,
        "nodepool",
        ns.name(),
        &json!({"spec": {"limits": {"cpu": "1"}}}),
    )
    .await?;
    ns.kubectl(["cordon", &new_node]).ok().await?;
    // A handover would keep the pod until its replacement is ready.
    ns.kubectl(["delete", "pod", &pod.name, "--wait=false"])
        .ok()
        .await?;
    allow_writes(ns).await?;
    wait_until_restored(ns, &pod.node, "(NoPlace)").await?;
    web.available(PATIENCE).await?;
    ensure!(
        web.only_pod().await?.node == pod.node,
        "the pod did not return"
    );
    Ok(())
}

/// Returns the name of the replacement node.
async fn start_evicting(ns: &Namespace) -> anyhow::Result<String> {
    open(ns).await?;
    wait_for_launching(ns).await?;
    let new_node = start_nodes(ns).await?;
    wait_for_denied_eviction(ns).await?;
    Ok(new_node)
}

async fn add_budget(ns: &Namespace, budget: Value) -> anyhow::Result<()> {
    let add = json!([{"op": "add", "path": "/spec/disruption/budgets/-", "value": budget}]);
    ns.kubectl([
        "patch",
        "nodepool",
        ns.name(),
        "--type=json",
        "-p",
        &add.to_string(),
    ])
    .ok()
    .await
    .map(drop)
}

async fn wait_until_restored(ns: &Namespace, name: &str, reason: &str) -> anyhow::Result<()> {
    // Belay waits one minute for a replacement pod.
    let within = std::time::Duration::from_mins(1) + PATIENCE;
    ns.eventually("the command is withdrawn", within, async || {
        let (record, node) = (execution(ns).await?, ns.get("node", name).await?);
        ensure!(record.is_null(), "{record}");
        ensure!(
            node["metadata"]["labels"][EXCLUDED].is_null()
                && !node["spec"].to_string().contains("belay.dev/consolidating"),
            "{node}"
        );
        let notes = plan_event_notes(ns.cluster(), "ConsolidationWithdrawn").await?;
        ensure!(
            notes
                .iter()
                .any(|note| note.contains(name) && note.contains(reason)),
            "{notes:?}"
        );
        Ok(())
    })
    .await
}
