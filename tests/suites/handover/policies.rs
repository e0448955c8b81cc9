//! With `admissionPolicy.enabled`, only Belay can change its records, and normal operations on those objects still work.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::keda;
use belay_e2e::world::{Cluster, Namespace, Options, Web, merge, test_on};
use serde_json::{Value, json};

use crate::busy_support;
use crate::handover::scene::{Scene, only_node, web};
use crate::handover::stage::values;
use crate::handover::surge::{self, PATIENCE};
use crate::support::{SOON, hold_in_phase, protected_web, restarts};

/// The prefix that the API server puts before the policy's message.
const RECORDS_POLICY: &str = "ValidatingAdmissionPolicy 'belay-records'";

/// Returns chart values that enable all features and the admission policies.
fn all_features() -> anyhow::Result<Value> {
    let mut merged = values();
    merge(&mut merged, &busy_support::values()?);
    merge(
        &mut merged,
        &json!({ "admissionPolicy": { "enabled": true }, "deletionCost": { "enabled": true } }),
    );
    Ok(merged)
}

/// Runs kubectl and checks that it fails with output that contains all of `fragments`.
async fn ensure_denied(ns: &Namespace, args: &[&str], fragments: &[&str]) -> anyhow::Result<()> {
    let exit = ns.kubectl(args).output().await?;
    let exit_text = exit.to_string();
    ensure!(!exit.success(), "{args:?} was allowed");
    for fragment in fragments {
        ensure!(
            exit_text.contains(fragment),
            "{args:?}: `{fragment}` is not in: {exit_text}"
        );
    }
    Ok(())
}

async fn ensure_allowed(ns: &Namespace, args: &[&str]) -> anyhow::Result<()> {
    ns.kubectl(args).ok().await.map(drop)
}

#[test]
fn policy_protects_records() {
    let cluster = Cluster::start(Options {
        type_checks_policies: true,
        ..Options::default()
    })
    .unwrap();
    test_on(&cluster, "policies", async |ns: &Namespace| {
        keda::install_crd(&cluster).await?;
        for crds in busy_support::PRESET_CRDS {
            cluster.install_crds(crds).await?;
        }
        let belay = cluster.install_belay(all_features()?).await?;
        wait_for_policies(ns).await?;

        busy_pod_record_is_protected(ns).await?;
        let deployment_ns = cluster.namespace("policies-solo").await?;
        restart_and_rollouts_are_allowed(&deployment_ns).await?;
        for scaler_resource in ["deployment", "horizontalpodautoscaler"] {
            let other = cluster
                .namespace(&format!("policies-{scaler_resource}"))
                .await?;
            surge_is_allowed(&other, scaler_resource).await?;
        }
        keda_annotation_copy_is_allowed(ns).await?;

        belay.uninstall().await?;
        let pod = ns.pod_info("busy").await?.pod;
        let remaining = serde_json::to_string(&pod.metadata.annotations)?;
        ensure!(
            !remaining.contains("belay.dev/"),
            "Belay's annotations remain after the uninstall: {remaining}"
        );
        ns.eventually("the policies are gone", SOON, async || {
            ensure_allowed(ns, &["annotate", "pod", "busy", "belay.dev/managed={}"]).await
        })
        .await
    });
}

/// Waits until the policies take effect, and checks that their expressions have no type-checking warnings.
async fn wait_for_policies(ns: &Namespace) -> anyhow::Result<()> {
    ns.nodes(1).await?;
    busy_support::worker(ns, "marked", "none", "nothing").await?;
    ns.eventually("a forged record is denied", SOON, async || {
        ensure_denied(
            ns,
            &[
                "annotate",
                "--dry-run=server",
                "pod",
                "marked",
                "belay.dev/managed={}",
            ],
            &[RECORDS_POLICY],
        )
        .await
    })
    .await?;
    ns.eventually("the expressions are checked", SOON, async || {
        for policy in ["belay-records", "belay-limits"] {
            let policy = ns.get("validatingadmissionpolicy", policy).await?;
            let (observed, current) = (
                &policy["status"]["observedGeneration"],
                &policy["metadata"]["generation"],
            );
            ensure!(
                observed == current,
                "observedGeneration is {observed}, expected {current}"
            );
            let warnings = &policy["status"]["typeChecking"]["expressionWarnings"];
            ensure!(warnings.is_null(), "{warnings}");
        }
        Ok(())
    })
    .await
}

async fn busy_pod_record_is_protected(ns: &Namespace) -> anyhow::Result<()> {
    busy_support::worker(ns, "busy", "patient", "idle").await?;
    ns.ready("busy", SOON).await?;
    busy_support::wait_for_hints(ns, "busy", busy_support::IDLE, busy_support::NOTHING).await?;
    busy_support::set_activity(ns, "busy", "working").await?;
    busy_support::wait_for_hints(ns, "busy", busy_support::WORKING, busy_support::NOTHING).await?;
    let denial = "only Belay writes the annotation belay.dev/managed";
    ensure_denied(
        ns,
        &["annotate", "pod", "busy", "belay.dev/managed-"],
        &[RECORDS_POLICY, denial],
    )
    .await?;
    let remove_both = [
        "annotate",
        "pod",
        "busy",
        "belay.dev/managed-",
        "belay.dev/busy-since-",
    ];
    ensure_denied(
        ns,
        &remove_both,
        &["belay.dev/managed, belay.dev/busy-since"],
    )
    .await?;
    ensure_denied(
        ns,
        &["label", "pod", "busy", "belay.dev/busy-"],
        &["only Belay writes the label belay.dev/busy"],
    )
    .await?;
    // Any client can change other systems' annotations and unrelated metadata.
    ensure_allowed(
        ns,
        &[
            "annotate",
            "--overwrite",
            "pod",
            "busy",
            "karpenter.sh/do-not-disrupt=false",
            "example.com/x=y",
        ],
    )
    .await?;
    ensure_allowed(ns, &["label", "pod", "busy", "example.com/x=y"]).await
}

async fn restart_and_rollouts_are_allowed(ns: &Namespace) -> anyhow::Result<()> {
    let solo = ns.web("solo").ready_after(Duration::from_secs(1));
    ns.nodes(1).await?;
    let (solo, _) = protected_web(solo, "").await?;
    solo.roll_out("2").await?;
    solo.available(PATIENCE).await?;
    let victim = solo.only_pod().await?;
    ns.nodes(1).await?;
    let exit = ns
        .drain(&victim.node, &["--timeout=120s"])
        .await?
        .exit(PATIENCE)
        .await?;
    ensure!(exit.success(), "{exit}");
    hold_in_phase(ns, &victim, "Completed").await?;
    ensure!(
        restarts(ns, "solo").await? == 1,
        "expected exactly one restart"
    );

    let denial = "only Belay writes the annotation belay.dev/handovers";
    ensure_denied(
        ns,
        &["annotate", "deployment", "solo", "belay.dev/handovers-"],
        &[RECORDS_POLICY, denial],
    )
    .await?;
    ensure_denied(
        ns,
        &["annotate", "deployment", "solo", "belay.dev/surge={}"],
        &[RECORDS_POLICY, "belay.dev/surge"],
    )
    .await?;
    ensure_allowed(
        ns,
        &["annotate", "deployment", "solo", "belay.dev/handover=Off"],
    )
    .await?;
    ensure_allowed(ns, &["scale", "deployment", "solo", "--replicas=2"]).await?;
    ensure_allowed(ns, &["scale", "deployment", "solo", "--replicas=1"]).await?;
    ensure_allowed(ns, &["rollout", "restart", "deployment", "solo"]).await?;
    // The rollback restores the first ReplicaSet's annotations, which have no handover record.
    ensure_allowed(
        ns,
        &["rollout", "undo", "deployment", "solo", "--to-revision=1"],
    )
    .await?;
    ensure!(
        restarts(ns, "solo").await? == 0,
        "the rollback did not restore the old annotations"
    );
    solo.available(PATIENCE).await.map(drop)
}

async fn surge_is_allowed(ns: &Namespace, scaler_resource: &str) -> anyhow::Result<()> {
    ns.nodes(1).await?;
    let builder: Web<'_> = web(ns, 2).ready_after(Duration::from_secs(1));
    if scaler_resource == "horizontalpodautoscaler" {
        ns.apply(
            "apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {name: web}\nspec:\n  minReplicas: 2\n  \
             maxReplicas: 6\n  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}",
        )
        .await?;
    }
    let scene = Scene::create(builder, "handover: Scale").await?;
    let node = only_node(&scene.pods)?;
    ns.nodes(1).await?;
    let drain = ns.drain(&node, &["--timeout=180s"]).await?;
    let record = surge::begun(ns, scaler_resource, "web").await?;
    ensure!(record["original"] == 2, "{record}");
    // The write is denied whether or not the record still exists.
    let forged = [
        "annotate",
        "--overwrite",
        scaler_resource,
        "web",
        "belay.dev/surge={}",
    ];
    ensure_denied(
        ns,
        &forged,
        &[
            RECORDS_POLICY,
            "only Belay writes the annotation belay.dev/surge",
        ],
    )
    .await?;
    let exit = drain.exit(PATIENCE).await?;
    ensure!(exit.success(), "{exit}");
    ns.eventually("the surge has ended", PATIENCE, async || {
        surge::ensure_none(ns, scaler_resource, "web").await
    })
    .await?;
    let final_pods = scene.at_rest().await?;
    scene.ensure_moved(&final_pods, &[&node])
}

/// Checks that KEDA can copy all annotations from a ScaledObject to its HorizontalPodAutoscaler.
async fn keda_annotation_copy_is_allowed(ns: &Namespace) -> anyhow::Result<()> {
    ns.apply(
        "apiVersion: keda.sh/v1alpha1\nkind: ScaledObject\nmetadata: {name: web}\nspec:\n  scaleTargetRef: {name: none}\n  \
         triggers: [{type: cpu, metadata: {value: \"60\"}}]",
    )
    .await?;
    let scaled = ns.get("scaledobject", "web").await?;
    let uid = scaled["metadata"]["uid"].as_str().unwrap_or_default();
    ns.apply(&format!(
        "apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata:\n  name: keda-hpa-web\n  ownerReferences: \
         [{{apiVersion: keda.sh/v1alpha1, kind: ScaledObject, name: web, uid: {uid}, controller: true}}]\nspec:\n  \
         maxReplicas: 6\n  scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: none}}"
    ))
    .await?;
    ensure_denied(
        ns,
        &["annotate", "scaledobject", "web", "belay.dev/surge={}"],
        &[RECORDS_POLICY],
    )
    .await?;
    ensure_allowed(
        ns,
        &[
            "annotate",
            "horizontalpodautoscaler",
            "keda-hpa-web",
            "belay.dev/surge={}",
        ],
    )
    .await?;
    keda_exception_cannot_forge_records(ns, uid).await
}

/// Checks that adding or removing a ScaledObject owner reference does not allow forging a record.
async fn keda_exception_cannot_forge_records(ns: &Namespace, uid: &str) -> anyhow::Result<()> {
    ns.apply(
        "apiVersion: autoscaling/v2\nkind: HorizontalPodAutoscaler\nmetadata: {name: own}\nspec:\n  maxReplicas: 6\n  \
         scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: none}",
    )
    .await?;
    web(ns, 1).create().await?;
    let owner = |controller: bool| {
        json!([{ "apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "web", "uid": uid,
            "controller": controller }])
    };
    let surge = json!({ "belay.dev/surge": "{}" });
    let record = json!({ "belay.dev/managed": "{}" });
    let forged = [
        (
            "pod/busy",
            json!({ "ownerReferences": owner(false), "annotations": record }),
        ),
        (
            "pod/busy",
            json!({ "ownerReferences": owner(false), "labels": { "belay.dev/busy": null } }),
        ),
        (
            "deployment/web",
            json!({ "ownerReferences": owner(true), "annotations": surge }),
        ),
        (
            "horizontalpodautoscaler/own",
            json!({ "ownerReferences": owner(false), "annotations": surge }),
        ),
        // Without the owner reference, Belay would stop ignoring the copied record.
        (
            "horizontalpodautoscaler/keda-hpa-web",
            json!({ "ownerReferences": null }),
        ),
    ];
    for (object, metadata) in &forged {
        let patch = json!({ "metadata": metadata }).to_string();
        ensure_denied(
            ns,
            &["patch", object, "--type=merge", "--patch", &patch],
            &[RECORDS_POLICY],
        )
        .await?;
    }
    // The status subresource is protected too.
    for object in ["pod/busy", "deployment/web", "horizontalpodautoscaler/own"] {
        let patch =
            json!({ "metadata": { "annotations": { "belay.dev/surge": "{}" } } }).to_string();
        ensure_denied(
            ns,
            &[
                "patch",
                object,
                "--subresource=status",
                "--type=merge",
                "--patch",
                &patch,
            ],
            &[RECORDS_POLICY],
        )
        .await?;
    }
    Ok(())
}
