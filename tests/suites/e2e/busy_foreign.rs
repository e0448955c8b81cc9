//! Belay never modifies hints that other clients set, and restores its own hints if they are removed.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use belay_e2e::arc::{ArcSimulator, Listener};
use belay_e2e::world::Namespace;
use serde_json::{Value, json};

use crate::busy_support::{
    ANY_TIME, BUSY, DESCHEDULER, IDLE, KARPENTER, NOTHING, RULE, SAFE, SINCE, WORKING,
    ensure_hints, mark, patch_metadata, record, set_activity, wait_for_hints, worker, written_pods,
};
use crate::support::{SOON, events, test_with_belay};

#[test]
fn hint_set_on_the_pod_is_never_modified() {
    test_with_belay("in-the-pod", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let theirs = [(SAFE, "false"), (BUSY, "false"), (KARPENTER, "2h")];
        let pod = ns
            .pod(json!({ "metadata": {
                "name": "worker",
                "labels": { RULE: "patient", "belay.dev/busy": "false" },
                "annotations": { SAFE: "false", KARPENTER: "2h" },
            } }))
            .await?;
        ensure_hints(&pod, NOTHING, &theirs)?;
        set_activity(ns, "worker", "working").await?;
        wait_for_hints(
            ns,
            "worker",
            &[(DESCHEDULER, "true"), (SINCE, ANY_TIME)],
            &theirs,
        )
        .await?;
        set_activity(ns, "worker", "ending").await?;
        wait_for_hints(ns, "worker", NOTHING, &theirs).await?;
        ensure!(written_pods(ns)?.len() == 2, "{:?}", written_pods(ns)?);
        Ok(())
    });
}

#[test]
fn hint_set_in_the_runner_template_is_never_modified() {
    test_with_belay("in-the-template", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let arc = ArcSimulator::start(ns).await?;
        let set = arc
            .create_set(
                "linux",
                &json!({ "metadata": { "annotations": { SAFE: "true" } } }),
            )
            .await?;
        let names = arc.create_runners(&set, 1, SOON).await?;
        let name = names.first().context("no runner")?;
        let theirs = [(SAFE, "true")];
        ensure_hints(&ns.pod_info(name).await?, NOTHING, &theirs)?;
        arc.assign(name, Listener::New).await?;
        let ours: Vec<_> = WORKING
            .iter()
            .copied()
            .filter(|(key, _)| *key != SAFE)
            .collect();
        wait_for_hints(ns, name, &ours, &theirs).await?;
        Ok(())
    });
}

#[test]
fn removed_hint_is_restored_until_the_third_removal() {
    test_with_belay("stripped", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "worker", "patient", "working").await?;
        for round in 1..=2 {
            ns.kubectl(["annotate", "pod", "worker", &format!("{KARPENTER}-")])
                .ok()
                .await?;
            wait_for_hints(ns, "worker", WORKING, &[])
                .await
                .with_context(|| format!("round {round}"))?;
        }
        ns.kubectl(["annotate", "pod", "worker", &format!("{KARPENTER}-")])
            .ok()
            .await?;
        wait_for_conflict(ns, KARPENTER).await?;
        let pod = ns.pod_info("worker").await?;
        let given_up = record(&pod)?.get(KARPENTER).cloned();
        ensure!(
            given_up == Some(None) && mark(&pod, KARPENTER).is_none(),
            "{:?}",
            record(&pod)?
        );
        // Belay still manages the other hints, but not the one that was removed repeatedly.
        set_activity(ns, "worker", "ending").await?;
        let expected: BTreeMap<_, _> = [
            (SAFE.to_owned(), Some("true".to_owned())),
            (KARPENTER.to_owned(), None),
        ]
        .into_iter()
        .collect();
        ns.eventually("the other hints are updated", SOON, async || {
            let pod = ns.pod_info("worker").await?;
            ensure!(
                record(&pod)? == expected && mark(&pod, BUSY).is_none(),
                "{:?}",
                record(&pod)?
            );
            Ok(())
        })
        .await
    });
}

#[test]
fn hints_removed_together_are_restored_in_one_write() {
    test_with_belay("stripped-all", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "worker", "patient", "working").await?;
        ns.ready("worker", SOON).await?;
        let nulls = |keys: &[&str]| {
            keys.iter()
                .map(|key| ((*key).to_owned(), Value::Null))
                .collect::<Value>()
        };
        let annotations = nulls(&[SAFE, KARPENTER, DESCHEDULER]);
        patch_metadata(
            ns,
            "worker",
            json!({ "annotations": annotations, "labels": { "belay.dev/busy": null } }),
        )
        .await?;
        wait_for_hints(ns, "worker", WORKING, &[]).await?;
        ensure!(written_pods(ns)? == ["worker"], "{:?}", written_pods(ns)?);
        Ok(())
    });
}

#[test]
fn changed_hint_is_no_longer_managed_and_emits_an_event() {
    test_with_belay("changed", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "worker", "patient", "working").await?;
        patch_metadata(ns, "worker", json!({ "annotations": { SAFE: "true" } })).await?;
        wait_for_conflict(ns, SAFE).await?;
        let theirs = [(SAFE, "true")];
        let ours: Vec<_> = WORKING
            .iter()
            .copied()
            .filter(|(key, _)| *key != SAFE)
            .collect();
        wait_for_hints(ns, "worker", &ours, &theirs).await?;
        set_activity(ns, "worker", "ending").await?;
        wait_for_hints(ns, "worker", NOTHING, &theirs).await?;
        // The hint remains the other client's, even if it has the value that Belay would write.
        patch_metadata(ns, "worker", json!({ "annotations": { SAFE: "false" } })).await?;
        set_activity(ns, "worker", "working").await?;
        wait_for_hints(ns, "worker", &ours, &[(SAFE, "false")]).await?;
        Ok(())
    });
}

#[test]
fn invalid_record_makes_existing_hints_foreign() {
    test_with_belay("no-record", async |ns: &Namespace| {
        ns.nodes(1).await?;
        ensure_hints(
            &worker(ns, "worker", "patient", "nothing").await?,
            IDLE,
            &[],
        )?;
        patch_metadata(
            ns,
            "worker",
            json!({ "annotations": { "belay.dev/managed": "{broken" } }),
        )
        .await?;
        set_activity(ns, "worker", "working").await?;
        let theirs = [(SAFE, "true")];
        let ours: Vec<_> = WORKING
            .iter()
            .copied()
            .filter(|(key, _)| *key != SAFE)
            .collect();
        wait_for_hints(ns, "worker", &ours, &theirs).await?;
        Ok(())
    });
}

/// Waits for exactly one `HintConflict` Event about `key`.
async fn wait_for_conflict(ns: &Namespace, key: &str) -> anyhow::Result<()> {
    ns.eventually("an Event reports the conflict", SOON, async || {
        let pod_events = events(ns, "worker").await?;
        let count = pod_events
            .iter()
            .filter(|event| event.starts_with("HintConflict") && event.contains(key))
            .count();
        ensure!(count == 1, "{pod_events:#?}");
        Ok(())
    })
    .await
}
