//! Drains that coincide with a deadline, a rollout, a paused Deployment, a PodDisruptionBudget or another tool.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::world::{Expected, Namespace, PodInfo};
use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, json};

use crate::support::{
    SOON, awaiting_capacity, condition, events, events_with, evict_until_allowed, expire_hold,
    hold_in_phase, hold_of, holds, policy, protected, protected_web, restarts, test_with_belay,
    timestamp,
};

#[test]
fn hold_expires_after_readiness_deadline_seconds() {
    const DEADLINE: SignedDuration = SignedDuration::from_secs(8);

    test_with_belay("timer", async |ns: &Namespace| {
        // The only node is cordoned, so no replacement can start.
        ns.nodes(1).await?;
        let spec = format!("readinessDeadlineSeconds: {}", DEADLINE.as_secs());
        let (_, victim) = protected_web(ns.web("web"), &spec).await?;
        ns.cordon(&victim.node).await?;

        let requested_at = clock::time().0;
        ns.evict(&victim.name, Expected::Held).await?;
        let hold = hold_in_phase(ns, &victim, "Released").await?;
        ensure!(hold["status"]["outcome"] == "Expired", "{hold}");

        let released_at = timestamp(&hold["status"]["releasedAt"])?;
        ensure!(released_at >= requested_at + DEADLINE, "{hold}");
        ns.evict(&victim.name, Expected::Allowed).await
    });
}

#[test]
fn hold_is_released_at_its_deadline_and_stays_released() {
    test_with_belay("deadline", async |ns: &Namespace| {
        // The only node is drained, so no replacement can start. After Belay releases the hold, the
        // PodDisruptionBudget denies the eviction.
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", &awaiting_capacity("Restart")))
            .await?;
        ns.apply(
            "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: web}\nspec: {minAvailable: 1, selector: \
             {matchLabels: {app: web}}}",
        )
        .await?;
        protected(ns, "web").await?;
        let victim = web.only_pod().await?;
        let drain = ns.drain(&victim.node, &[]).await?;
        drain.line("is unschedulable", SOON).await?;

        expire_hold(ns, &victim).await?;
        let first_pdb_denial = drain.line("disruption budget", SOON).await?;
        let hold = hold_in_phase(ns, &victim, "Released").await?;
        ensure!(hold["status"]["outcome"] == "Expired", "{hold}");

        ns.eventually(
            "the PodDisruptionBudget denies the eviction twice more",
            SOON,
            async || {
                let lines = drain.lines();
                let later_lines: Vec<_> = lines
                    .iter()
                    .filter(|line| line.at > first_pdb_denial.at)
                    .collect();
                ensure!(
                    later_lines
                        .iter()
                        .all(|line| !line.text.contains("belay: holding")),
                    "held again: {later_lines:#?}"
                );
                let pdb_denials = later_lines
                    .iter()
                    .filter(|line| line.text.contains("disruption budget"))
                    .count();
                ensure!(pdb_denials >= 2, "only {pdb_denials} denials so far");
                Ok(())
            },
        )
        .await?;
        ns.kubectl(["delete", "poddisruptionbudget", "web"])
            .ok()
            .await?;
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        ensure!(restarts(ns, "web").await? == 1);
        let deployment_events = events(ns, "web").await?;
        ensure!(
            deployment_events
                .iter()
                .any(|event| event.starts_with("HandoverFailed")),
            "{deployment_events:#?}"
        );
        Ok(())
    });
}

#[test]
fn failed_handover_is_rolled_back_with_on_failure_roll_back() {
    test_with_belay("roll-back", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let spec = format!("{}\nonFailure: RollBack", awaiting_capacity("Restart"));
        let (web, victim) = protected_web(ns.web("web"), &spec).await?;
        expire_unschedulable_restart(ns, &victim).await?;

        let hold = hold_in_phase(ns, &victim, "Released").await?;
        ensure!(hold["status"]["outcome"] == "Expired", "{hold}");
        ns.eventually(
            "the pod template is reverted and the original pod still serves",
            SOON,
            async || {
                ensure!(
                    restart_annotation(ns, "web").await?.is_null(),
                    "the restart annotation remains"
                );
                let pod = web.only_pod().await?;
                ensure!(
                    pod.uid == victim.uid,
                    "the original pod was replaced by {}",
                    pod.name
                );
                Ok(())
            },
        )
        .await?;
        ensure!(restarts(ns, "web").await? == 1);
        Ok(())
    });
}

/// Cordons the only node, starts the pod's handover, and lets it expire once the replacement is unschedulable.
async fn expire_unschedulable_restart(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<()> {
    ns.cordon(&victim.node).await?;
    ns.evict(&victim.name, Expected::Held).await?;
    ns.evict(&victim.name, Expected::HeldWith("is unschedulable"))
        .await?;
    expire_hold(ns, victim).await
}

/// Returns the pod template annotation that Belay uses to restart a Deployment.
async fn restart_annotation(ns: &Namespace, deployment: &str) -> anyhow::Result<Value> {
    let deployment = ns.get("deployment", deployment).await?;
    Ok(deployment["spec"]["template"]["metadata"]["annotations"]["belay.dev/restart"].clone())
}

#[test]
fn dry_run_drain_reports_the_hold_and_changes_nothing() {
    test_with_belay("dry-run", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web"), "").await?;
        let before = web.deployment().await?;
        let exit = ns
            .drain(&victim.node, &["--dry-run=server"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(
            exit.success() && exit.text().contains("would be held"),
            "{exit}"
        );
        ensure!(!exit.text().contains("will retry"), "{exit}");
        ns.throughout_and_after_reconcile(
            "nothing changes",
            "web",
            Duration::from_secs(3),
            async || {
                ensure!(holds(ns).await?.is_empty(), "a hold was recorded");
                ensure!(
                    web.deployment().await?.metadata.generation == before.metadata.generation,
                    "the template changed"
                );
                ensure!(
                    web.only_pod().await?.uid == victim.uid,
                    "the pod was replaced"
                );
                Ok(())
            },
        )
        .await
    });
}

#[test]
fn rollout_in_progress_hands_over_its_old_pod() {
    test_with_belay("mid-release-old", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let (web, victim) = protected_web(ns.web("web").pre_stop(3), "").await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(10, SOON).await?;
        // Start a rollout that is still in progress when kubectl requests the eviction.
        let gate = web.block_readiness();
        web.roll_out("2").await?;
        ns.eventually("the rollout has started", SOON, async || {
            ensure!(web.replica_sets().await?.len() == 2);
            Ok(())
        })
        .await?;
        let drain = ns.drain(&victim.node, &["--timeout=120s"]).await?;
        drain.line("belay: holding", SOON).await?;
        ns.reconcile("web").await?;
        gate.open();
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        ensure!(
            restarts(ns, "web").await? == 0,
            "Belay restarted during the rollout"
        );
        ensure!(restart_annotation(ns, "web").await?.is_null());
        let load_results = load.stop().await;
        ensure!(load_results.failed() == 0, "{load_results}");
        Ok(())
    });
}

#[test]
fn rollout_completes_before_its_new_pod_is_handed_over() {
    test_with_belay("mid-release-new", async |ns: &Namespace| {
        ns.nodes(3).await?;
        let (web, old) = protected_web(ns.web("web"), "").await?;
        // The new pod is not available until the test lowers minReadySeconds.
        let template = json!({ "metadata": { "annotations": { "example.com/version": "2" } } });
        web.patch(json!({ "spec": { "minReadySeconds": 300, "template": template } }))
            .await?;
        let victim = ns
            .eventually(
                "the new pod is ready and not yet available",
                SOON,
                async || {
                    let pods = web.pods().await?;
                    pods.into_iter()
                        .find(|pod| pod.hash != old.hash && pod.ready)
                        .context("no new pod is Ready")
                },
            )
            .await?;
        let own_rollout = Expected::HeldWith("waiting for the current rollout of Deployment web");
        ns.evict(&victim.name, own_rollout).await?;
        ns.reconcile("web").await?;
        ensure!(
            restarts(ns, "web").await? == 0,
            "Belay restarted during the rollout"
        );
        web.patch(json!({ "spec": { "minReadySeconds": 0 } }))
            .await?;
        evict_until_allowed(ns, &victim).await?;
        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        ensure!(restarts(ns, "web").await? == 1);
        ensure!(restart_annotation(ns, "web").await? == "a");
        Ok(())
    });
}

#[test]
fn paused_deployment_is_evicted_with_a_warning() {
    test_with_belay("paused", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", "")).await?;
        protected(ns, "web").await?;
        web.patch(json!({"spec": {"paused": true}})).await?;
        condition(ns, "web", "Protected", "False", "Paused").await?;
        let victim = web.only_pod().await?;
        ns.wait_for_dry_runs(&victim.name, Expected::AllowedWith("(Paused)"), SOON)
            .await?;
        let exit = ns
            .drain(&victim.node, &["--timeout=120s"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(exit.success(), "{exit}");
        ensure!(
            exit.text().contains("belay: not protected (Paused)")
                && !exit.text().contains("will retry"),
            "{exit}"
        );
        ensure!(holds(ns).await?.is_empty() && restarts(ns, "web").await? == 0);
        Ok(())
    });
}

#[test]
fn restart_policy_on_three_replicas_reports_not_protected() {
    test_with_belay("three", async |ns: &Namespace| {
        ns.nodes(2).await?;
        let web = ns.web("web").replicas(3).create().await?;
        web.available(SOON).await?;
        ns.apply(&policy("web", "")).await?;
        condition(ns, "web", "TargetSupported", "False", "MoreThanOneReplica").await?;
        condition(ns, "web", "Protected", "False", "MoreThanOneReplica").await?;
        let described = ns
            .kubectl(["describe", "handoverpolicy", "web"])
            .ok()
            .await?;
        let expected =
            "web: the Deployment has 3 replicas, but handover: Restart supports only one";
        ensure!(described.contains(expected), "{described}");
        let pod = web.pods().await?.pop().context("no pod")?;
        ns.wait_for_dry_runs(
            &pod.name,
            Expected::AllowedWith("(MoreThanOneReplica)"),
            SOON,
        )
        .await?;
        let exit = ns
            .drain(&pod.node, &["--timeout=120s"])
            .await?
            .exit(SOON)
            .await?;
        ensure!(
            exit.success()
                && exit
                    .text()
                    .contains("belay: not protected (MoreThanOneReplica)"),
            "{exit}"
        );
        ensure!(restarts(ns, "web").await? == 0);
        Ok(())
    });
}

#[test]
fn pod_that_reuses_a_held_pods_name_is_not_held() {
    test_with_belay("same-name", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let (_, victim) = protected_web(ns.web("web"), "").await?;
        ns.cordon(&victim.node).await?;
        ns.evict(&victim.name, Expected::Held).await?;
        ns.kubectl([
            "delete",
            "pod",
            &victim.name,
            "--force",
            "--grace-period=0",
            "--wait=false",
        ])
        .ok()
        .await?;
        let pods: Api<Pod> = ns.api();
        let mut spec = victim.pod.spec.clone().unwrap_or_default();
        spec.node_name = Some(victim.node.clone());
        let mut same_name_pod = Pod {
            spec: Some(spec),
            ..Pod::default()
        };
        same_name_pod.metadata.name = Some(victim.name.clone());
        same_name_pod.metadata.annotations = victim.pod.metadata.annotations.clone();
        ns.eventually(
            "a new pod is created with the held pod's name",
            SOON,
            async || {
                pods.create(&PostParams::default(), &same_name_pod).await?;
                Ok(())
            },
        )
        .await?;
        ns.eventually("the new pod is Ready", SOON, async || {
            let pod: Value = ns.get("pod", &victim.name).await?;
            let conditions = pod["status"]["conditions"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            let ready = conditions
                .iter()
                .any(|one| one["type"] == "Ready" && one["status"] == "True");
            ensure!(
                pod["metadata"]["uid"] != *victim.uid && ready,
                "{}",
                pod["status"]
            );
            Ok(())
        })
        .await?;
        // The new pod only shares the held pod's name.
        evict_until_allowed(ns, &victim).await?;
        ns.eventually("the hold has ended", SOON, async || {
            let status = hold_of(ns, &victim).await?["status"].take();
            let has_ended = status["phase"] == "Released" || status["phase"] == "Completed";
            ensure!(has_ended && status["outcome"].is_string(), "{status}");
            Ok(())
        })
        .await?;
        ensure!(holds(ns).await?.len() == 1, "the new pod got its own hold");
        Ok(())
    });
}

#[test]
fn invalid_policy_is_rejected_or_reported_in_status() {
    test_with_belay("invalid", async |ns: &Namespace| {
        let apply_policy = |spec: &str| {
            let yaml = format!(
                "apiVersion: belay.dev/v1alpha1\nkind: HandoverPolicy\nmetadata: {{name: bad}}\nspec: {spec}"
            );
            async move { ns.kubectl(["apply", "-f", "-"]).stdin(&yaml).output().await }
        };
        let table = [
            (
                "both targets",
                "{targetRef: {name: a}, selector: {matchLabels: {a: b}}}",
                "exactly one of targetRef",
            ),
            (
                "a target in another API group",
                "{targetRef: {apiVersion: batch/v1, name: a}}",
                "must be apps/v1",
            ),
            ("no target", "{}", "exactly one of targetRef"),
            (
                "an empty selector",
                "{selector: {}}",
                "selector must not be empty",
            ),
            (
                "a zero deadline",
                "{targetRef: {name: a}, readinessDeadlineSeconds: 0}",
                "readinessDeadlineSeconds",
            ),
            (
                "a mode that does not exist",
                "{targetRef: {name: a}, handover: Move}",
                "Unsupported value",
            ),
            (
                "a misspelled field",
                "{targetRef: {name: a}, onFailed: Release}",
                "unknown field",
            ),
        ];
        for (name, spec, expected) in table {
            let exit = apply_policy(spec).await?;
            ensure!(
                !exit.success() && exit.text().contains(expected),
                "{name}: {exit}"
            );
        }
        let hpa_style_target =
            apply_policy("{targetRef: {apiVersion: apps/v1, kind: Deployment, name: a}}").await?;
        ensure!(hpa_style_target.success(), "{hpa_style_target}");
        // The status reports errors that the schema cannot detect.
        ns.apply(
            "apiVersion: belay.dev/v1alpha1\nkind: HandoverPolicy\nmetadata: {name: odd}\nspec: {selector: \
             {matchExpressions: [{key: app, operator: Sometimes, values: [web]}]}}",
        )
        .await?;
        condition(ns, "odd", "Protected", "False", "InvalidPolicy").await?;
        ns.apply(&policy("nobody", "")).await?;
        condition(ns, "nobody", "Protected", "False", "TargetNotFound").await?;
        let described = ns
            .kubectl(["describe", "handoverpolicy", "odd"])
            .ok()
            .await?;
        ensure!(
            described.contains("not a valid label selector"),
            "{described}"
        );
        Ok(())
    });
}

#[test]
fn unschedulable_restart_is_rolled_back_and_blocks_no_rollout() {
    test_with_belay("one-node", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let (web, victim) = protected_web(ns.web("web"), &awaiting_capacity("Restart")).await?;
        expire_unschedulable_restart(ns, &victim).await?;

        evict_until_allowed(ns, &victim).await?;
        events_with(ns, "web", &["HandoverRolledBack"]).await?;
        ns.uncordon(&victim.node).await?;
        ns.eventually(
            "the restart is rolled back and the Deployment is available",
            SOON,
            async || {
                ensure!(
                    restart_annotation(ns, "web").await?.is_null(),
                    "the restart annotation remains"
                );
                let pod = web.only_pod().await?;
                ensure!(
                    pod.uid != victim.uid && web.pods().await?.len() == 1,
                    "{} is old or not the only pod",
                    pod.name
                );
                Ok(())
            },
        )
        .await?;
        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "Expired", "{hold}");
        ensure!(
            hold["status"]["message"]
                .as_str()
                .unwrap_or_default()
                .contains("rolling back the restart"),
            "{hold}"
        );
        web.roll_out("2").await?;
        web.available(SOON).await?;
        ensure!(restarts(ns, "web").await? == 1);
        Ok(())
    });
}

#[test]
fn replacement_uses_the_same_node_if_no_other_exists() {
    test_with_belay("same-node", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let (_, victim) = protected_web(ns.web("web"), "").await?;
        evict_until_allowed(ns, &victim).await?;
        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        Ok(())
    });
}
