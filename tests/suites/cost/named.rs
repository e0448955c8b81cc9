//! A pod that a user marks with a negative deletion cost is deleted first.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace, Workload};

use crate::busy_support::COST;
use crate::cost::stage::{after_passes, cost_test, nodes};
use crate::cost::values::{self, belay_cost, events_by_reason, order, ready_pods, resize};
use crate::support::SOON;

/// Annotates the pod that would be deleted last, scales down by one, and checks that this pod was deleted.
async fn remove_specific_pod(
    ns: &Namespace,
    agents: &Workload,
    value: &str,
    flags: &[&str],
) -> anyhow::Result<()> {
    let pods = ready_pods(agents).await?;
    let marked_pod = pods
        .iter()
        .max_by_key(|pod| values::cost(pod))
        .context("no pod")?;
    ns.kubectl(
        [
            "annotate",
            "pod",
            &marked_pod.name,
            &format!("{COST}={value}"),
        ]
        .iter()
        .chain(flags),
    )
    .ok()
    .await?;
    let remaining_uids = resize(ns, agents, pods.len() as i32 - 1).await?;
    ensure!(
        !remaining_uids.contains(&marked_pod.uid),
        "{} was marked but not deleted",
        marked_pod.name
    );
    Ok(())
}

async fn wait_for_no_costs(ns: &Namespace, belay: &Belay, agents: &Workload) -> anyhow::Result<()> {
    after_passes(ns, belay, 2).await?;
    ns.eventually("no pod has a cost", SOON, async || {
        for pod in ready_pods(agents).await? {
            ensure!(belay_cost(&pod)?.is_none(), "{} still has a cost", pod.name);
        }
        Ok(())
    })
    .await
}

#[test]
fn negative_cost_selects_a_pod_when_deployment_opts_out() {
    cost_test("opt-out", async |ns: &Namespace, belay: &Belay| {
        nodes(ns, 2, 2).await?;
        let agents = ns
            .web("agents")
            .replicas(4)
            .grace(1)
            .annotation("belay.dev/deletion-cost", "Off")
            .create()
            .await?;
        agents.available(SOON).await?;
        wait_for_no_costs(ns, belay, &agents).await?;
        // Remove the opt-out from the Deployment. The ReplicaSet keeps its copy of the annotation, which Belay must
        // ignore.
        ns.kubectl(["annotate", "deployment/agents", "belay.dev/deletion-cost-"])
            .ok()
            .await?;
        order(ns, belay, &agents).await?;
        ns.kubectl([
            "annotate",
            "deployment/agents",
            "belay.dev/deletion-cost=Off",
        ])
        .ok()
        .await?;
        wait_for_no_costs(ns, belay, &agents).await?;
        remove_specific_pod(ns, &agents, "-1", &[]).await
    });
}

#[test]
fn workload_with_negative_cost_is_skipped_with_an_event() {
    cost_test("steered", async |ns: &Namespace, belay: &Belay| {
        nodes(ns, 2, 3).await?;
        let agents = ns.web("steering").replicas(4).grace(1).create().await?;
        agents.available(SOON).await?;
        order(ns, belay, &agents).await?;
        let replica_set = agents
            .replica_sets()
            .await?
            .pop()
            .and_then(|set| set.metadata.name)
            .context("no ReplicaSet")?;
        remove_specific_pod(ns, &agents, "-2000000000", &["--overwrite"]).await?;
        wait_for_no_costs(ns, belay, &agents).await?;
        remove_specific_pod(ns, &agents, "-1", &[]).await?;
        ns.eventually("one Event is emitted", SOON, async || {
            let events = events_by_reason(ns, "DeletionCostLeftAlone", &replica_set).await?;
            ensure!(
                events.len() == 1
                    && events[0]["note"]
                        .to_string()
                        .contains("belay.dev/deletion-cost=Off"),
                "{events:?}"
            );
            Ok(())
        })
        .await
    });
}
