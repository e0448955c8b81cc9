//! A drain waits for the replacement.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{BELAY_USER_PREFIX, Expected, Namespace, PodInfo};
use jiff::SignedDuration;
use serde_json::json;

use crate::support::{
    SOON, deletion_requested_at, events_with, evict_until_allowed, hold_in_phase, holds, policy,
    protected, protected_web, ready_since, restarts, test_with_belay,
};

#[test]
fn drain_waits_for_the_replacement_and_no_request_fails() {
    test_with_belay("rolling", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(
            ns.web("web")
                .ready_after(Duration::from_secs(3))
                .pre_stop(3),
            "",
        )
        .await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;

        let drain = ns.drain(&victim.node, &["--timeout=120s"]).await?;
        let denial = drain.line("admission webhook", SOON).await?;
        ensure!(
            denial
                .text
                .contains(&format!("belay: holding {}", victim.name)),
            "{}",
            denial.text
        );
        ensure!(denial.text.contains("at the latest"), "{}", denial.text);
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");

        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        ensure!(
            hold["spec"]["evictor"].is_string() && hold["spec"]["workload"]["name"] == "web",
            "{hold}"
        );
        ensure!(
            web.only_pod().await?.node != victim.node,
            "the replacement is on the drained node"
        );
        ensure!(restarts(ns, "web").await? == 1);
        let load_results = load.stop().await;
        ensure!(
            load_results.failed() == 0 && load_results.ok > 0,
            "{load_results}"
        );

        let reasons = ["EvictionHeld", "HandoverStarted"];
        let events = events_with(ns, "web", &reasons).await?;
        for reason in reasons {
            let count = events
                .iter()
                .filter(|event| event.starts_with(reason))
                .count();
            ensure!(
                count == 1,
                "{reason} was emitted {count} times: {events:#?}"
            );
        }
        Ok(())
    });
}

#[test]
fn a_recreate_workload_is_restarted_and_never_runs_twice() {
    test_with_belay("recreate", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(
            ns.web("web").recreate().ready_after(Duration::from_secs(1)),
            "",
        )
        .await?;
        let drain = ns.drain(&victim.node, &["--timeout=120s"]).await?;
        while drain.is_running() {
            let pods = web.pods().await?;
            ensure!(pods.len() <= 1, "two copies exist: {pods:?}");
        }
        let exit = drain.exit(SOON).await?;
        ensure!(
            exit.success() && exit.text().contains("belay: holding"),
            "{exit}"
        );
        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        ensure!(restarts(ns, "web").await? == 1);
        ensure!(web.only_pod().await?.uid != victim.uid);
        Ok(())
    });
}

#[test]
fn a_replacement_counts_only_after_min_ready_seconds() {
    test_with_belay("min-ready", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web").min_ready_seconds(12), "").await?;
        let drain = ns.drain(&victim.node, &["--timeout=120s"]).await?;
        let mut terminating_pod = None;
        while drain.is_running() {
            let pods = web.pods().await?;
            terminating_pod = pods
                .into_iter()
                .find(|pod| pod.uid == victim.uid && pod.terminating)
                .or(terminating_pod);
        }
        let exit = drain.exit(SOON).await?;
        ensure!(
            exit.success()
                && exit
                    .text()
                    .contains("is not available yet (minReadySeconds: 12)"),
            "{exit}"
        );

        let deleted_at =
            deletion_requested_at(&terminating_pod.context("the pod never terminated")?.pod)
                .context("no deletionTimestamp")?;
        let ready_at =
            ready_since(&web.only_pod().await?.pod).context("the replacement is not ready")?;
        let overlap = deleted_at.duration_since(ready_at);
        ensure!(
            overlap >= SignedDuration::from_secs(11),
            "the pod was deleted {overlap:#} after the replacement was ready: {deleted_at}, {ready_at}"
        );
        Ok(())
    });
}

#[test]
fn a_workload_opts_in_by_its_annotation_alone() {
    test_with_belay("annotation", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let web = ns
            .web("web")
            .annotation("belay.dev/handover", "Restart")
            .create()
            .await?;
        web.available(SOON).await?;
        let victim = web.only_pod().await?;
        let drain = ns.drain(&victim.node, &["--timeout=120s"]).await?;
        let exit = drain.exit(SOON).await?;
        ensure!(
            exit.success() && exit.text().contains("belay: holding"),
            "{exit}"
        );
        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        Ok(())
    });
}

#[test]
fn concurrent_drains_cause_one_restart() {
    test_with_belay("two-drains", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(
            ns.web("web")
                .ready_after(Duration::from_secs(2))
                .pre_stop(3)
                .slow_startup(),
            "",
        )
        .await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;
        let gate = web.block_readiness();
        let first = ns.drain(&victim.node, &["--timeout=120s"]).await?;
        let second = ns.drain(&victim.node, &["--timeout=120s"]).await?;
        for drain in [&first, &second] {
            drain.line("belay: holding", SOON).await?;
        }
        gate.open();
        for exit in [first.exit(SOON).await?, second.exit(SOON).await?] {
            ensure!(exit.success(), "{exit}");
        }
        hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(holds(ns).await?.len() == 1 && restarts(ns, "web").await? == 1);
        let load_results = load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        Ok(())
    });
}

#[test]
fn workloads_on_a_node_are_handed_over_concurrently() {
    test_with_belay("several", async |ns: &Namespace| {
        let nodes = ns.nodes(1).await?;
        let names = ["red", "green", "blue"];
        let mut gated = Vec::new();
        for name in names {
            let web = ns.web(name).slow_startup().create().await?;
            web.available(SOON).await?;
            gated.push((web.block_readiness(), web));
            ns.apply(&policy(name, "")).await?;
            protected(ns, name).await?;
        }
        ns.nodes(1).await?;
        let node = nodes.first().context("no node")?;
        let drain = ns.drain(node, &["--timeout=120s"]).await?;
        // Every replacement starts before any of them is Ready.
        for (_, web) in &gated {
            web.unready_pod(SOON).await?;
        }
        drop(gated);
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        for name in names {
            ensure!(restarts(ns, name).await? == 1, "{name}");
        }
        ns.eventually("every hold is completed", SOON, async || {
            let holds = holds(ns).await?;
            let done = holds
                .iter()
                .filter(|hold| hold["status"]["phase"] == "Completed")
                .count();
            ensure!(done == 3 && holds.len() == 3, "{holds:#?}");
            Ok(())
        })
        .await
    });
}

#[test]
fn twenty_handovers_leave_one_replica_set() {
    test_with_belay("twenty", async |ns: &Namespace| {
        ns.nodes(3).await?;
        let web = ns.web("web").grace(1).create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", "")).await?;
        protected(ns, "web").await?;
        for round in 1..=20 {
            let victim = web.only_pod().await?;
            evict_until_allowed(ns, &victim).await?;
            ns.eventually(&format!("handover {round} completes"), SOON, async || {
                let pod = web.only_pod().await?;
                ensure!(pod.uid != victim.uid && web.pods().await?.len() == 1);
                Ok(())
            })
            .await?;
            web.available(SOON).await?;
        }
        ensure!(holds(ns).await?.len() == 20);
        ns.eventually("one ReplicaSet remains", SOON, async || {
            let sets = web.replica_sets().await?.len();
            ensure!(sets == 1, "the Deployment has {sets} ReplicaSets");
            Ok(())
        })
        .await
    });
}

#[test]
fn replacement_avoids_the_uncordoned_node_of_the_held_pod() {
    test_with_belay("uncordoned", async |ns: &Namespace| {
        let nodes = ns.nodes(1).await?;
        let preferred_node = nodes.first().cloned().context("no node")?;
        let preferred_affinity = json!({"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": {
            "matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [preferred_node]}]}}]});
        let web = ns
            .web("web")
            .edit(move |deployment| {
                if let Some(spec) = deployment.spec.template.spec.as_mut() {
                    let affinity = spec.affinity.get_or_insert_default();
                    affinity.node_affinity = serde_json::from_value(preferred_affinity).ok();
                }
            })
            .create()
            .await?;
        web.available(SOON).await?;
        ns.nodes(1).await?;
        ns.apply(&policy("web", "")).await?;
        protected(ns, "web").await?;
        let victim = web.only_pod().await?;
        evict_until_allowed(ns, &victim).await?;
        let replacement = ns.eventually("the replacement is the only pod", SOON, async || {
            let pod = web.only_pod().await?;
            ensure!(pod.uid != victim.uid);
            Ok(pod)
        });
        let replacement: PodInfo = replacement.await?;
        ensure!(
            replacement.node != victim.node,
            "the replacement is on the held pod's node"
        );
        Ok(())
    });
}

#[test]
fn nothing_is_written_while_nothing_changes() {
    test_with_belay("quiet", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web"), "").await?;
        evict_until_allowed(ns, &victim).await?;
        hold_in_phase(ns, &victim, "Completed").await?;
        ns.eventually(
            "the handover is cleaned up and reported",
            SOON,
            async || {
                ensure!(
                    web.replica_sets().await?.len() == 1,
                    "the old ReplicaSet remains"
                );
                let policy = ns.get("handoverpolicies.belay.dev", "web").await?;
                ensure!(
                    policy["status"]["lastHandover"]["victim"] == *victim.name,
                    "{policy}"
                );
                Ok(())
            },
        )
        .await?;
        events_with(ns, "web", &["HandoverStarted"]).await?;
        ns.reconcile("web").await?;
        let before = ns.writes_by(BELAY_USER_PREFIX)?;
        ensure!(
            !before.is_empty(),
            "the audit log lacks the writes of the handover itself"
        );
        ns.throughout_and_after_reconcile(
            "nothing is written",
            "web",
            Duration::from_secs(15),
            async || {
                let current = ns.writes_by(BELAY_USER_PREFIX)?;
                ensure!(
                    current.len() == before.len(),
                    "unexpected writes: {:?}",
                    &current[before.len()..]
                );
                Ok(())
            },
        )
        .await
    });
}

#[test]
fn unprotected_pod_is_evicted_immediately() {
    test_with_belay("unprotected", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        let pod = web.only_pod().await?;
        ns.evict(&pod.name, Expected::Allowed).await?;
        ensure!(holds(ns).await?.is_empty());
        Ok(())
    });
}

#[test]
fn ignored_eviction_client_is_not_held() {
    test_with_belay("ignored", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (_, pod) = protected_web(
            ns.web("web"),
            "ignoreEvictors: [\"system:serviceaccount:kube-system:*\", \"belay-*\"]",
        )
        .await?;
        // This client is the user `belay-admin`.
        ns.evict(&pod.name, Expected::Allowed).await?;
        ensure!(holds(ns).await?.is_empty() && restarts(ns, "web").await? == 0);
        Ok(())
    });
}

#[test]
fn restart_uses_the_policys_field_manager() {
    test_with_belay("manager", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) =
            protected_web(ns.web("web"), "fieldManager: flux-client-side-apply").await?;
        evict_until_allowed(ns, &victim).await?;
        let fields = web
            .deployment()
            .await?
            .metadata
            .managed_fields
            .unwrap_or_default();
        let managers: Vec<_> = fields
            .iter()
            .filter(|entry| {
                entry
                    .fields_v1
                    .as_ref()
                    .is_some_and(|fields| fields.0.to_string().contains("belay.dev/restart"))
            })
            .filter_map(|entry| entry.manager.clone())
            .collect();
        ensure!(managers == ["flux-client-side-apply"], "{managers:?}");
        Ok(())
    });
}
