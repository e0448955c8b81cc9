//! The leader is killed, or is paused until its Lease expires.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::world::{Belay, Namespace, Paused, PodInfo};
use serde_json::Value;

use crate::faults::stage::{
    PATIENCE, RevokedPermission, Scene, fault, finally, metric, scale, strand_controllers,
    wait_for_other_leader,
};
use crate::support::{SOON, events, hold_in_phase};

#[test]
fn standby_completes_the_handover_of_a_lost_leader() {
    fault("leader-lost", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let gate = scene.web.block_readiness();
        let drain = scene.drain(ns).await?;
        scene.wait_for_restart(ns).await?;
        let lost = belay.leader().await?;
        belay.force_delete(&lost).await?;
        wait_for_other_leader(ns, belay, &lost).await?;
        gate.open();

        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        scene.ensure_handed_over(ns).await?;
        for reason in ["EvictionHeld", "HandoverStarted"] {
            let deployment_events = events(ns, "web").await?;
            let count = deployment_events
                .iter()
                .filter(|event| event.starts_with(reason))
                .count();
            // An Event may be lost with the leader that was about to write it, but it is never emitted twice.
            ensure!(
                count <= 1,
                "{reason} was emitted {count} times: {deployment_events:#?}"
            );
        }
        Ok(())
    });
}

#[test]
fn leader_killed_before_the_restart_restarts_the_workload_once() {
    fault("leader-killed", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(2), "onBlocked: Wait").await?;
        // Without this permission, the leader activates the hold but cannot restart the Deployment. This is the only
        // external way to stop the leader between those two steps.
        let permission =
            RevokedPermission::revoke(ns, "controller", "patch", "deployments.apps").await?;
        let body = async {
            let drain = scene.drain(ns).await?;
            let hold = hold_in_phase(ns, &scene.victim, "Active").await?;
            ensure!(hold["status"]["reason"] == "AwaitingRestart", "{hold}");
            belay.kill(&belay.leader().await?)?;
            Ok(drain)
        };
        let drain = finally(body, permission.restore()).await?;

        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        scene.ensure_handed_over(ns).await
    });
}

#[test]
fn hold_recorded_without_a_controller_is_handled_later() {
    fault("leaderless", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(2), "").await?;
        let body = async {
            strand_controllers(ns, belay, true).await?;
            let drain = scene.drain(ns).await?;
            let hold = scene.wait_for_hold(ns).await?;
            ensure!(hold["status"].is_null(), "{hold}");
            Ok(drain)
        };
        let drain = finally(body, strand_controllers(ns, belay, false)).await?;

        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        scene.ensure_handed_over(ns).await
    });
}

#[test]
fn controller_scaled_to_zero_allows_evictions_with_a_warning() {
    fault("stopped", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(2), "").await?;
        let body = async {
            scale(ns, belay, "controller", 0).await?;
            let explained = belay
                .run(["explain", "pod", &scene.victim.name, "-n", ns.name()])
                .await?
                .ok()
                .await?;
            ensure!(explained.contains("allowed (NoController)"), "{explained}");
            ns.eventually(
                "the policy reports the stopped controller",
                SOON,
                async || {
                    let status = ns.get("handoverpolicy", "web").await?["status"].to_string();
                    ensure!(status.contains("NoController"), "{status}");
                    Ok(())
                },
            )
            .await?;
            let exit = scene.drain(ns).await?.exit(PATIENCE).await?;
            let (allowed_immediately, warned) = (
                !exit.text().contains("holding"),
                exit.text().contains("controller is scaled to zero"),
            );
            ensure!(exit.success() && allowed_immediately && warned, "{exit}");
            Ok(())
        };
        finally(Box::pin(body), scale(ns, belay, "controller", 2)).await
    });
}

#[test]
fn paused_leader_writes_nothing_after_losing_its_lease() {
    fault("leader-paused", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let gate = scene.web.block_readiness();
        let stale = belay.leader().await?;
        let paused = Paused::stop(&stale)?;
        let drain = scene.drain(ns).await?;
        scene.wait_for_hold(ns).await?;
        let new_leader = ns
            .eventually("another replica is the leader", PATIENCE, async || {
                let leader = belay.leader().await?;
                ensure!(
                    leader.name != stale.name,
                    "{} is still the leader",
                    stale.name
                );
                Ok(leader)
            })
            .await?;
        scene.wait_for_restart(ns).await?;

        let before = written_by(ns, &stale)?.len();
        ensure!(before > 0, "the audit log has no writes by {}", stale.name);
        // The process resumes as if it were still the leader, with a new hold in its watches.
        drop(paused);
        gate.open();
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        ns.eventually("the stale leader steps down", SOON, async || {
            let leading = metric(belay, &stale, "belay_leader").await?;
            ensure!(leading == 0.0, "belay_leader is still 1");
            Ok(())
        })
        .await?;
        scene.ensure_handed_over(ns).await?;

        let new_writes = written_by(ns, &stale)?.split_off(before);
        // A Lease renewal that was in flight when the process was paused fails with a conflict.
        let is_lease_conflict = |write: &Value| {
            write["objectRef"]["resource"] == "leases" && write["responseStatus"]["code"] == 409
        };
        // A self-probe that became due during the pause is a dry run, which changes nothing.
        let is_dry_run = |write: &Value| {
            write["requestURI"]
                .as_str()
                .is_some_and(|uri| uri.contains("dryRun=All"))
        };
        let is_harmless = |write| is_lease_conflict(write) || is_dry_run(write);
        ensure!(
            new_writes.iter().all(is_harmless),
            "the stale leader wrote {new_writes:#?}"
        );
        ensure!(
            belay.leader().await?.name == new_leader.name,
            "the leader has changed again"
        );
        Ok(())
    });
}

/// Returns a pod's write requests from the audit log. The pod's ServiceAccount token identifies the pod.
fn written_by(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<Vec<Value>> {
    let log = std::fs::read_to_string(ns.cluster().control_plane().audit_log())?;
    // The last line may still be being written.
    let complete_lines = log.rfind('\n').map_or("", |end| &log[..end]);
    let mut writes = Vec::new();
    for line in complete_lines
        .lines()
        .filter(|line| line.contains(&pod.name))
    {
        let event: Value = serde_json::from_str(line)?;
        if event["user"]["extra"]["authentication.kubernetes.io/pod-name"][0] == *pod.name {
            writes.push(event);
        }
    }
    Ok(writes)
}
