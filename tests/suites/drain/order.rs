//! Pinned members, and `--until`.

use anyhow::ensure;
use belay_e2e::world::Namespace;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::operator::Operator;
use super::scene::{
    ACCEPT_DOWNTIME, Scene, add_node, ensure_unchanged, start_database, start_on, test, web,
};
use super::script::{Mode, Script};
use crate::support::SOON;

/// Starts three pinned members without a budget on one node, and adds a second node. Returns the first node.
async fn start_members(ns: &Namespace) -> anyhow::Result<String> {
    let node = add_node(ns).await?;
    start_database(
        ns,
        json!({"nodeSelector": {"kubernetes.io/hostname": node}}),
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
fn pinned_members_need_consent_and_the_summary_shows_the_lost_majority() {
    test("majority", async |ns: &Namespace| {
        let node = start_members(ns).await?;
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
