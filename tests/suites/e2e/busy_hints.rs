//! The hints that each busy state produces, and when they are written.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::world::{Expected, Namespace};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use crate::busy_support::{
    ANY_TIME, BUSY, CAST, COST, DESCHEDULER, HELD_AS_BUSY, IDLE, KARPENTER, OCEAN, SAFE, SINCE,
    WORKING, ensure_hints, mark, set_activity, wait_for_hints, worker, written_pods,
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
        ensure_hints(
            &worker(ns, "worker", "all-hints", "nothing").await?,
            IDLE,
            &[],
        )?;
        let table = [
            ("working", ALL),
            ("starting", IDLE),
            ("working", ALL),
            ("ending", IDLE),
            // If an expression fails, the pod is treated as busy.
            ("broken", ALL),
            ("nothing", IDLE),
        ];
        for (count, (activity, expected)) in (1..).zip(table) {
            set_activity(ns, "worker", activity).await?;
            wait_for_hints(ns, "worker", expected, &[])
                .await
                .with_context(|| format!("step {count}: {activity}"))?;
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
        ensure_hints(
            &worker(ns, "worker", "all-hints", "working").await?,
            ALL,
            &[],
        )?;
        ns.ready("worker", SOON).await?;
        // The controller handles the marker pod later, so any write to the worker would have happened by then.
        ensure_hints(
            &worker(ns, "marker", "all-hints", "nothing").await?,
            IDLE,
            &[],
        )?;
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
            for (activity, hints) in [("working", ALL), ("nothing", IDLE)] {
                set_activity(ns, "marker", activity).await?;
                wait_for_hints(ns, "marker", hints, &[]).await?;
            }
            set_activity(ns, "flickers", "working").await?;
            let writes = written_pods(ns)?;
            ensure!(
                writes.iter().all(|name| name == "marker"),
                "round {round}: {writes:?}"
            );
        }
        worker(ns, "rests", "patient", "working").await?;
        let idle_since = clock::now();
        set_activity(ns, "rests", "nothing").await?;
        wait_for_hints(ns, "rests", IDLE, &[]).await?;
        let elapsed = clock::now().duration_since(idle_since);
        ensure!(
            elapsed >= SignedDuration::from_secs(4),
            "hints changed after {elapsed:#}"
        );
        Ok(())
    });
}

#[test]
fn on_completion_is_set_only_after_a_minute_of_false() {
    test_with_belay("on-completion", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let pod = worker(ns, "worker", "on-completion", "working").await?;
        ensure_hints(&pod, WORKING, &[])?;
        let since: Timestamp = mark(&pod, SINCE)
            .context("the pod has no busy-since annotation")?
            .parse()?;
        let due = since + SignedDuration::from_secs(60);
        let mut expected_hints = WORKING.to_vec();
        expected_hints
            .iter_mut()
            .filter(|(key, _)| *key == SAFE)
            .for_each(|(_, value)| *value = "on-completion");
        let observed_at = ns
            .eventually(
                "safe-to-evict changes to on-completion",
                Duration::from_mins(1) + SOON,
                async || {
                    ensure_hints(&ns.pod_info("worker").await?, &expected_hints, &[])?;
                    Ok(clock::now())
                },
            )
            .await?;
        ensure!(
            observed_at >= due,
            "on-completion was set at {observed_at}, less than a minute after {since}"
        );
        set_activity(ns, "worker", "ending").await?;
        wait_for_hints(ns, "worker", IDLE, &[]).await?;
        Ok(())
    });
}

#[test]
fn pod_within_max_busy_is_held() {
    test_with_belay("in-time", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ensure_hints(
            &worker(ns, "worker", "steady", "working").await?,
            WORKING,
            &[],
        )?;
        ns.ready("worker", SOON).await?;
        ns.evict("worker", HELD_AS_BUSY).await
    });
}

#[test]
fn pod_past_max_busy_is_treated_as_idle_with_an_event() {
    test_with_belay("too-long", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ensure_hints(
            &worker(ns, "hung", "soon-too-long", "working").await?,
            WORKING,
            &[],
        )?;
        ns.ready("hung", SOON).await?;

        // The busy-since annotation remains, so that the pod does not become busy again.
        wait_for_hints(ns, "hung", &[(SAFE, "true"), (SINCE, ANY_TIME)], &[]).await?;
        ns.eventually("a BusyTooLong Event is emitted", SOON, async || {
            let pod_events = events(ns, "hung").await?;
            let count = pod_events
                .iter()
                .filter(|event| event.starts_with("BusyTooLong"))
                .count();
            ensure!(count > 0, "{pod_events:#?}");
            Ok(())
        })
        .await?;
        ns.evict("hung", Expected::Allowed).await
    });
}

#[test]
fn unselected_pods_get_no_hints() {
    test_with_belay("no-rule", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let pod = ns
            .pod(json!({ "metadata": { "name": "other", "labels": { "app": "other" } } }))
            .await?;
        ensure_hints(&pod, &[], &[])?;
        worker(ns, "marker", "all-hints", "working").await?;
        set_activity(ns, "marker", "ending").await?;
        wait_for_hints(ns, "marker", IDLE, &[]).await?;
        ensure_hints(&ns.pod_info("other").await?, &[], &[])?;
        ns.evict("other", Expected::Allowed).await
    });
}
