//! If Karpenter also writes deletion costs, Belay pauses, reports the pause, and resumes after Karpenter stops.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::karpenter::Karpenter;
use belay_e2e::world::{Belay, PodInfo};
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::Api;
use kube::api::{DeleteParams, ListParams};

use crate::karpenter::scene::{PATIENCE, Scene, counted};
use crate::karpenter::values::{cost, ensure_ranked_except, has_belay_cost, record};
use crate::karpenter::writes::{GATE, wait_for_passes};

/// Checks that Belay pauses and resumes. All pods must already have Belay's deletion costs.
pub(crate) async fn belay_pauses_for_karpenter(
    scene: &Scene<'_>,
    belay: &Belay,
    period: Duration,
) -> anyhow::Result<()> {
    let ns = scene.ns;
    let karpenter = Karpenter::start(ns.cluster(), &[GATE]).await?;
    let paused_node_names = ns
        .eventually("Belay pauses for at least one node", PATIENCE, async || {
            let told = nodes_with_event(scene, "DeletionCostStoodDown").await?;
            let paused_count = paused_nodes(belay).await?;
            ensure!(
                paused_count > 0 && told.len() == paused_count,
                "paused for {paused_count} nodes, with Events for {told:?}"
            );
            Ok(told)
        })
        .await?;
    // After a conflict, Karpenter retries a pod a minute later, so some pods may not have its value yet.
    let foreign_costs = ns
        .eventually(
            "Belay stops managing the cost of every pod",
            PATIENCE,
            async || {
                let pods = scene.pods().await?;
                let managed = pods.iter().filter(|pod| record(pod).is_some()).count();
                ensure!(
                    managed == 0,
                    "{managed} pods have a record of Belay's value"
                );
                Ok(pods.iter().filter(|pod| cost(pod).is_some()).count())
            },
        )
        .await?;
    ensure!(
        foreign_costs > 0,
        "no pod has a deletion cost from Karpenter"
    );
    // From now on Belay writes nothing, even to new pods.
    wait_for_passes(scene, belay, 2).await?;
    let writes_before = ns.pod_writes()?.len();
    let replacement = replace_pod_on(scene, &paused_node_names).await?;
    wait_for_passes(scene, belay, 2).await?;
    let writes = ns.pod_writes()?.split_off(writes_before);
    ensure!(writes.is_empty(), "while paused, Belay wrote {writes:?}");
    let new_pod = ns.pod_info(&replacement.name).await?;
    ensure!(
        !has_belay_cost(&new_pod),
        "while paused, Belay gave {} the cost {:?}",
        new_pod.name,
        cost(&new_pod)
    );
    karpenter.stop().await;
    ns.eventually("Belay resumes", PATIENCE + period, async || {
        let paused_count = paused_nodes(belay).await?;
        ensure!(paused_count == 0, "still paused for {paused_count} nodes");
        let told = nodes_with_event(scene, "DeletionCostResumed").await?;
        ensure!(
            paused_node_names.is_subset(&told),
            "only {told:?} have a DeletionCostResumed Event"
        );
        Ok(())
    })
    .await?;
    // Pods with Karpenter's leftover values would be deleted before those with Belay's. Belay does not remove these
    // values, so remove them as a user would.
    scene.clear().await?;
    ns.eventually(
        "all pods have Belay's deletion costs",
        PATIENCE,
        async || {
            let pods = scene.pods().await?;
            ensure!(
                pods.iter().all(has_belay_cost),
                "some pods lack Belay's deletion cost"
            );
            ensure_ranked_except(&pods, &[])
        },
    )
    .await
    .map(drop)
}

async fn paused_nodes(belay: &Belay) -> anyhow::Result<usize> {
    Ok(counted(belay, "belay_deletion_cost_stood_down", "kind=\"Node\"").await? as usize)
}

/// Returns the nodes that have an Event with this reason.
async fn nodes_with_event(scene: &Scene<'_>, reason: &str) -> anyhow::Result<BTreeSet<String>> {
    let events: Api<Event> = Api::namespaced(scene.ns.cluster().client().clone(), "default");
    let events = events.list(&ListParams::default()).await?.items;
    let matching = events
        .into_iter()
        .filter(|event| event.reason.as_deref() == Some(reason));
    Ok(matching
        .filter_map(|event| event.involved_object.name)
        .collect())
}

/// Deletes a pod on one of the nodes, and returns its replacement once that is Ready.
async fn replace_pod_on(scene: &Scene<'_>, nodes: &BTreeSet<String>) -> anyhow::Result<PodInfo> {
    let before = scene.pods().await?;
    let old_pod = before
        .iter()
        .find(|pod| nodes.contains(&pod.node))
        .context("no pods on these nodes")?;
    scene
        .ns
        .api::<Pod>()
        .delete(&old_pod.name, &DeleteParams::default())
        .await?;
    scene
        .ns
        .eventually(
            "the deleted pod has a Ready replacement",
            PATIENCE,
            async || {
                let current = scene.pods().await?;
                let candidate = current
                    .into_iter()
                    .find(|pod| before.iter().all(|known| known.uid != pod.uid));
                let new_pod = candidate.context("no new pod yet")?;
                ensure!(
                    new_pod.ready && !new_pod.node.is_empty(),
                    "{} is not Ready",
                    new_pod.name
                );
                Ok(new_pod)
            },
        )
        .await
}
