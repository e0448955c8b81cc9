//! A command survives the loss of the leader and of the API server.

use anyhow::{Context as _, ensure};
use belay_e2e::karpenter::Karpenter;
use belay_e2e::world::{BELAY_USER_PREFIX, Namespace, test_on};
use serde_json::json;

use crate::execute::stage::{
    ensure_replaced, install, open, patch, plan_event_notes, singleton, start_nodes, status,
    wait_for_launching,
};
use crate::execute::writes::{intercept, kill_leaders_between_writes};
use crate::karpenter::scene::{PATIENCE, cluster};

/// The expected writes, in the order of their first attempts. The first command is withdrawn: its leader is killed
/// while it creates the NodeClaim, so the next leader cannot know whether the NodeClaim was requested. The second
/// command completes.
const WRITES: [&str; 14] = [
    "record: none to Tainting",
    "Node: tainted",
    "record: Tainting to Launching",
    "NodeClaim: CREATE",
    "record: Launching to Withdrawing",
    "Node: not tainted",
    "record: Withdrawing to none",
    "record: Launching to Evicting",
    "Pod: evicted",
    "record: Evicting to Deleting",
    "NodeClaim: DELETE",
    "Node: unlabelled",
    "NodeClaim: UPDATE",
    "record: Deleting to none",
];

/// Kills the leader before each write that no leader has attempted yet, which is just after the previous write.
#[test]
fn next_leader_completes_or_undoes_a_command_after_any_write() {
    let cluster = cluster();
    test_on(&cluster, "leaders", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        let executed_pools = [ns];
        let (belay, (pool, web)) =
            tokio::try_join!(install(&cluster, &executed_pools), singleton(ns))?;
        let (old_node, (_webhook, mut pending_writes)) =
            (web.only_pod().await?.node, intercept(ns).await?);
        open(ns).await?;
        // Without the last budget, Karpenter could remove the emptied node before Belay does.
        let budgets = json!([
            {"nodes": "100%"}, {"nodes": "0", "reasons": ["Underutilized"]}, {"nodes": "0", "reasons": ["Empty"]},
        ]);
        patch(
            ns,
            "nodepool",
            ns.name(),
            &json!({"spec": {"disruption": {"budgets": budgets}}}),
        )
        .await?;

        let is_done = async || ensure_replaced(ns, &pool, &old_node).await;
        let mut attempted =
            kill_leaders_between_writes(ns, &belay, &mut pending_writes, &[], is_done).await?;
        // kube-scheduler can bind the new pod before Belay nominates a node for it.
        attempted.retain(|write| !write.ends_with("nominated"));
        ensure!(attempted == WRITES, "{attempted:?}");
        web.available(PATIENCE).await?;
        let mut creations = cluster.writes_by(BELAY_USER_PREFIX)?;
        creations.retain(|write| {
            write.resource == "nodeclaims" && write.verb == "create" && write.code < 300
        });
        ensure!(creations.len() == 1, "{creations:?}");
        Ok(())
    });
}

#[test]
fn empty_replacement_is_kept_and_command_survives_api_outage() {
    let cluster = cluster();
    test_on(&cluster, "outage", async |ns: &Namespace| {
        let karpenter = Karpenter::start(&cluster, &[]).await?;
        let executed_pools = [ns];
        let (belay, (pool, web)) =
            tokio::try_join!(install(&cluster, &executed_pools), singleton(ns))?;
        let old_node = web.only_pod().await?.node;
        open(ns).await?;
        wait_for_launching(ns).await?;

        belay.scale(ns, "controller", 0, PATIENCE).await?;
        let new_node = start_nodes(ns).await?;
        // If Karpenter has reported the node as not initialized, it suppresses further such Events for two minutes
        // (`pkg/events/recorder.go`, `defaultDedupeTimeout`).
        let within = std::time::Duration::from_mins(2) + PATIENCE;
        ns.eventually(
            "Karpenter reports that the empty node is blocked",
            within,
            async || {
                let selector = format!(
                    "--field-selector=reason=DisruptionBlocked,involvedObject.name={new_node}"
                );
                let blocked_events = cluster
                    .kubectl(["get", "events", "--all-namespaces", &selector])
                    .ok()
                    .await?;
                ensure!(
                    blocked_events.contains("karpenter.sh/do-not-disrupt"),
                    "{blocked_events}"
                );
                Ok(())
            },
        )
        .await?;
        ensure!(
            karpenter.decisions()?.is_empty()
                && status(ns).await?["execution"]["step"] == "Launching"
        );

        // Start the outage when the leader has decided to drain the node. It must validate the command again afterward.
        let (webhook, mut pending_writes) = intercept(ns).await?;
        belay.scale(ns, "controller", 2, PATIENCE).await?;
        let next_decision = tokio::time::timeout(PATIENCE, async {
            while let Some((write, allow)) = pending_writes.recv().await {
                if write == "record: Launching to Evicting" {
                    return Some(allow);
                }
                allow.send(()).ok()?;
            }
            None
        });
        let blocked_record = next_decision
            .await?
            .context("Belay never tried to start the evictions")?;
        cluster.control_plane().lose_machine().await?;
        drop((blocked_record, pending_writes));
        cluster.control_plane().restore_machine().await?;

        let replaced = ns.eventually("the node is replaced", 2 * PATIENCE, async || {
            ensure_replaced(ns, &pool, &old_node).await
        });
        let (replaced, withdrawals) = (
            replaced.await,
            plan_event_notes(&cluster, "ConsolidationWithdrawn").await?,
        );
        ensure!(
            withdrawals.is_empty(),
            "the command was canceled: {withdrawals:?}"
        );
        replaced?;
        drop(webhook);
        web.available(PATIENCE).await?;
        ensure!(
            web.only_pod().await?.node == new_node,
            "the pod is not on the replacement"
        );
        Ok(())
    });
}
