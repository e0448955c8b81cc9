//! The order of the evictions on a node, and the waits between nodes.

use anyhow::{Context as _, ensure};
use belay_e2e::availability::Availability;
use belay_e2e::node_agent::{IDLE_IMAGE, NEEDS};
use belay_e2e::world::{Namespace, PodInfo, Web, Workload};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::operator::Operator;
use super::scene::{
    ACCEPT_DOWNTIME, QUIET, Scene, add_node, ensure_unchanged, force_delete, start, start_database,
    start_on, start_spread_members, test, web,
};
use super::script::{Mode, Script};
use crate::support::SOON;

#[test]
fn database_is_evicted_after_its_client_has_terminated() {
    test("database", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web").pre_stop(300).grace(300)).await?;
        let database = start_database(ns, json!({})).await?;
        ns.nodes(1).await?;

        let run = scene
            .operator
            .drain(&[&scene.node, ACCEPT_DOWNTIME])
            .await?;
        run.event("Evicted", &scene.pod.name).await?;
        ns.throughout("the database runs", QUIET, async || {
            ensure_unchanged(ns, &database).await
        })
        .await?;
        force_delete(ns, &scene.pod).await?;
        run.exits_with(0).await?;
        scene.operator.ensure_only_evicted(&database)?;
        scene.ensure_moved(ns).await
    });
}

/// Waits for an unscheduled pod of `web`, and removes its scheduling gates.
async fn open_scheduling_gate(ns: &Namespace) -> anyhow::Result<()> {
    let gated = async || {
        ns.pods("app=web")
            .await?
            .into_iter()
            .find(|pod| pod.node.is_empty())
            .context("no such pod")
    };
    let pod = ns.eventually("a pod is gated", SOON, gated).await?;
    let patch = Patch::Merge(json!({"spec": {"schedulingGates": null}}));
    ns.api::<Pod>()
        .patch(&pod.name, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}

/// Starts the Deployment `api` with one pod on the only node, and another on a new node.
async fn start_pair(api: Web<'_>) -> anyhow::Result<(Workload, [PodInfo; 2])> {
    let ns = api.namespace();
    let term = json!({"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {"app": "api"}}});
    let affinity =
        json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
    let affinity = serde_json::from_value(affinity)?;
    let (api, pod) =
        start(api.edit(|it| it.spec.template.spec.get_or_insert_default().affinity = affinity))
            .await?;
    ns.nodes(2).await?;
    api.scale(2).await?;
    api.available(SOON).await?;
    let sibling = api
        .pods()
        .await?
        .into_iter()
        .find(|it| it.uid != pod.uid)
        .context("no second pod")?;
    Ok((api, [pod, sibling]))
}

#[test]
fn pod_with_a_sibling_waits_for_the_scheduler_and_again_if_it_becomes_the_last_ready_one() {
    test("last-pod", async |ns: &Namespace| {
        let gates = serde_json::from_value(json!([{"name": "example.com/test"}]))?;
        let builder = web(ns, "web").edit(|it| {
            it.spec
                .template
                .spec
                .get_or_insert_default()
                .scheduling_gates = gates;
        });
        let (scene, ()) = tokio::try_join!(Scene::on_only_node(builder), open_scheduling_gate(ns))?;
        let (api, [pod, sibling]) = start_pair(web(ns, "api")).await?;
        let api_gate = api.block_readiness();

        let run = scene.operator.drain(&[&scene.node]).await?;
        run.event("Waiting", "replacements of the handovers have nodes")
            .await?;
        force_delete(ns, &sibling).await?;
        run.event("Waiting", "evicted after the handovers").await?;
        open_scheduling_gate(ns).await?;
        run.event("Deleted", &scene.pod.name).await?;
        run.event("Waiting", "has no ready pod on another node")
            .await?;
        ns.throughout("the last ready pod runs", QUIET, async || {
            ensure_unchanged(ns, &pod).await
        })
        .await?;
        api_gate.open();
        run.exits_with(0).await?;
        scene.operator.ensure_only_evicted(&pod)
    });
}

#[test]
fn pod_with_a_sibling_leaves_during_a_handover_and_a_pinned_pod_after_its_termination() {
    test("stages", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web")).await?;
        let database = start_database(
            ns,
            json!({"nodeSelector": {"kubernetes.io/hostname": scene.node}}),
        )
        .await?;
        let (_, [pod, _]) = start_pair(web(ns, "api").pre_stop(300).grace(300)).await?;
        let gate = scene.web.block_readiness();

        let run = scene
            .operator
            .drain(&[&scene.node, ACCEPT_DOWNTIME])
            .await?;
        run.event("Evicted", &pod.name).await?;
        gate.open();
        run.event(
            "Waiting",
            &format!("evicted last, after {}/{}", ns.name(), pod.name),
        )
        .await?;
        ns.throughout("the database runs", QUIET, async || {
            ensure_unchanged(ns, &database).await
        })
        .await?;
        force_delete(ns, &pod).await?;
        run.exits_with(0).await?;
        scene.operator.ensure_only_evicted(&database)
    });
}

#[test]
fn pod_that_is_unready_when_its_turn_starts_keeps_its_handover() {
    test("unready", async |ns: &Namespace| {
        let node = add_node(ns).await?;
        let other = add_node(ns).await?;
        let start_backend = async |name: &str| {
            ns.pod(json!({"metadata": {"name": name, "labels": {"app": "backend"}}, "spec": {"nodeName": other}})).await
        };
        let backend = start_backend("first").await?;
        let client = web(ns, "web").pod_annotation(NEEDS, "backend").edit(|it| {
            it.spec.template.spec.get_or_insert_default().containers[0].image =
                Some(IDLE_IMAGE.into());
        });
        let (client, pod) = start_on(client, &node).await?;
        let script = Script::create(ns)?;
        script.set(Mode::Blocked)?;

        let run = Operator::create(ns)
            .await?
            .drain(&[&node, ACCEPT_DOWNTIME, "--until", &script.command])
            .await?;
        script.wait_for_calls(&run, 1).await?;
        force_delete(ns, &backend).await?;
        client.unready_pod(SOON).await?;
        script.clear(Mode::Blocked)?;
        run.event("Waiting", "ready a moment ago").await?;
        start_backend("second").await?;
        run.event("Detached", &pod.name).await?;
        run.exits_with(0).await?;
        run.observed_downtime("web").await.map(drop)
    });
}

/// Starts three members without a budget on one node, and adds a second node. Returns the first node.
async fn start_members(ns: &Namespace, is_pinned: bool) -> anyhow::Result<String> {
    let node = add_node(ns).await?;
    start_database(
        ns,
        json!({"nodeSelector": is_pinned.then(|| json!({"kubernetes.io/hostname": node}))}),
    )
    .await?;
    ns.kubectl(["scale", "statefulset/db", "--replicas=3"])
        .ok()
        .await?;
    ns.ready("db-2", SOON).await?;
    ns.nodes(1).await?;
    Ok(node)
}

#[test]
fn members_without_a_budget_leave_one_at_a_time() {
    test("members", async |ns: &Namespace| {
        let node = start_members(ns, false).await?;
        let availability = Availability::watch(ns, "db").await?;
        let database = Workload::named(ns, "db");
        let gate = database.block_readiness();

        let run = Operator::create(ns).await?.drain(&[&node]).await?;
        database.unready_pod(SOON).await?;
        ns.throughout("two members run", QUIET, async || {
            availability.ensure_never_fewer_than(2)
        })
        .await?;
        gate.open();
        run.exits_with(0).await?;
        ensure!(
            run.summary().await?["workloads"][0]["belowMajoritySeconds"] == 0,
            "{run}"
        );
        availability.ensure_never_fewer_than(2)
    });
}

#[test]
fn pinned_members_need_consent_and_the_summary_shows_the_lost_majority() {
    test("majority", async |ns: &Namespace| {
        let node = start_members(ns, true).await?;
        let operator = Operator::create(ns).await?;
        operator
            .drain(&[&node, "--exec=true"])
            .await?
            .exits_with(4)
            .await?;
        operator.ensure_no_writes()?;

        // Only the new boot ID shows that the kubelet is back.
        let script = Script::create(ns)?;
        script.set(Mode::Blocked)?;
        let boot = async |id: &str| {
            let patch = Patch::Merge(json!({"status": {"nodeInfo": {"bootID": id}}}));
            Api::<Node>::all(ns.client())
                .patch_status(&node, &PatchParams::default(), &patch)
                .await
        };
        boot("first").await?;
        let run = operator
            .drain(&[&node, ACCEPT_DOWNTIME, "--exec", &script.command])
            .await?;
        script.wait_for_calls(&run, 1).await?;
        let paused = ns.cluster().node_agent().pause_lease(&node).await?;
        boot("second").await?;
        script.clear(Mode::Blocked)?;
        run.event("Uncordoned", &node).await?;
        drop(paused);
        run.exits_with(0).await?;
        ensure!(
            run.summary().await?["workloads"][0]["belowMajoritySeconds"].as_u64() > Some(0),
            "{run}"
        );
        Ok(())
    });
}

async fn only_the_end_waits_for_the_database(
    ns: &Namespace,
    is_pinned: bool,
) -> anyhow::Result<()> {
    let first = add_node(ns).await?;
    let selector = is_pinned.then(|| json!({"kubernetes.io/hostname": first}));
    start_database(ns, json!({"nodeSelector": selector})).await?;
    let second = ns.nodes(2).await?.remove(0);
    let (_, pod) = start_on(web(ns, "web"), &second).await?;
    let gate = Workload::named(ns, "db").block_readiness();

    let mut args = vec![&first, &second, "--accept=restarts"];
    args.extend(is_pinned.then_some("--exec=true"));
    let run = Operator::create(ns).await?.drain(&args).await?;
    run.event("Evicted", &pod.name).await?;
    run.event("NodeFinished", &second).await?;
    ns.throughout("the run waits for the database", QUIET, async || {
        ensure!(run.process.is_running(), "{run}");
        Ok(())
    })
    .await?;
    gate.open();
    run.exits_with(0).await?;
    ensure!(run.observed_downtime("db").await? > 0.0, "{run}");
    Ok(())
}

#[test]
fn unrelated_node_does_not_wait_for_a_replacement_on_another_node() {
    test("replacement", async |ns: &Namespace| {
        only_the_end_waits_for_the_database(ns, false).await
    });
}

#[test]
fn unrelated_node_does_not_wait_for_a_pinned_replacement() {
    test("pinned", async |ns: &Namespace| {
        only_the_end_waits_for_the_database(ns, true).await
    });
}

#[test]
fn next_node_waits_for_the_replacement_of_its_own_workload() {
    test("affected", async |ns: &Namespace| {
        let nodes = start_spread_members(ns, 2).await?;
        ns.nodes(2).await?;
        let member = ns.pod_info("db-1").await?;
        let gate = Workload::named(ns, "db").block_readiness();

        let run = Operator::create(ns)
            .await?
            .drain(&[&nodes[0], &nodes[1]])
            .await?;
        let waiting = run.event("Waiting", "cannot lose more pods").await?;
        ensure!(waiting["node"] == nodes[1], "{run}");
        ns.throughout("the second member runs", QUIET, async || {
            ensure_unchanged(ns, &member).await
        })
        .await?;
        gate.open();
        run.exits_with(0).await?;
        ensure!(run.observed_downtime("db").await? == 0.0, "{run}");
        Ok(())
    });
}

#[test]
fn until_is_repeated_before_each_node() {
    test("until", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let second = add_node(ns).await?;
        let (_, pod) = start_on(web(ns, "api"), &second).await?;
        let (script, gate) = (Script::create(ns)?, scene.web.block_readiness());

        let run = scene
            .operator
            .drain(&[&scene.node, &second, "--until", &script.command])
            .await?;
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
