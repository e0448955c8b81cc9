//! The order of the evictions on a node, and the waits between nodes.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Namespace, Workload};
use serde_json::json;

use super::operator::Operator;
use super::scene::{
    ACCEPT_DOWNTIME, QUIET, Scene, add_node, ensure_unchanged, force_delete, start, start_database, start_on, test, web,
};
use super::script::{Mode, Script};
use crate::support::SOON;

#[test]
fn database_is_evicted_after_its_client_has_terminated() {
    test("database", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web").pre_stop(300).grace(300)).await?;
        let database = start_database(ns, json!({})).await?;
        ns.nodes(1).await?;

        let run = scene.operator.drain(&[&scene.node, ACCEPT_DOWNTIME]).await?;
        run.event("Evicted", &scene.pod.name).await?;
        ns.throughout("the database runs", QUIET, async || ensure_unchanged(ns, &database).await).await?;
        force_delete(ns, &scene.pod).await?;
        run.exits_with(0).await?;
        scene.operator.ensure_only_evicted(&database)?;
        scene.ensure_moved(ns).await
    });
}

#[test]
fn pod_that_becomes_the_last_ready_one_waits_for_another() {
    test("last-pod", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web")).await?;
        let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "api"}}});
        let affinity = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
        let affinity = serde_json::from_value(affinity)?;
        let api = web(ns, "api").edit(|it| it.spec.template.spec.get_or_insert_default().affinity = affinity);
        let (api, pod) = start(api).await?;
        ns.nodes(2).await?;
        api.scale(2).await?;
        api.available(SOON).await?;
        let sibling = api.pods().await?.into_iter().find(|it| it.uid != pod.uid).context("no second pod")?;
        let (web_gate, api_gate) = (scene.web.block_readiness(), api.block_readiness());

        let run = scene.operator.drain(&[&scene.node]).await?;
        run.event("Waiting", &pod.name).await?;
        force_delete(ns, &sibling).await?;
        web_gate.open();
        run.event("Deleted", &scene.pod.name).await?;
        run.event("Waiting", "has no ready pod on another node").await?;
        ns.throughout("the last ready pod runs", QUIET, async || ensure_unchanged(ns, &pod).await).await?;
        api_gate.open();
        run.exits_with(0).await?;
        scene.operator.ensure_only_evicted(&pod)
    });
}

async fn next_node_waits_for_the_database(ns: &Namespace, is_pinned: bool) -> anyhow::Result<()> {
    let first = add_node(ns).await?;
    let selector = is_pinned.then(|| json!({"kubernetes.io/hostname": first}));
    start_database(ns, json!({"nodeSelector": selector})).await?;
    let second = ns.nodes(2).await?.remove(0);
    let (_, pod) = start_on(web(ns, "web"), &second).await?;
    let gate = Workload::named(ns, "db").block_readiness();

    let mut args = vec![&first, &second, ACCEPT_DOWNTIME];
    args.extend(is_pinned.then_some("--exec=true"));
    let run = Operator::create(ns).await?.drain(&args).await?;
    run.event("NodeFinished", &first).await?;
    run.event("Waiting", &second).await?;
    ns.throughout("the second node is not drained", QUIET, async || ensure_unchanged(ns, &pod).await).await?;
    gate.open();
    run.exits_with(0).await?;
    run.event("Evicted", &pod.name).await?;
    ensure!(run.observed_downtime("db").await? > 0.0, "{run}");
    Ok(())
}

#[test]
fn next_node_waits_for_a_replacement_on_another_node() {
    test("replacement", async |ns: &Namespace| next_node_waits_for_the_database(ns, false).await);
}

#[test]
fn next_node_waits_for_a_pinned_replacement() {
    test("pinned", async |ns: &Namespace| next_node_waits_for_the_database(ns, true).await);
}

#[test]
fn until_is_repeated_before_each_node() {
    test("until", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let second = add_node(ns).await?;
        let (_, pod) = start_on(web(ns, "api"), &second).await?;
        let (script, gate) = (Script::create(ns)?, scene.web.block_readiness());

        let run = scene.operator.drain(&[&scene.node, &second, "--until", &script.command]).await?;
        run.event("Detached", &scene.pod.name).await?;
        ensure!(script.calls().len() == 1, "{run}");
        script.set(Mode::Failing)?;
        gate.open();
        script.wait_for_calls(&run, 3).await?;
        ensure_unchanged(ns, &pod).await?;
        script.clear(Mode::Failing)?;
        run.exits_with(0).await?;
        run.event("Evicted", &pod.name).await.map(drop)
    });
}
