//! The hints that each busy state produces, and when they are written.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::world::Namespace;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::busy_support::{
    ANY_TIME, BUSY, CAST, COST, DESCHEDULER, IDLE, KARPENTER, OCEAN, SAFE, SINCE, WORKING, ensure_held, ensure_hints,
    mark, set_activity, try_evict, wait_for_hints, worker, written_pods,
};
use crate::support::{SOON, events, test_with_belay};

/// The hints of a busy pod when every hint is enabled.
const ALL: &[(&str, &str)] = &[
    (SAFE, "false"),
    (KARPENTER, "true"),
    (BUSY, "true"),
    (DESCHEDULER, "true"),
    (CAST, "true"),
    (OCEAN, "true"),
    (COST, "1048576"),
    (SINCE, ANY_TIME),
];

#[test]
fn each_state_sets_exact_hints_with_one_write_per_change() {
    test_with_belay("states", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ensure_hints(&worker(ns, "worker", "all-hints", "nothing").await?, IDLE, &[])?;
        let table = [
            ("working", ALL),
            ("starting", IDLE),
            ("working", ALL),
            ("ending", IDLE),
            // If an expression fails, the pod is treated as busy.
            ("broken", ALL),
            ("nothing", IDLE),
        ];
        for (count, (doing, expected)) in (1..).zip(table) {
            set_activity(ns, "worker", doing).await?;
            wait_for_hints(ns, "worker", expected, &[]).await.with_context(|| format!("step {count}: {doing}"))?;
            // A write can be read before it is in the audit log.
            ns.eventually("the write is logged", SOON, async || {
                let writes = written_pods(ns)?.len();
                ensure!(writes == count, "{writes} writes for {count} changes");
                Ok(())
            })
            .await?;
        }
        Ok(())
    });
}

#[test]
fn pod_created_busy_gets_its_hints_at_admission() {
    test_with_belay("made-busy", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ensure_hints(&worker(ns, "worker", "all-hints", "working").await?, ALL, &[])?;
        ns.ready("worker", SOON).await?;
        // The controller handles the marker pod later, so any write to the worker would have happened by then.
        ensure_hints(&worker(ns, "marker", "all-hints", "nothing").await?, IDLE, &[])?;
        set_activity(ns, "marker", "working").await?;
        wait_for_hints(ns, "marker", ALL, &[]).await?;
        ensure!(written_pods(ns)? == ["marker"], "{:?}", written_pods(ns)?);
        Ok(())
    });
}

#[test]
fn idle_hints_are_written_only_after_the_debounce() {
    test_with_belay("debounce", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "flickers", "steady", "working").await?;
        worker(ns, "marker", "all-hints", "nothing").await?;
        for round in 1..=3 {
            set_activity(ns, "flickers", "nothing").await?;
            // The marker's label changes later, so the controller has seen the idle pod once it updates the marker.
            for (doing, marks) in [("working", ALL), ("nothing", IDLE)] {
                set_activity(ns, "marker", doing).await?;
                wait_for_hints(ns, "marker", marks, &[]).await?;
            }
            set_activity(ns, "flickers", "working").await?;
            let writes = written_pods(ns)?;
            ensure!(writes.iter().all(|name| name == "marker"), "round {round}: {writes:?}");
        }
        worker(ns, "rests", "patient", "working").await?;
        let idle = clock::now();
        set_activity(ns, "rests", "nothing").await?;
        wait_for_hints(ns, "rests", IDLE, &[]).await?;
        let took = clock::now().duration_since(idle);
        ensure!(took >= SignedDuration::from_secs(4), "hints changed after {took:#}");
        Ok(())
    });
}

#[test]
fn on_completion_is_set_only_after_a_minute_of_false() {
    test_with_belay("on-completion", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let pod = worker(ns, "worker", "on-completion", "working").await?;
        ensure_hints(&pod, WORKING, &[])?;
        let since: Timestamp = mark(&pod, SINCE).context("the pod has no busy-since annotation")?.parse()?;
        let due = since + SignedDuration::from_secs(60);
        let mut later = WORKING.to_vec();
        later.iter_mut().filter(|(key, _)| *key == SAFE).for_each(|(_, value)| *value = "on-completion");
        let told_at = ns
            .eventually("safe-to-evict changes to on-completion", Duration::from_mins(1) + SOON, async || {
                ensure_hints(&ns.pod_info("worker").await?, &later, &[])?;
                Ok(clock::now())
            })
            .await?;
        ensure!(told_at >= due, "on-completion was set at {told_at}, less than a minute after {since}");
        set_activity(ns, "worker", "ending").await?;
        wait_for_hints(ns, "worker", IDLE, &[]).await?;
        Ok(())
    });
}

#[test]
fn pod_past_max_busy_is_treated_as_idle_with_an_event() {
    test_with_belay("too-long", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ensure_hints(&worker(ns, "hung", "soon-too-long", "working").await?, WORKING, &[])?;
        ns.ready("hung", SOON).await?;
        ensure_held(ns, "hung", "PodBusy").await?;
        // The busy-since annotation remains, so that the pod does not become busy again.
        wait_for_hints(ns, "hung", &[(SAFE, "true"), (SINCE, ANY_TIME)], &[]).await?;
        ns.eventually("a BusyTooLong Event is emitted", SOON, async || {
            let told = events(ns, "hung").await?;
            let count = told.iter().filter(|event| event.starts_with("BusyTooLong")).count();
            ensure!(count > 0, "{told:#?}");
            Ok(())
        })
        .await?;
        let passed = try_evict(ns, "hung").await?;
        ensure!(passed.is_none(), "{passed:?}");
        Ok(())
    });
}

#[test]
fn unselected_pods_get_no_hints() {
    test_with_belay("no-rule", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let pod = ns.pod(json!({ "metadata": { "name": "other", "labels": { "app": "other" } } })).await?;
        ensure_hints(&pod, &[], &[])?;
        worker(ns, "marker", "all-hints", "working").await?;
        set_activity(ns, "marker", "ending").await?;
        wait_for_hints(ns, "marker", IDLE, &[]).await?;
        ensure_hints(&ns.pod_info("other").await?, &[], &[])?;
        let passed = try_evict(ns, "other").await?;
        ensure!(passed.is_none(), "{passed:?}");
        Ok(())
    });
}
