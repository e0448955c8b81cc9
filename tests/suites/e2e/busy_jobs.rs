//! A worker's hints when a job ends, the next job starts, or its rule stops selecting it.

use std::cell::Cell;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Expected, Namespace, PodInfo};
use jiff::Timestamp;
use serde_json::json;

use crate::busy_support::{
    COST, DOING, HELD_AS_BUSY, IDLE, KARPENTER, NOTHING, RULE, SAFE, SHORT_MAX_BUSY, SINCE,
    WORKING, ensure_hints, mark, patch_metadata, set_activity, wait_for_hints, worker,
};
use crate::support::{
    SOON, condition, events, events_with, hold_in_phase, protected, protected_web, test_with_belay,
};

/// Ends the job of a pod under the `queue` rule and starts the next job. Returns the pod with its updated hints.
async fn next_job(ns: &Namespace, pod: &str) -> anyhow::Result<PodInfo> {
    set_activity(ns, pod, "nothing").await?;
    wait_for_hints(ns, pod, WORKING, &[]).await?;
    set_activity(ns, pod, "working").await?;
    wait_for_hints(ns, pod, &[WORKING, &[(COST, "1048576")]].concat(), &[]).await
}

#[test]
fn max_busy_resets_per_job_except_during_a_drain() {
    test_with_belay("jobs", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let first_since = mark(&worker(ns, "worker", "queue", "working").await?, SINCE);
        let pod = ns.ready("worker", SOON).await?;
        // The timestamp has one-second precision.
        let next_since = ns
            .eventually("a new job resets busy-since", SOON, async || {
                let since = mark(&next_job(ns, "worker").await?, SINCE);
                ensure!(since > first_since, "busy-since is still {since:?}");
                Ok(since)
            })
            .await?;
        let drain = ns
            .drain(&pod.node, &["--force", "--timeout=6s"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(!drain.success(), "{drain}");
        ns.evict("worker", HELD_AS_BUSY).await?;
        hold_in_phase(ns, &pod, "Active").await?;
        ensure!(
            mark(&next_job(ns, "worker").await?, SINCE) == next_since,
            "the deadline was extended"
        );
        Ok(())
    });
}

#[test]
fn short_jobs_outlast_max_busy_until_the_node_is_being_removed() {
    test_with_belay("short-jobs", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let busy_since = |pod: &PodInfo| {
            anyhow::Ok(
                mark(pod, SINCE)
                    .context("the pod is not busy")?
                    .parse::<Timestamp>()?,
            )
        };
        let first_job = worker(ns, "worker", "soon-too-long", "working").await?;
        ensure_hints(&first_job, WORKING, &[])?;
        let first_job_start = busy_since(&first_job)?;
        let is_working = Cell::new(true);
        // Each poll ends or starts a job.
        let toggle_job = async || {
            set_activity(
                ns,
                "worker",
                if is_working.replace(!is_working.get()) {
                    "nothing"
                } else {
                    "working"
                },
            )
            .await?;
            ns.pod_info("worker").await
        };
        let pod = ns.eventually(
            "a job starts after the first job's maxBusy has elapsed",
            SOON,
            async || {
                let pod = toggle_job().await?;
                ensure!(
                    busy_since(&pod)?.duration_since(first_job_start) > SHORT_MAX_BUSY,
                    "the pod is busy since {}",
                    busy_since(&pod)?
                );
                Ok(pod)
            },
        );
        let pod = pod.await?;
        ensure_hints(&pod, WORKING, &[])?;
        let earlier_events = events(ns, "worker").await?;
        ensure!(
            !earlier_events
                .iter()
                .any(|event| event.starts_with("BusyTooLong")),
            "{earlier_events:#?}"
        );

        ns.kubectl([
            "taint",
            "node",
            &pod.node,
            "karpenter.sh/disrupted:NoSchedule",
        ])
        .ok()
        .await?;
        ns.eventually(
            "the pod's consecutive jobs exceed maxBusy",
            SOON,
            async || {
                ensure!(
                    mark(&toggle_job().await?, KARPENTER).is_none(),
                    "the pod still has do-not-disrupt"
                );
                Ok(())
            },
        )
        .await?;
        let pod_events = events_with(ns, "worker", &["BusyTooLong"]).await?;
        ensure!(
            pod_events
                .iter()
                .any(|event| event.contains("jobs count as one during a drain")),
            "{pod_events:#?}"
        );
        Ok(())
    });
}

#[test]
fn scale_down_during_debounce_deletes_the_idle_worker() {
    test_with_belay("queue", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns
            .web("web")
            .replicas(4)
            .grace(1)
            .pod_label(RULE, "queue")
            .pod_label(DOING, "working")
            .create()
            .await?;
        web.available(SOON).await?;
        for pod in web.pods().await? {
            wait_for_hints(
                ns,
                &pod.name,
                &[WORKING, &[(COST, "1048576")]].concat(),
                &[],
            )
            .await?;
        }
        let idle = web.pods().await?.pop().context("no pod")?.name;
        set_activity(ns, &idle, "nothing").await?;
        wait_for_hints(ns, &idle, WORKING, &[]).await?;
        web.scale(3).await?;
        ns.eventually("only the busy pods remain", SOON, async || {
            let remaining: Vec<_> = web
                .pods()
                .await?
                .into_iter()
                .filter(|pod| !pod.terminating)
                .map(|pod| pod.name)
                .collect();
            ensure!(
                remaining.len() == 3 && !remaining.contains(&idle),
                "the remaining pods are {remaining:?}"
            );
            Ok(())
        })
        .await
    });
}

#[test]
fn held_pod_loses_its_hints_when_no_rule_selects_it() {
    test_with_belay("unruled", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "worker", "steady", "working").await?;
        let pod = ns.ready("worker", SOON).await?;
        ns.evict("worker", HELD_AS_BUSY).await?;
        hold_in_phase(ns, &pod, "Active").await?;
        patch_metadata(ns, "worker", json!({ "labels": { RULE: null } })).await?;
        wait_for_hints(ns, "worker", NOTHING, &[]).await.map(drop)
    });
}

#[test]
fn finished_pods_are_not_labeled_busy() {
    test_with_belay("ended", async |ns: &Namespace| {
        ns.nodes(1).await?;
        for (name, exit_code) in [("succeeds", 0), ("fails", 1)] {
            worker(ns, name, "steady", "working").await?;
            ns.ready(name, SOON).await?;
            ns.cluster().finish_pod(ns.name(), name, exit_code)?;
            wait_for_hints(ns, name, IDLE, &[]).await?;
        }
        ensure!(
            ns.pods("belay.dev/busy=true").await?.is_empty(),
            "a finished pod is still labeled busy"
        );
        Ok(())
    });
}

#[test]
fn hint_in_a_pod_template_is_counted_and_reported_once() {
    test_with_belay("templated", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let belay = ns
            .cluster()
            .belay_with(crate::busy_support::values()?)
            .await?;
        let web = ns
            .web("web")
            .grace(1)
            .pod_label(RULE, "steady")
            .pod_annotation(SAFE, "false")
            .create()
            .await?;
        for replicas in [4, 1, 3] {
            web.scale(replicas).await?;
            ns.eventually(&format!("{replicas} pods are counted"), SOON, async || {
                let foreign_hints = belay
                    .metric_sum(
                        &belay.controller_pods().await?,
                        "belay_foreign_hints",
                        "rule=\"steady\"",
                    )
                    .await?;
                let events = [
                    "get",
                    "events",
                    "--namespace=belay-system",
                    "--field-selector=reason=HintNotManaged",
                ];
                let events = ns.cluster().kubectl(events).ok().await?;
                let event_count = events
                    .matches(&format!("Busy rule steady cannot manage {SAFE}"))
                    .count();
                ensure!(
                    foreign_hints == replicas as u64 && event_count == 1,
                    "the metric is {foreign_hints}; Events: {events}"
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    });
}

#[test]
fn ignored_namespace_has_no_hints_or_holds() {
    test_with_belay("ignored", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (_, victim) = protected_web(ns.web("web"), "trigger: OnDoom").await?;
        worker(ns, "worker", "steady", "working").await?;
        ns.ready("worker", SOON).await?;
        let label = async |label: &str| {
            ns.kubectl(["label", "namespace", ns.name(), label])
                .ok()
                .await
        };
        label("belay.dev/ignore=true").await?;
        wait_for_hints(ns, "worker", NOTHING, &[]).await?;
        condition(ns, "web", "Protected", "False", "NamespaceExcluded").await?;
        let explain = Belay::in_cluster(ns.cluster())
            .run(["explain", "pod", &victim.name, "-n", ns.name()])
            .await?
            .ok()
            .await?;
        ensure!(explain.contains("allowed (ExcludedNamespace)"), "{explain}");
        ns.evict(&victim.name, Expected::Allowed).await?;
        label("belay.dev/ignore-").await?;
        wait_for_hints(ns, "worker", WORKING, &[]).await?;
        protected(ns, "web").await
    });
}
