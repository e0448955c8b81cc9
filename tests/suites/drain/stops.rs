//! Runs that stop or pause partway.

use anyhow::ensure;
use belay_e2e::world::Namespace;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::DeleteParams;
use serde_json::json;

use super::scene::{
    ACCEPT_DOWNTIME, Scene, add_budget, add_node, ensure_unchanged, start, start_on, test, web,
};
use crate::support::SOON;

#[test]
fn replacement_that_never_becomes_ready_stops_the_run_and_the_old_pod_serves() {
    test("stalled", async |ns: &Namespace| {
        let scene = Scene::on_only_node(ns.web("web")).await?;
        // Without a budget, an installed Belay would allow the eviction after a stall.
        let (api, api_pod) = start(ns.web("api")).await?;
        ns.nodes(1).await?;
        let _gates = [scene.web.block_readiness(), api.block_readiness()];
        let load = ns.load("web", 2).await?;

        let run = scene
            .operator
            .drain(&[&scene.node, "--timeout=40s"])
            .await?;
        run.exits_with(5).await?;
        ensure!(
            run.stderr_contains(&format!("Finished 0 of 1 node. Cordoned: {}.", scene.node)),
            "{run}"
        );
        let has_hint =
            |name: &str| run.stderr_contains(&format!("--skip-handover {}/{name}", ns.name()));
        ensure!(has_hint("web") || has_hint("api"), "{run}");
        ensure!(
            run.summary().await?["cordoned"] == json!([scene.node]),
            "{run}"
        );
        scene.ensure_returned(ns).await?;
        ns.eventually("api has one pod", SOON, async || api.only_pod().await)
            .await?;
        ensure_unchanged(ns, &api_pod).await?;

        load.wait_for_successes(2, SOON).await?;
        let served = load.stop().await;
        ensure!(served.failed() == 0, "{served}");
        Ok(())
    });
}

#[test]
fn interrupt_returns_every_detached_pod() {
    test("interrupted", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web")).await?;
        let (api, api_pod) = start(web(ns, "api")).await?;
        ns.nodes(1).await?;
        let _gates = [scene.web.block_readiness(), api.block_readiness()];
        let run = scene.operator.drain(&[&scene.node]).await?;
        for (workload, pod) in [(&scene.web, &scene.pod), (&api, &api_pod)] {
            run.event("Detached", &pod.name).await?;
            workload.unready_pod(SOON).await?;
        }

        run.process.interrupt();
        run.exits_with(130).await?;
        ensure!(
            run.events("Returned").len() == 2
                && run.summary().await?["cordoned"] == json!([scene.node]),
            "{run}"
        );
        scene.ensure_returned(ns).await?;
        ns.eventually("api has one pod", SOON, async || api.only_pod().await)
            .await?;
        ensure_unchanged(ns, &api_pod).await
    });
}

#[test]
fn budget_added_during_the_first_drain_delays_the_second_node() {
    test("new-budget", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let second = add_node(ns).await?;
        let (_, blocked) = start_on(ns.web("queue").recreate(), &second).await?;
        let (_, evictable) = start_on(ns.web("cache").recreate(), &second).await?;
        let gate = scene.web.block_readiness();
        let run = scene
            .operator
            .drain(&[&scene.node, &second, ACCEPT_DOWNTIME])
            .await?;
        run.event("Detached", &scene.pod.name).await?;

        add_budget(ns, "queue").await?;
        gate.open();
        run.event("Waiting", "BudgetAllowsNone").await?;
        for write in scene.operator.writes()? {
            ensure!(
                write.name != blocked.name && write.name != evictable.name,
                "{write:?}"
            );
        }

        ns.api::<PodDisruptionBudget>()
            .delete("queue", &DeleteParams::default())
            .await?;
        run.exits_with(0).await?;
        scene.ensure_moved(ns).await
    });
}
