//! The ConsolidationPlan from installation to uninstall, on a dedicated control plane. In `Advise` mode, the leader
//! publishes in this object which nodes could be removed. The tests use node groups instead of Karpenter NodePools.

mod costs;
mod stage;
mod target;

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{BELAY_USER_PREFIX, Belay, Expected, Namespace, policy, test_alone};
use serde_json::json;

use stage::{SOON, advise, published, transfer_leadership, wait_for_matching_plan, writes};

#[test]
fn plan_is_published_updated_on_change_and_deleted() {
    test_alone("plan", async |ns: &Namespace| {
        let nodes = stage::group(ns, 3).await?;
        let belay = ns.cluster().install_belay(advise()).await?;
        let first_plan =
            wait_for_matching_plan(ns, &belay, |plan| plan["total"]["nodes"] == 2).await?;
        let table = ns.kubectl(["get", "consolidationplans"]).ok().await?;
        ensure!(
            table.contains("Delete") && table.lines().all(|line| line.len() <= 80),
            "{table}"
        );
        ensure!(
            first_plan["unread"] == json!([]) && first_plan["exhausted"] == true,
            "{first_plan}"
        );

        one_pod_blocks_the_pool(ns, &belay, &nodes).await?;
        unchanged_plan_is_not_rewritten(ns, &belay).await?;
        deleted_plan_is_recreated_and_refusals_are_shown(ns, &belay).await?;
        forbidden_kind_is_reported_and_holds_still_work(ns, &belay).await?;

        belay
            .upgrade(json!({"consolidation": {"mode": false}}))
            .await?;
        wait_until_plan_is_deleted(ns).await?;
        plan_reads_prices_from_config_map_without_holds(ns, &belay).await?;
        belay.uninstall().await?;
        wait_until_plan_is_deleted(ns).await
    });
}

/// Checks that the plan, an Event and a metric report a `do-not-disrupt` pod that keeps the pool from shrinking.
async fn one_pod_blocks_the_pool(
    ns: &Namespace,
    belay: &Belay,
    nodes: &[String],
) -> anyhow::Result<()> {
    ns.kubectl([
        "annotate",
        &format!("pod/on-{}", nodes[0]),
        "karpenter.sh/do-not-disrupt=true",
    ])
    .ok()
    .await?;
    for node in &nodes[1..] {
        ns.kubectl([
            "delete",
            &format!("pod/on-{node}"),
            "--grace-period=0",
            "--force",
        ])
        .ok()
        .await?;
    }
    wait_for_matching_plan(ns, belay, |plan| {
        plan["total"]["nodes"] == 0 && plan["keptBy"][0]["nodePool"] == "general"
    })
    .await?;
    ns.eventually(
        "a NodePoolKept Event reports the blocking pod",
        SOON,
        async || {
            let told = [
                "get",
                "events",
                "--all-namespaces",
                "--field-selector=reason=NodePoolKept",
            ];
            let told = ns.cluster().kubectl(told).ok().await?;
            ensure!(
                told.contains(&format!("the pod {}/on-{}", ns.name(), nodes[0])),
                "{told}"
            );
            Ok(())
        },
    )
    .await?;
    let metrics = belay.metrics(&belay.leader().await?).await?;
    ensure!(
        metrics.contains("belay_plan_nodes{node_pool=\"general\",obstacle=\"DoNotDisrupt\"} 1"),
        "{metrics}"
    );
    Ok(())
}

async fn unchanged_plan_is_not_rewritten(ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
    let writes_before = writes(ns)?;
    ns.throughout(
        "Belay does not rewrite the unchanged plan",
        Duration::from_secs(3),
        async || {
            ensure!(
                writes(ns)? == writes_before,
                "{:#?}",
                ns.cluster().writes_by(BELAY_USER_PREFIX)?.last()
            );
            Ok(())
        },
    )
    .await?;
    // The leader computes no plan while its inputs are unchanged. A new leader must compute and publish one.
    transfer_leadership(ns, belay).await?;
    ensure!(
        writes(ns)? == writes_before,
        "new leader rewrote the plan: {:#?}",
        ns.cluster().writes_by(BELAY_USER_PREFIX)?
    );
    Ok(())
}

async fn deleted_plan_is_recreated_and_refusals_are_shown(
    ns: &Namespace,
    belay: &Belay,
) -> anyhow::Result<()> {
    ns.kubectl(["delete", "consolidationplan/cluster", "--wait=false"])
        .ok()
        .await?;
    ns.eventually("the plan is recreated", SOON, async || published(ns).await)
        .await?;
    let refused_pools = json!([{"nodePool": "general", "message": "not a NodePool"}]);
    let patch = format!("--patch={}", json!({"status": {"refused": refused_pools}}));
    // `status.refused` lists the pools in which Belay cannot execute the plan. Belay never fills it in Advise mode, so
    // the test writes an entry itself. The new leader may still clear the field once, so the test writes the entry
    // again on every attempt.
    ns.eventually("`belay plan` shows the refused pool", SOON, async || {
        ns.kubectl([
            "patch",
            "consolidationplan/cluster",
            "--subresource=status",
            "--type=merge",
            &patch,
        ])
        .ok()
        .await?;
        let text = belay.run(["plan"]).await?.ok().await?;
        ensure!(
            text.contains("Cannot execute in general") && text.contains("not a NodePool"),
            "{text}"
        );
        Ok(())
    })
    .await?;

    // With a duration as its value, `do-not-disrupt` protects a pod for that long after the pod started. Choose a
    // duration that expires in about 4 s. No object changes when it expires, so Belay must update the plan without a
    // watch event.
    let pod_started_at = ns.list("pods").await?[0]["status"]["startTime"]
        .as_str()
        .unwrap_or_default()
        .parse()?;
    let protection_secs = belay_e2e::clock::now()
        .duration_since(pod_started_at)
        .as_secs()
        + 4;
    let annotation = format!("karpenter.sh/do-not-disrupt={protection_secs}s");
    ns.kubectl(["annotate", "pods", "--all", "--overwrite", &annotation])
        .ok()
        .await?;
    wait_for_matching_plan(ns, belay, |plan| plan["total"]["nodes"] == 1)
        .await
        .map(drop)
}

async fn forbidden_kind_is_reported_and_holds_still_work(
    ns: &Namespace,
    belay: &Belay,
) -> anyhow::Result<()> {
    let role = ns.get("clusterrole", "belay-planner").await?;
    let rules = role["rules"].as_array().into_iter().flatten();
    let rules: Vec<_> = rules
        .filter(|rule| rule["apiGroups"] != json!(["node.k8s.io"]))
        .collect();
    let patch = format!("--patch={}", json!({"rules": rules}));
    ns.kubectl([
        "patch",
        "clusterrole/belay-planner",
        "--type=merge",
        "--field-manager=helm",
        &patch,
    ])
    .ok()
    .await?;
    // The API server does not check permissions again for a running watch. A new leader starts new watches, so transfer
    // the leadership.
    transfer_leadership(ns, belay).await?;
    ns.eventually("the plan reports the unreadable kind", SOON, async || {
        let unread = &published(ns).await?["unread"][0];
        ensure!(
            unread["kind"] == "RuntimeClass" && unread.to_string().contains("missing permission"),
            "{unread}"
        );
        Ok(())
    })
    .await?;

    let web = ns
        .web("web")
        .ready_after(Duration::from_secs(1))
        .create()
        .await?;
    web.available(SOON).await?;
    ns.apply(&policy("web", "")).await?;
    let victim = web.only_pod().await?;
    ns.wait_for_dry_runs(&victim.name, Expected::Held, SOON)
        .await?;
    let exit = ns
        .drain(&victim.node, &["--pod-selector=app=web"])
        .await?
        .exit(SOON)
        .await?;
    ensure!(
        exit.success() && exit.text().contains("belay: holding"),
        "{exit}"
    );
    Ok(())
}

async fn plan_reads_prices_from_config_map_without_holds(
    ns: &Namespace,
    belay: &Belay,
) -> anyhow::Result<()> {
    let mut values = advise();
    values["consolidation"]["instanceTypes"] = json!("types");
    values["evictionHold"] = json!({"enabled": false});
    belay.upgrade(values).await?;
    ns.eventually(
        "the plan reports that the ConfigMap is missing",
        SOON,
        async || {
            let unread = &published(ns).await?["unread"];
            ensure!(
                unread
                    .to_string()
                    .contains("belay-system/types does not exist"),
                "{unread}"
            );
            Ok(())
        },
    )
    .await?;
    let offering_labels = [
        ("topology.kubernetes.io/zone", "a"),
        ("karpenter.sh/capacity-type", "on-demand"),
    ];
    let requirements = offering_labels
        .map(|(key, value)| json!({"key": key, "operator": "In", "values": [value]}));
    let types =
        json!([{"name": "m4", "offerings": [{"Price": 3.0, "Requirements": requirements}]}]);
    let from_literal = format!("--from-literal=instance_types.json={types}");
    ns.cluster()
        .kubectl([
            "create",
            "configmap",
            "types",
            "--namespace=belay-system",
            &from_literal,
        ])
        .ok()
        .await?;
    ns.eventually("the plan uses the ConfigMap's price", SOON, async || {
        let plan = published(ns).await?;
        let price = if plan["total"]["nodes"] == 1 {
            "3.0000"
        } else {
            "6.0000"
        };
        ensure!(
            plan["unread"] == json!([]) && plan["total"]["savingsPerHour"] == price,
            "{plan}"
        );
        Ok(())
    })
    .await
}

async fn wait_until_plan_is_deleted(ns: &Namespace) -> anyhow::Result<()> {
    ns.eventually("the ConsolidationPlan is deleted", SOON, async || {
        let remaining = ns.list("consolidationplans").await?;
        ensure!(remaining.is_empty(), "{remaining:?}");
        Ok(())
    })
    .await
}
