//! A pod that a user marks with a negative deletion cost is deleted first.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace, Workload};

use crate::busy_support::COST;
use crate::cost::stage::{after_passes, cost, nodes};
use crate::cost::values::{self, order, ours, resize, steady, told};
use crate::support::SOON;

/// Annotates the pod that would be deleted last, scales down by one, and checks that this pod was deleted.
async fn name_one(ns: &Namespace, agents: &Workload, value: &str, flags: &[&str]) -> anyhow::Result<()> {
    let pods = steady(agents).await?;
    let named = pods.iter().max_by_key(|pod| values::cost(pod)).context("no pod")?;
    ns.kubectl(["annotate", "pod", &named.name, &format!("{COST}={value}")].iter().chain(flags)).ok().await?;
    let left = resize(ns, agents, pods.len() as i32 - 1).await?;
    ensure!(!left.contains(&named.uid), "{} was marked but not deleted", named.name);
    Ok(())
}

async fn without_values(ns: &Namespace, belay: &Belay, agents: &Workload) -> anyhow::Result<()> {
    after_passes(ns, belay, 2).await?;
    ns.eventually("no pod has a cost", SOON, async || {
        for pod in steady(agents).await? {
            ensure!(ours(&pod)?.is_none(), "{} does", pod.name);
        }
        Ok(())
    })
    .await
}

#[test]
fn the_usual_recipe_works_as_it_is_written_while_a_deployment_opts_out() {
    cost("opt-out", async |ns: &Namespace, belay: &Belay| {
        nodes(ns, 2, 2).await?;
        let agents =
            ns.web("agents").replicas(4).grace(1).annotation("belay.dev/deletion-cost", "Off").create().await?;
        agents.available(SOON).await?;
        without_values(ns, belay, &agents).await?;
        // The ReplicaSet keeps its copy of the annotation.
        ns.kubectl(["annotate", "deployment/agents", "belay.dev/deletion-cost-"]).ok().await?;
        order(ns, belay, &agents).await?;
        ns.kubectl(["annotate", "deployment/agents", "belay.dev/deletion-cost=Off"]).ok().await?;
        without_values(ns, belay, &agents).await?;
        name_one(ns, &agents, "-1", &[]).await
    });
}

#[test]
fn a_workload_that_has_named_a_pod_once_is_left_alone_and_told_of_the_annotation() {
    cost("steered", async |ns: &Namespace, belay: &Belay| {
        nodes(ns, 2, 3).await?;
        let agents = ns.web("steering").replicas(4).grace(1).create().await?;
        agents.available(SOON).await?;
        order(ns, belay, &agents).await?;
        let set = agents.replica_sets().await?.pop().and_then(|set| set.metadata.name).context("no ReplicaSet")?;
        name_one(ns, &agents, "-2000000000", &["--overwrite"]).await?;
        without_values(ns, belay, &agents).await?;
        name_one(ns, &agents, "-1", &[]).await?;
        ns.eventually("one Event is emitted", SOON, async || {
            let events = told(ns, "DeletionCostLeftAlone", &set).await?;
            ensure!(
                events.len() == 1 && events[0]["note"].to_string().contains("belay.dev/deletion-cost=Off"),
                "{events:?}"
            );
            Ok(())
        })
        .await
    });
}
