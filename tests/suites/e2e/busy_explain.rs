//! Runs `belay explain pod` against the cluster, with text and JSON output.

use anyhow::{Context as _, bail, ensure};
use belay_e2e::arc::{ArcSimulator, Listener};
use belay_e2e::world::{Namespace, SLOW_READ};
use serde_json::{Value, json};

use crate::busy_support::{
    BUSY, DESCHEDULER, HELD_AS_BUSY, IDLE, KARPENTER, SAFE, SINCE, WORKING, governed_by,
    patch_metadata, set_activity, wait_for_hints, worker,
};
use crate::support::{SOON, events, hold_in_phase, test_with_belay};

#[test]
fn explain_shows_state_expression_and_eviction_clients() {
    test_with_belay("explain", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc.create_set("linux", &governed_by("allow")).await?;
        let runners = arc.create_runners(&set, 2, SOON).await?;
        let [busy, idle] = runners.as_slice() else {
            bail!("{runners:?}")
        };
        arc.assign(busy, Listener::Old).await?;
        wait_for_hints(ns, busy, WORKING, &[]).await?;
        ns.evict(busy, HELD_AS_BUSY).await?;
        hold_in_phase(ns, &ns.pod_info(busy).await?, "Active").await?;

        let report = explain_json(ns, busy).await?;
        let state = &report["state"];
        ensure!(
            state["state"] == "Busy" && state["rule"] == "arc-allow",
            "{state}"
        );
        ensure!(
            state["expression"]
                .as_str()
                .is_some_and(|text| text.contains("jobRequestId")),
            "{state}"
        );
        ensure!(
            state["owner"]
                .as_str()
                .is_some_and(|owner| owner.contains(busy.as_str())),
            "{state}"
        );
        for key in [SAFE, KARPENTER, DESCHEDULER, BUSY, SINCE] {
            let hint = hint(&report, key)?;
            ensure!(
                hint["owner"] == "Belay" && hint["aboutToBe"].is_null(),
                "{hint}"
            );
        }
        ensure!(hint(&report, SAFE)?["value"] == "false", "{report:#}");
        ensure!(
            report["eviction"]["held"] == true && report["eviction"]["reason"] == "PodBusy",
            "{report:#}"
        );
        let holds = report["holds"].as_array().context("no holds")?;
        ensure!(
            holds.len() == 1
                && holds[0]["reason"] == "Busy"
                && holds[0]["evictor"] == "belay-admin",
            "{holds:#?}"
        );
        ensure_prediction(
            &report,
            "Cluster Autoscaler",
            "Stays",
            SAFE.rsplit('/').next().unwrap_or_default(),
        )?;
        ensure_prediction(&report, "Karpenter", "Stays", "do-not-disrupt")?;
        ensure_prediction(&report, "kubectl drain", "Waits", "")?;
        ensure!(report["unread"].is_null(), "{report:#}");
        let text = explain_text(ns, busy).await?;
        for expected in [
            "State: Busy (rule arc-allow)",
            "is true",
            "jobRequestId",
            "Eviction now: held (PodBusy)",
            "at the latest",
            "EvictionHold",
            "annotation karpenter.sh/do-not-disrupt",
            "label belay.dev/busy",
            "Belay",
            "Cluster Autoscaler",
            "kubectl drain",
        ] {
            ensure!(text.contains(expected), "no {expected:?} in\n{text}");
        }

        wait_for_hints(ns, idle, IDLE, &[]).await?;
        let report = explain_json(ns, idle).await?;
        ensure!(
            report["state"]["state"] == "Idle" && report["state"]["expression"].is_null(),
            "{report:#}"
        );
        ensure!(
            report["eviction"]["held"] == false && report["eviction"]["reason"] == "Idle",
            "{report:#}"
        );
        ensure!(
            report["hints"]
                .as_array()
                .is_some_and(|hints| hints.len() == 1),
            "{report:#}"
        );
        ensure!(report["holds"] == json!([]), "{report:#}");
        ensure_prediction(&report, "Cluster Autoscaler", "Goes", "safe-to-evict")?;
        ensure_prediction(&report, "kubectl drain", "Goes", "")?;
        let text = explain_text(ns, idle).await?;
        ensure!(
            text.contains("State: Idle") && text.contains("no state expression is true"),
            "{text}"
        );
        ensure!(text.contains("Eviction now: allowed (Idle)"), "{text}");
        Ok(())
    });
}

#[test]
fn explain_attributes_a_changed_hint_to_another_client() {
    test_with_belay("explain-foreign", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "worker", "patient", "working").await?;
        patch_metadata(ns, "worker", json!({ "annotations": { SAFE: "true" } })).await?;
        ns.eventually("Belay stops managing the hint", SOON, async || {
            let pod_events = events(ns, "worker").await?;
            ensure!(
                pod_events
                    .iter()
                    .any(|event| event.starts_with("HintConflict")),
                "{pod_events:#?}"
            );
            Ok(())
        })
        .await?;
        let report = explain_json(ns, "worker").await?;
        ensure!(
            hint(&report, SAFE)?["owner"] == "Other" && hint(&report, SAFE)?["value"] == "true",
            "{report:#}"
        );
        ensure!(hint(&report, KARPENTER)?["owner"] == "Belay", "{report:#}");
        // Cluster Autoscaler reads the value regardless of who set it. Belay still holds the eviction.
        ensure_prediction(&report, "Cluster Autoscaler", "Waits", "safe-to-evict")?;
        let text = explain_text(ns, "worker").await?;
        let line = text
            .lines()
            .find(|line| line.contains(SAFE))
            .context("the output has no safe-to-evict line")?;
        ensure!(line.ends_with("Other"), "{line}");
        set_activity(ns, "worker", "ending").await?;
        Ok(())
    });
}

#[test]
fn explain_handles_unselected_and_missing_pods() {
    test_with_belay("explain-other", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ns.pod(json!({ "metadata": { "name": "other" } })).await?;
        ns.ready("other", SOON).await?;
        let report = explain_json(ns, "other").await?;
        ensure!(
            report["state"].is_null() && report["hints"] == json!([]),
            "{report:#}"
        );
        ensure!(report["eviction"]["held"] == false, "{report:#}");
        ensure!(
            explain_text(ns, "other")
                .await?
                .contains("no busy rule selects this pod")
        );
        let exit = ns
            .cluster()
            .belay()
            .await?
            .run(["explain", "pod", &format!("{}/nobody", ns.name())])
            .await?;
        let exit = exit.output().await?;
        ensure!(
            exit.code == Some(1) && exit.text().contains("nobody"),
            "{exit}"
        );
        Ok(())
    });
}

/// Runs `belay explain pod` until its reads are in time.
async fn explain(ns: &Namespace, args: &[&str]) -> anyhow::Result<String> {
    let belay = ns.cluster().belay().await?;
    ns.eventually("explain reads the pod's state", SOON, async || {
        let output = belay
            .run([&["explain", "pod"], args].concat())
            .await?
            .ok()
            .await;
        // The text output wraps lines.
        let words: Vec<&str> = output
            .iter()
            .flat_map(|text| text.split_whitespace())
            .collect();
        ensure!(!words.join(" ").contains(SLOW_READ), "{output:?}");
        Ok(output)
    })
    .await?
}

/// Runs `belay explain pod NS/POD -o json`.
async fn explain_json(ns: &Namespace, pod: &str) -> anyhow::Result<Value> {
    let text = explain(ns, &[&format!("{}/{pod}", ns.name()), "-o", "json"]).await?;
    serde_json::from_str(&text).with_context(|| format!("the output is not JSON: {text}"))
}

/// Runs `belay explain pod POD -n NS`.
async fn explain_text(ns: &Namespace, pod: &str) -> anyhow::Result<String> {
    explain(ns, &[pod, "-n", ns.name()]).await
}

/// Returns the report's entry for a hint.
fn hint<'a>(report: &'a Value, key: &str) -> anyhow::Result<&'a Value> {
    let (kind, name) = match key.strip_prefix("label:") {
        Some(label) => ("label", label),
        None => ("annotation", key),
    };
    let hints = report["hints"].as_array().context("no hints")?;
    let entry = hints
        .iter()
        .find(|hint| hint["kind"] == kind && hint["key"] == name);
    entry.with_context(|| format!("the report omits {key}: {hints:#?}"))
}

/// Checks an eviction client's predicted verdict, and that the reason contains `because`.
fn ensure_prediction(
    report: &Value,
    client: &str,
    verdict: &str,
    because: &str,
) -> anyhow::Result<()> {
    let predictions = report["removers"].as_array().context("no removers")?;
    let prediction = predictions
        .iter()
        .find(|prediction| prediction["remover"] == client)
        .with_context(|| format!("no {client}: {predictions:#?}"))?;
    ensure!(prediction["verdict"] == verdict, "{prediction:#}");
    ensure!(
        prediction["because"]
            .as_str()
            .is_some_and(|why| why.contains(because)),
        "{prediction:#}"
    );
    Ok(())
}
