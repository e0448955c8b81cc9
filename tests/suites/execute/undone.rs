//! A command that cannot be completed leaves nothing behind.

use anyhow::ensure;
use belay_e2e::karpenter::{ANNOTATION_DO_NOT_DISRUPT, Karpenter};
use belay_e2e::world::{Belay, Namespace, test_on};
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

use crate::execute::stage::{
    ensure_nodes_are_clean, ensure_nothing_is_left, install, kill_the_leader, open, patch,
    singleton, start_nodes, status, values, wait_for_launching, wait_for_withdrawal,
};
use crate::karpenter::scene::{PATIENCE, cluster, counted};

#[test]
fn canceled_command_keeps_its_nodes_and_leaves_nothing_behind() {
    let cluster = cluster();
    test_on(&cluster, "undone", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let executed_pools = [ns];
        let (belay, (pool, web)) =
            tokio::try_join!(install(&cluster, &executed_pools), singleton(ns))?;
        create_priority_class(ns).await?;
        let class = json!({"spec": {"template": {"spec": {"priorityClassName": ns.name()}}}});
        patch(ns, "deployment", "web", &class).await?;
        ns.kubectl(["rollout", "status", "deployment/web", "--timeout=2m"])
            .ok()
            .await?;
        let pod = ns
            .eventually("the old pod is gone", PATIENCE, async || {
                web.only_pod().await
            })
            .await?;
        open(ns).await?;

        let mut withdrawal_notes = vec![cancel_by_failed_replacement(ns, &belay).await?];
        withdrawal_notes
            .push(cancel_by_annotation(ns, &belay, &pod.node, &withdrawal_notes).await?);
        withdrawal_notes.push(cancel_by_new_pod(ns, &belay, &pod.node, &withdrawal_notes).await?);
        withdrawal_notes.push(cancel_by_unreadable_pool(ns, &belay, &withdrawal_notes).await?);
        withdrawal_notes
            .push(cancel_by_deleted_class(ns, &belay, &pod.node, &withdrawal_notes).await?);
        withdrawal_notes.push(cancel_by_quota(ns, &belay, &withdrawal_notes).await?);
        cancel_by_budget(ns, &belay, &withdrawal_notes).await?;

        kill_the_leader(ns, &belay).await?;
        wait_for_launching(ns).await?;
        let dry_run_output = belay.run(["cleanup", "--dry-run"]).await?.output().await?;
        ensure!(
            dry_run_output
                .stdout()
                .contains(&format!("Node {}: belay.dev/consolidating", pod.node)),
            "{dry_run_output}"
        );
        belay.upgrade(values("Advise", &[])).await?;
        ns.eventually("the command is cleaned up", PATIENCE, async || {
            ensure_nothing_is_left(ns).await
        })
        .await?;

        belay.upgrade(values("Execute", &executed_pools)).await?;
        wait_for_launching(ns).await?;
        belay.uninstall().await?;
        ns.eventually("the nodes are cleaned up", PATIENCE, async || {
            ensure_nodes_are_clean(ns).await
        })
        .await?;
        ensure!(
            pool.wait_until_initialized(1, PATIENCE).await? == [&*pod.node],
            "the node was replaced"
        );
        ensure!(
            web.only_pod().await?.name == pod.name,
            "the pod was replaced"
        );
        Ok(())
    });
}

async fn cancel_by_failed_replacement(ns: &Namespace, belay: &Belay) -> anyhow::Result<String> {
    let claim = wait_for_launching(ns).await?;
    let (meta, node_pool) = (&claim["metadata"], ns.get("nodepool", ns.name()).await?);
    let hash = "karpenter.sh/nodepool-hash";
    ensure!(
        meta["annotations"][hash] == node_pool["metadata"]["annotations"][hash],
        "{claim:#}"
    );
    // Karpenter does this if there is no capacity or the launch times out.
    ns.kubectl([
        "delete",
        "nodeclaim",
        meta["name"].as_str().unwrap_or_default(),
        "--wait=false",
    ])
    .ok()
    .await?;
    let note = wait_for_withdrawal(ns, &[]).await?;
    let count = counted(
        belay,
        "belay_consolidation_commands_withdrawn_total",
        "ReplacementFailed",
    )
    .await?;
    ensure!(
        note.contains("(ReplacementFailed)") && count == 1,
        "the metric reports {count} withdrawals: {note}"
    );
    Ok(note)
}

/// Cancels the command by annotating its node, as `belay plan` advises, while the replacement is still starting.
async fn cancel_by_annotation(
    ns: &Namespace,
    belay: &Belay,
    node: &str,
    earlier_notes: &[String],
) -> anyhow::Result<String> {
    kill_the_leader(ns, belay).await?;
    wait_for_launching(ns).await?;
    let plan_output = belay.run(["plan"]).await?.ok().await?;
    ensure!(
        plan_output.contains("Executing: Launching")
            && plan_output.contains(ANNOTATION_DO_NOT_DISRUPT),
        "{plan_output}"
    );
    ns.kubectl([
        "annotate",
        "node",
        node,
        &format!("{ANNOTATION_DO_NOT_DISRUPT}=true"),
    ])
    .ok()
    .await?;
    ns.eventually(
        "the taint is removed and the annotation remains",
        PATIENCE,
        async || {
            let node = ns.get("node", node).await?;
            ensure!(
                !node["spec"]["taints"]
                    .to_string()
                    .contains("belay.dev/consolidating"),
                "{node}"
            );
            ensure!(
                node["metadata"]["annotations"][ANNOTATION_DO_NOT_DISRUPT] == "true",
                "{node}"
            );
            Ok(())
        },
    )
    .await?;
    ns.kubectl([
        "annotate",
        "node",
        node,
        &format!("{ANNOTATION_DO_NOT_DISRUPT}-"),
    ])
    .ok()
    .await?;
    let withdrawal = wait_for_withdrawal(ns, earlier_notes).await?;
    ensure!(withdrawal.contains("(NoCandidate)"), "{withdrawal}");
    Ok(withdrawal)
}

async fn cancel_by_new_pod(
    ns: &Namespace,
    belay: &Belay,
    node: &str,
    earlier_notes: &[String],
) -> anyhow::Result<String> {
    kill_the_leader(ns, belay).await?;
    wait_for_launching(ns).await?;
    let container =
        json!({"name": "main", "image": "idle", "resources": {"requests": {"cpu": "3"}}});
    let mut spec: PodSpec =
        serde_json::from_value(json!({"nodeName": node, "containers": [container]}))?;
    ns.pin(&mut spec);
    // Without the annotation, the pod would block the command because nothing recreates it.
    let metadata = json!({"name": "large", "annotations": {"cluster-autoscaler.kubernetes.io/safe-to-evict": "true"}});
    ns.apply(
        &json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}).to_string(),
    )
    .await?;
    start_nodes(ns).await?;
    let withdrawal = wait_for_withdrawal(ns, earlier_notes).await?;
    ensure!(
        withdrawal.contains("(NoPlace)") && withdrawal.contains("/large"),
        "{withdrawal}"
    );
    ns.kubectl(["delete", "pod/large", "--grace-period=0", "--force"])
        .ok()
        .await?;
    Ok(withdrawal)
}

/// Adds a condition with a time that the API server accepts, but that is too late for Belay to parse.
async fn cancel_by_unreadable_pool(
    ns: &Namespace,
    belay: &Belay,
    earlier_notes: &[String],
) -> anyhow::Result<String> {
    let patch_status = async |operations: Value| {
        let patch = format!("--patch={operations}");
        ns.kubectl([
            "patch",
            "nodepool",
            ns.name(),
            "--subresource=status",
            "--type=json",
            &patch,
        ])
        .ok()
        .await
    };
    kill_the_leader(ns, belay).await?;
    wait_for_launching(ns).await?;
    let condition = json!({"type": "Example", "status": "True", "reason": "Example", "message": "",
        "lastTransitionTime": "9999-12-31T23:59:59Z"});
    patch_status(json!([{"op": "add", "path": "/status/conditions/-", "value": condition}]))
        .await?;
    start_nodes(ns).await?;
    let (note, object) = (
        wait_for_withdrawal(ns, earlier_notes).await?,
        format!("NodePool {}", ns.name()),
    );
    ensure!(note.contains(&format!("cannot parse {object}")), "{note}");
    ns.eventually(
        "the status reports the unreadable object",
        PATIENCE,
        async || {
            let status = status(ns).await?;
            let mut warnings = status["warnings"].as_array().into_iter().flatten();
            ensure!(
                warnings
                    .any(|one| one["reason"] == "UnreadableObject"
                        && one["objects"] == json!([object])),
                "{status}"
            );
            ensure!(
                status["refused"][0]["message"]
                    .to_string()
                    .contains(&format!("cannot parse {object}")),
                "{status}"
            );
            ensure_nothing_is_left(ns).await
        },
    )
    .await?;
    ns.eventually("the condition is removed", PATIENCE, async || {
        let pool = ns.get("nodepool", ns.name()).await?;
        let mut conditions = pool["status"]["conditions"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        conditions.retain(|one| one["type"] != "Example");
        patch_status(json!([{"op": "replace", "path": "/status/conditions", "value": conditions}]))
            .await
    })
    .await?;
    Ok(note)
}

async fn create_priority_class(ns: &Namespace) -> anyhow::Result<()> {
    ns.kubectl(["create", "priorityclass", ns.name(), "--value=1"])
        .ok()
        .await
        .map(drop)
}

async fn cancel_by_deleted_class(
    ns: &Namespace,
    belay: &Belay,
    node: &str,
    earlier_notes: &[String],
) -> anyhow::Result<String> {
    kill_the_leader(ns, belay).await?;
    wait_for_launching(ns).await?;
    ns.kubectl(["delete", "priorityclass", ns.name()])
        .ok()
        .await?;
    start_nodes(ns).await?;
    let cause = format!("PriorityClass {} does not exist", ns.name());
    let withdrawal = wait_for_withdrawal(ns, earlier_notes).await?;
    ensure!(
        withdrawal.contains("(NoCandidate)") && withdrawal.contains(&cause),
        "{withdrawal}"
    );
    ns.eventually(
        "the plan keeps the node, and says why",
        PATIENCE,
        async || {
            let status = status(ns).await?;
            let verdict = status["nodes"]
                .as_array()
                .into_iter()
                .flatten()
                .find(|one| one["name"] == node);
            let is_explained = |one: &Value| {
                one["reason"] == "ReplacementRejected" && one.to_string().contains(&cause)
            };
            ensure!(verdict.is_some_and(is_explained), "{status:#}");
            ensure_nothing_is_left(ns).await
        },
    )
    .await?;
    create_priority_class(ns).await?;
    Ok(withdrawal)
}

/// The planner's cache has no ResourceQuotas, so only the live read of the validation finds this one.
async fn cancel_by_quota(
    ns: &Namespace,
    belay: &Belay,
    earlier_notes: &[String],
) -> anyhow::Result<String> {
    kill_the_leader(ns, belay).await?;
    wait_for_launching(ns).await?;
    ns.kubectl(["create", "quota", "lowered", "--hard=cpu=100m"])
        .ok()
        .await?;
    start_nodes(ns).await?;
    let note = wait_for_withdrawal(ns, earlier_notes).await?;
    ensure!(
        note.contains("(NoCandidate)") && note.contains("ResourceQuota lowered"),
        "{note}"
    );
    ns.kubectl(["delete", "quota", "lowered"]).ok().await?;
    Ok(note)
}

async fn cancel_by_budget(
    ns: &Namespace,
    belay: &Belay,
    earlier_notes: &[String],
) -> anyhow::Result<()> {
    kill_the_leader(ns, belay).await?;
    wait_for_launching(ns).await?;
    let budgets: Value = json!([{"nodes": "0", "reasons": ["Underutilized"]}, {"nodes": "0"}]);
    patch(
        ns,
        "nodepool",
        ns.name(),
        &json!({"spec": {"disruption": {"budgets": budgets}}}),
    )
    .await?;
    start_nodes(ns).await?;
    let note = wait_for_withdrawal(ns, earlier_notes).await?;
    ensure!(note.contains("(NoBudget)"), "{note}");
    open(ns).await
}
