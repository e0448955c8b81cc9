//! A hold lasts until another pod is available, even if the Deployment changes in the meantime.

use anyhow::ensure;
use belay_e2e::world::{Namespace, PodInfo, Workload};

use crate::setbacks::stage::{
    ends_as, handed_over_to_new_node, held_with, rollout, setback, stays_held, without_capacity,
};
use crate::support::{events_with, evict_until_allowed, hold_in_phase};

/// Runs an action while the replacement is unschedulable. The pod must stay held until a node is added.
fn hold_survives(
    name: &str,
    interfere: impl AsyncFnOnce(&Namespace, &Workload, &PodInfo) -> anyhow::Result<()>,
) {
    setback(name, async |ns: &Namespace| {
        let (web, victim) = without_capacity(ns.web("web"), "").await?;
        held_with(ns, &victim, "is unschedulable").await?;
        interfere(ns, &web, &victim).await?;
        stays_held(ns, &victim).await?;
        handed_over_to_new_node(ns, &victim).await
    });
}

#[test]
fn a_hold_outlasts_the_progress_deadline() {
    hold_survives("progress", async |ns, web, _| {
        // The value must exceed the `minReadySeconds` that Belay sets during the handover.
        web.patch(serde_json::json!({"spec": {"progressDeadlineSeconds": 4}}))
            .await?;
        ns.kubectl([
            "wait",
            "deployment/web",
            "--for=condition=Progressing=False",
            "--timeout=60s",
        ])
        .ok()
        .await
        .map(drop)
    });
}

#[test]
fn a_hold_outlasts_a_pause() {
    hold_survives("pause", async |ns, _, _| {
        rollout(ns, "pause").await.map(drop)
    });
}

#[test]
fn a_hold_outlasts_a_second_replica_that_has_yet_to_start() {
    hold_survives("scaled-up", async |_, web, _| web.scale(2).await.map(drop));
}

#[test]
fn a_hold_outlasts_one_undo() {
    hold_survives("undone", async |ns, _, _| {
        rollout(ns, "undo").await?;
        events_with(ns, "web", &["RestartRenewed"]).await.map(drop)
    });
}

#[test]
fn a_pod_that_is_opted_out_and_in_again_is_held_again() {
    hold_survives("off-and-on", async |ns, web, victim| {
        ns.kubectl(["annotate", "deployment/web", "belay.dev/handover=Off"])
            .ok()
            .await?;
        ends_as(ns, victim, "NotNeeded").await?;
        web.available(crate::support::SOON).await?;
        ns.kubectl(["annotate", "deployment/web", "belay.dev/handover-"])
            .ok()
            .await?;
        crate::support::protected(ns, "web").await?;
        held_with(ns, victim, "is unschedulable").await?;
        hold_in_phase(ns, victim, "Active").await.map(drop)
    });
}

#[test]
fn second_undo_ends_handover() {
    setback("undone-twice", async |ns: &Namespace| {
        let (web, victim) = without_capacity(ns.web("web"), "").await?;
        for reason in ["HandoverStarted", "RestartRenewed"] {
            held_with(ns, &victim, "belay: holding").await?;
            events_with(ns, "web", &[reason]).await?;
            held_with(ns, &victim, "is unschedulable").await?;
            rollout(ns, "undo").await?;
        }
        ends_as(ns, &victim, "Reverted").await?;
        events_with(ns, "web", &["HandoverFailed"]).await?;
        let annotations = web
            .deployment()
            .await?
            .spec
            .template
            .metadata
            .and_then(|meta| meta.annotations);
        ensure!(
            !annotations
                .unwrap_or_default()
                .contains_key("belay.dev/restart"),
            "Belay made a third restart"
        );
        evict_until_allowed(ns, &victim).await
    });
}
