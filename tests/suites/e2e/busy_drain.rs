//! Draining a node evicts idle runners, holds busy runners, and loses no job.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::arc::{ArcSimulator, Listener};
use belay_e2e::clock;
use belay_e2e::world::{Expected, Namespace, PodInfo, SLOW_READ};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::busy_support::{
    HELD_AS_BUSY, HELD_AS_RETIRING, HELD_UNTIL_CORDON, IDLE, LONG_MAX_BUSY, SHORT_STARTUP_GRACE,
    SINCE, WORKING, ensure_hints, governed_by, mark, wait_for_hints, worker,
};
use crate::support::{
    SOON, events, evict_until_allowed, expire_hold, hold_in_phase, holds, ready_since,
    test_with_belay, timestamp,
};

/// Waits until the pod's hold with the reason `Retire` is completed, and returns it. The pod also has a hold with the
/// reason `Busy` if a webhook replica could not read its state in time.
async fn completed_retirement(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<Value> {
    ns.eventually(
        &format!("the retirement of {} is completed", pod.name),
        SOON,
        async || {
            let mut holds = holds(ns).await?;
            holds.retain(|hold| {
                hold["spec"]["victim"]["uid"] == *pod.uid && hold["spec"]["reason"] == "Retire"
            });
            ensure!(
                matches!(&holds[..], [hold] if hold["status"]["phase"] == "Completed"),
                "{holds:#?}"
            );
            Ok(holds.swap_remove(0))
        },
    )
    .await
}

/// Creates an idle and a busy runner on one node, and a second node for their replacements.
async fn idle_and_busy(
    ns: &Namespace,
    arc: &ArcSimulator<'_>,
    template: &Value,
) -> anyhow::Result<(PodInfo, PodInfo)> {
    ns.nodes(1).await?;
    let set = arc.create_set("linux", template).await?;
    let names = arc.create_runners(&set, 2, SOON).await?;
    ns.nodes(1).await?;
    let [idle, busy] = names.as_slice() else {
        bail!("{names:?}")
    };
    arc.assign(busy, Listener::New).await?;
    wait_for_hints(ns, busy, WORKING, &[]).await?;
    Ok((ns.pod_info(idle).await?, ns.pod_info(busy).await?))
}

#[test]
fn drain_evicts_idle_runner_and_waits_for_busy_runner() {
    test_with_belay("drain", async |ns: &Namespace| {
        let arc = ArcSimulator::start(ns).await?;
        let (idle, busy) = idle_and_busy(ns, &arc, &governed_by("allow")).await?;
        ensure!(idle.node == busy.node, "the runners are on different nodes");
        ns.wait_for_dry_runs(&idle.name, Expected::Allowed, SOON)
            .await?;
        ns.wait_for_dry_runs(&busy.name, HELD_AS_BUSY, SOON).await?;

        let drain = ns.drain(&busy.node, &["--timeout=180s"]).await?;
        drain
            .line(
                &format!("belay: holding {}: the pod is busy", busy.name),
                SOON,
            )
            .await?;
        drain
            .line(&format!("pod/{} evicted", idle.name), SOON)
            .await?;
        let hold = hold_in_phase(ns, &busy, "Active").await?;
        ensure!(
            hold["spec"]["reason"] == "Busy" && hold["status"]["reason"] == "Busy",
            "{hold}"
        );
        ensure!(
            hold["spec"]["workload"]["kind"] == "EphemeralRunner",
            "{hold}"
        );
        ensure!(
            drain.is_running() && !ns.pod_info(&busy.name).await?.terminating,
            "the busy runner was evicted"
        );

        arc.complete(&busy.name).await?;
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        let text = exit.text();
        ensure!(
            text.contains("at the latest") && text.contains("rule arc-allow, states["),
            "{exit}"
        );
        // Belay holds any pod whose state it cannot read in time.
        let idle_denials: Vec<&str> = text
            .lines()
            .filter(|line| line.contains(&format!("holding {}", idle.name)))
            .collect();

        ensure!(
            idle_denials.iter().all(|line| line.contains(SLOW_READ)),
            "the idle runner was held: {exit}"
        );
        ensure!(arc.lost().is_empty(), "{:?}", arc.lost());
        let hold = hold_in_phase(ns, &busy, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "JobEnded", "{hold}");
        let mut holds = holds(ns).await?;
        holds.retain(|hold| idle_denials.is_empty() || hold["spec"]["victim"]["uid"] != *idle.uid);
        ensure!(holds.len() == 1, "{holds:#?}");
        let pod_events = events(ns, &busy.name).await?;
        let count = pod_events
            .iter()
            .filter(|event| event.starts_with("EvictionHeld"))
            .count();
        ensure!(
            count == 1,
            "EvictionHeld was emitted {count} times: {pod_events:#?}"
        );
        Ok(())
    });
}

#[test]
fn drain_skips_a_busy_pod_that_was_recreated_on_another_node() {
    test_with_belay("recreated", async |ns: &Namespace| {
        ns.nodes(2).await?;
        worker(ns, "db-0", "steady", "working").await?;
        let old = ns.ready("db-0", SOON).await?;
        let drain = ns.drain(&old.node, &["--timeout=180s", "--force"]).await?;
        hold_in_phase(ns, &old, "Active").await?;
        // Like a StatefulSet, reuse the name before the next retry.
        ns.api::<Pod>()
            .delete("db-0", &kube::api::DeleteParams::default().grace_period(0))
            .await?;
        worker(ns, "db-0", "steady", "working").await?;
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        let new = ns.ready("db-0", SOON).await?;
        ensure!(new.node != old.node && !new.terminating, "{exit}");
        ensure!(holds(ns).await?.len() == 1, "{:#?}", holds(ns).await?);

        let drain = ns.drain(&new.node, &["--timeout=180s", "--force"]).await?;
        drain
            .line("belay: holding db-0: the pod is busy", SOON)
            .await?;
        ns.eventually("the node has an Event", SOON, async || {
            let selector = format!(
                "--field-selector=involvedObject.name={},reason=EvictionHeld",
                new.node
            );
            let events = ns
                .kubectl(["get", "events", "--all-namespaces", &*selector])
                .ok()
                .await?;
            ensure!(
                events.contains(&format!("Holding eviction of pod {}/db-0", ns.name())),
                "{events}"
            );
            Ok(())
        })
        .await
    });
}

#[test]
fn drain_retires_an_idle_runner_by_deleting_its_owner() {
    test_with_belay("retire", async |ns: &Namespace| {
        let arc = ArcSimulator::start(ns).await?;
        let (idle, busy) = idle_and_busy(ns, &arc, &json!({})).await?;
        ns.cordon(&idle.node).await?;
        ns.wait_for_dry_runs(&idle.name, HELD_AS_RETIRING, SOON)
            .await?;
        let owner = arc.runner(&idle.name).await?.context("no runner")?;
        let drain = ns.drain(&idle.node, &["--timeout=180s"]).await?;
        drain
            .line(
                &format!(
                    "belay: holding {}: waiting for the deletion of the pod's owner",
                    idle.name
                ),
                SOON,
            )
            .await?;
        ns.eventually("the idle runner and its owner are gone", SOON, async || {
            ensure!(
                arc.runner(&idle.name).await?.is_none(),
                "the EphemeralRunner still exists"
            );
            ensure!(
                ns.api::<Pod>().get_opt(&idle.name).await?.is_none(),
                "the pod still exists"
            );
            Ok(())
        })
        .await?;
        let hold = completed_retirement(ns, &idle).await?;
        ensure!(hold["status"]["outcome"] == "Retired", "{hold}");
        ensure!(
            hold["spec"]["workload"]["uid"] == json!(owner.uid()),
            "{hold}"
        );
        let name = hold["metadata"]["name"].as_str().unwrap_or_default();
        ensure!(
            name.starts_with(&idle.name) && name.ends_with("-retire"),
            "{name}"
        );
        ensure!(
            drain.is_running() && !ns.pod_info(&busy.name).await?.terminating,
            "the busy runner was evicted"
        );
        ensure!(
            arc.runner(&busy.name)
                .await?
                .is_some_and(|runner| runner.metadata.deletion_timestamp.is_none())
        );
        arc.complete(&busy.name).await?;
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        let pod_events = events(ns, &idle.name).await?;
        let retired = pod_events
            .iter()
            .filter(|event| event.starts_with("OwnerRetired"))
            .count();
        ensure!(
            retired == 1,
            "OwnerRetired was emitted {retired} times: {pod_events:#?}"
        );
        Ok(())
    });
}

/// The webhook cannot tell such a request from a forged one.
#[test]
fn eviction_without_a_removal_signal_deletes_no_owner() {
    test_with_belay("retire-no-signal", async |ns: &Namespace| {
        let arc = ArcSimulator::start(ns).await?;
        let (idle, _) = idle_and_busy(ns, &arc, &json!({})).await?;

        ns.evict(&idle.name, HELD_UNTIL_CORDON).await?;
        ns.eventually("the controller awaits the cordon", SOON, async || {
            let holds = holds(ns).await?;
            let is_waiting = |hold: &Value| hold["status"]["reason"] == "AwaitingNodeRemoval";
            ensure!(holds.iter().any(is_waiting), "{holds:#?}");
            Ok(())
        })
        .await?;
        ns.evict(&idle.name, HELD_UNTIL_CORDON).await?;
        let owner = arc.runner(&idle.name).await?.context("no runner")?;
        ensure!(owner.metadata.deletion_timestamp.is_none());

        ns.cordon(&idle.node).await?;
        let hold = completed_retirement(ns, &idle).await?;
        ensure!(hold["status"]["outcome"] == "Retired", "{hold}");
        Ok(())
    });
}

#[test]
fn job_that_starts_just_before_the_eviction_is_not_lost() {
    test_with_belay("race", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &json!({})).await?;
        let names = arc.create_runners(&set, 1, SOON).await?;
        let name = names.first().context("no runner")?;
        let runner = ns.pod_info(name).await?;
        // GitHub has started the job, but no object in the cluster shows it.
        arc.start_job(name)?;
        ensure_hints(&ns.pod_info(name).await?, IDLE, &[])?;
        let drain = ns.drain(&runner.node, &["--timeout=180s"]).await?;
        drain.line(&format!("belay: holding {name}"), SOON).await?;
        ns.eventually("the owner is being deleted", SOON, async || {
            let owner = arc
                .runner(name)
                .await?
                .context("the owner was removed, so the job was lost")?;
            ensure!(
                owner.metadata.deletion_timestamp.is_some(),
                "the owner has no deletionTimestamp"
            );
            Ok(())
        })
        .await?;
        // The finalizer remains while the job runs, so the drain keeps retrying.
        let denials_before = drain
            .lines()
            .iter()
            .filter(|line| line.text.contains("belay: holding"))
            .count();
        ns.eventually("the drain retries twice", SOON, async || {
            let denial_count = drain
                .lines()
                .iter()
                .filter(|line| line.text.contains("belay: holding"))
                .count();
            ensure!(
                denial_count >= denials_before + 2,
                "only {denial_count} denials so far"
            );
            Ok(())
        })
        .await?;
        let pod = ns.pod_info(name).await?;
        ensure!(
            pod.uid == runner.uid && !pod.terminating && arc.lost().is_empty(),
            "{:?}",
            arc.lost()
        );
        arc.complete(name).await?;
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        ensure!(arc.lost().is_empty(), "{:?}", arc.lost());
        let hold = completed_retirement(ns, &runner).await?;
        ensure!(hold["status"]["outcome"] == "Retired", "{hold}");
        Ok(())
    });
}

#[test]
fn live_read_sees_a_job_reported_just_before_the_eviction() {
    test_with_belay("live", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &governed_by("allow")).await?;
        let names = arc.create_runners(&set, 12, SOON).await?;
        for (name, listener) in names
            .iter()
            .zip([Listener::Old, Listener::New].into_iter().cycle())
        {
            ns.wait_for_dry_runs(name, Expected::Allowed, SOON).await?;
            arc.assign(name, listener).await?;
            // The eviction arrives before any watch event.
            ns.request_eviction(name).await?.check(HELD_AS_BUSY)?;
        }
        for name in &names {
            wait_for_hints(ns, name, WORKING, &[]).await?;
        }
        ensure!(arc.lost().is_empty(), "{:?}", arc.lost());
        Ok(())
    });
}

#[test]
fn no_job_is_lost_while_a_node_is_drained_and_jobs_are_assigned() {
    /// The job duration. It spans several kubectl retries, which are 5 s apart.
    const JOB_DURATION: Duration = Duration::from_secs(8);
    /// How long the listener takes to report a job.
    const REPORT_DELAY: Duration = Duration::from_millis(700);
    /// The interval between job starts, which spreads them over the first seconds of the drain.
    const START_INTERVAL: Duration = Duration::from_millis(150);

    test_with_belay("burst", async |ns: &Namespace| {
        let nodes = ns.nodes(1).await?;
        let node = nodes.first().context("no node")?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &json!({})).await?;
        let names = arc.create_runners(&set, 16, SOON).await?;
        let drain = ns.drain(node, &["--timeout=240s"]).await?;
        let jobs = (0_u32..).zip(&names).map(async |(index, name)| {
            tokio::time::sleep(START_INTERVAL * index).await;
            // As on GitHub, a retired runner gets no job.
            if arc.start_job(name).is_err() {
                return anyhow::Ok(0);
            }
            if index % 3 != 2 {
                tokio::time::sleep(REPORT_DELAY).await;
                arc.report(name, Listener::New).await?;
            }
            tokio::time::sleep(JOB_DURATION).await;
            arc.complete(name).await.map(|()| 1)
        });
        let ended: usize = futures::future::try_join_all(jobs).await?.into_iter().sum();
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        ensure!(
            arc.lost().is_empty(),
            "{ended} jobs ended, lost: {:#?}\n{exit}",
            arc.lost()
        );
        ensure!(ended > 0 && arc.running().is_empty(), "{ended} jobs ended");
        // A drain waits only for pods. A runner's finalizer is removed after its pod is gone.
        ns.eventually("no runner is left", SOON, async || {
            let remaining = arc
                .api()
                .list(&kube::api::ListParams::default())
                .await?
                .items;
            ensure!(remaining.is_empty(), "{} runners remain", remaining.len());
            Ok(())
        })
        .await
    });
}

#[test]
fn new_runner_is_held_during_its_startup_grace() {
    test_with_belay("grace", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &governed_by("long-grace")).await?;
        let names = arc.create_runners(&set, 1, SOON).await?;
        let name = names.first().context("no runner")?;
        ensure_hints(&ns.pod_info(name).await?, IDLE, &[])?;

        let in_grace = Expected::HeldAs {
            reason: "PodStarting",
            text: "startupGrace",
        };
        ns.evict(name, in_grace).await
    });
}

#[test]
fn new_runner_is_evicted_after_its_startup_grace() {
    test_with_belay("grace-over", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &governed_by("short-grace")).await?;
        let names = arc.create_runners(&set, 1, SOON).await?;
        let runner = ns.ready(names.first().context("no runner")?, SOON).await?;

        evict_until_allowed(ns, &runner).await?;

        let ready_at = ready_since(&runner.pod).context("the runner is not ready")?;
        let ready_for = clock::now().duration_since(ready_at);
        ensure!(
            ready_for >= SHORT_STARTUP_GRACE,
            "the runner was evicted after {ready_for:#}"
        );
        Ok(())
    });
}

#[test]
fn dry_run_drain_reports_holds_and_changes_nothing() {
    test_with_belay("dry", async |ns: &Namespace| {
        let arc = ArcSimulator::start(ns).await?;
        let (idle, busy) = idle_and_busy(ns, &arc, &json!({})).await?;
        let exit = ns
            .drain(&busy.node, &["--dry-run=server"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(exit.success(), "{exit}");
        for runner in [&idle, &busy] {
            let expected_warning = format!(
                "belay: dry run: the eviction of {} would be held",
                runner.name
            );
            ensure!(exit.text().contains(&expected_warning), "{exit}");
        }
        ensure!(!exit.text().contains("will retry"), "{exit}");
        // A real eviction creates a hold, which the dry runs did not.
        ns.evict(&busy.name, HELD_AS_BUSY).await?;
        hold_in_phase(ns, &busy, "Active").await?;
        ensure!(holds(ns).await?.len() == 1, "{:#?}", holds(ns).await?);
        let owner = arc
            .runner(&idle.name)
            .await?
            .context("the idle runner was retired")?;
        ensure!(
            owner.metadata.deletion_timestamp.is_none(),
            "the idle runner was retired"
        );
        Ok(())
    });
}

#[test]
fn done_pod_is_evicted() {
    test_with_belay("done", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "done", "patient", "ending").await?;
        ns.ready("done", SOON).await?;
        ns.evict("done", Expected::Allowed).await
    });
}

#[test]
fn hold_of_a_busy_pod_expires_and_the_pod_is_evicted() {
    test_with_belay("overdue", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "hung", "steady", "working").await?;
        let hung = ns.ready("hung", SOON).await?;
        ns.evict("hung", HELD_AS_BUSY).await?;

        let hold = hold_in_phase(ns, &hung, "Active").await?;
        let busy_since = timestamp(&json!(mark(&hung, SINCE)))?;
        ensure!(
            timestamp(&hold["spec"]["deadline"])? == busy_since + LONG_MAX_BUSY,
            "busy since {busy_since}: {hold}"
        );

        expire_hold(ns, &hung).await?;
        ensure_evicted_after_expiry(ns, &hung).await
    });
}

#[test]
fn hold_expires_after_max_busy() {
    test_with_belay("max-busy", async |ns: &Namespace| {
        ns.nodes(1).await?;
        // For a starting pod, maxBusy counts from the first request, so that request is held however late it is.
        worker(ns, "hung", "soon-too-long", "starting").await?;
        let hung = ns.ready("hung", SOON).await?;
        ns.evict("hung", Expected::HeldWith("the pod is starting"))
            .await?;

        ensure_evicted_after_expiry(ns, &hung).await
    });
}

async fn ensure_evicted_after_expiry(ns: &Namespace, pod: &PodInfo) -> anyhow::Result<()> {
    hold_in_phase(ns, pod, "Released").await?;
    ns.evict(&pod.name, Expected::Allowed).await?;

    let hold = hold_in_phase(ns, pod, "Completed").await?;
    ensure!(hold["status"]["outcome"] == "Expired", "{hold}");
    ns.request_eviction(&pod.name)
        .await?
        .check(Expected::AllowedOrNotFound)
}
