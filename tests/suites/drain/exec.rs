//! When `--exec` starts, and what follows it.

use anyhow::ensure;
use belay_e2e::world::{Namespace, test_alone};
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Service};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::api::DeleteParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::operator::Operator;
use super::run::Run;
use super::scene::{
    ACCEPT_DOWNTIME, EXCLUDED, QUIET, Scene, add_node, create, ensure_node_unmarked, is_cordoned,
    patch, renew_leases, start_database, test,
};
use super::script::{Mode, OUTPUT, Script};

async fn ensure_not_started(ns: &Namespace, script: &Script, run: &Run) -> anyhow::Result<()> {
    ns.throughout("the command has not started", QUIET, async || {
        ensure!(
            script.calls().is_empty() && run.process.is_running(),
            "{run}"
        );
        Ok(())
    })
    .await
}

/// Creates a claim, and a CSI volume and a VolumeAttachment that are called `name`. Returns the volume for a pod spec.
async fn attach_volume(ns: &Namespace, name: &str, node: &str) -> anyhow::Result<Value> {
    let (driver, modes, size) = (
        "csi.example.com",
        json!(["ReadWriteOnce"]),
        json!({"storage": "1Gi"}),
    );
    let spec = json!({"accessModes": modes, "capacity": size, "csi": {"driver": driver, "volumeHandle": name}});
    create::<PersistentVolume>(Api::all(ns.client()), name, json!({"spec": spec})).await?;
    let spec = json!({"accessModes": modes, "volumeName": name, "resources": {"requests": size}});
    create::<PersistentVolumeClaim>(ns.api(), "data", json!({"spec": spec})).await?;
    let spec =
        json!({"attacher": driver, "nodeName": node, "source": {"persistentVolumeName": name}});
    create::<VolumeAttachment>(Api::all(ns.client()), name, json!({"spec": spec})).await?;
    Ok(json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}}))
}

#[test]
fn command_waits_only_for_the_volumes_of_evicted_pods() {
    test("attached", async |ns: &Namespace| {
        let (node, volume) = (add_node(ns).await?, format!("{}-data", ns.name()));
        start_database(
            ns,
            json!({"volumes": [attach_volume(ns, &volume, &node).await?]}),
        )
        .await?;
        ns.nodes(1).await?;
        let leaked = format!("{}-leaked", ns.name());
        let spec = json!({"attacher": "csi.example.com", "nodeName": node, "source": {"persistentVolumeName": "gone"}});
        create::<VolumeAttachment>(Api::all(ns.client()), &leaked, json!({"spec": spec})).await?;
        let script = Script::create(ns)?;
        let operator = Operator::create(ns).await?;
        let args = [&node, ACCEPT_DOWNTIME, "--exec", &script.command];

        let interrupted = operator.drain(&args).await?;
        interrupted.event("Deleted", "db-0").await?;
        interrupted.event("Waiting", &volume).await?;
        interrupted.process.interrupt();
        interrupted.exits_with(130).await?;
        // Only the progress record shows that the volume belongs to an evicted pod.
        let run = operator.drain(&args).await?;
        run.event("Waiting", &volume).await?;
        ensure_not_started(ns, &script, &run).await?;
        Api::<VolumeAttachment>::all(ns.client())
            .delete(&volume, &DeleteParams::default())
            .await?;
        run.exits_with(0).await?;
        ensure!(script.calls() == [node], "{run}");
        run.event("Warning", &leaked).await.map(drop)
    });
}

#[test]
fn failed_command_stops_the_run() {
    test("exec-fails", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let (second, script) = (add_node(ns).await?, Script::create(ns)?);
        script.set(Mode::Failing)?;

        let run = scene
            .operator
            .drain(&[&scene.node, &second, "--exec", &script.command])
            .await?;
        run.exits_with(5).await?;
        ensure!(script.calls() == [scene.node.as_str()], "{run}");
        ensure!(
            run.summary().await?["cordoned"] == json!([scene.node]),
            "{run}"
        );
        ensure!(
            is_cordoned(ns, &scene.node).await? && !is_cordoned(ns, &second).await?,
            "{run}"
        );
        ensure!(run.stderr_contains(OUTPUT), "{run}");

        script.clear(Mode::Failing)?;
        let _leases = renew_leases(ns, &[scene.node.clone(), second.clone()]);
        let run = scene
            .operator
            .drain(&[&scene.node, &second, "--exec", &script.command])
            .await?;
        run.exits_with(0).await?;
        ensure!(
            script.successes() == [scene.node.as_str(), &second],
            "{run}"
        );
        scene.settled_pod(ns).await.map(drop)
    });
}

#[test]
fn node_that_the_command_deletes_is_finished() {
    test("deleted", async |ns: &Namespace| {
        let scene = Scene::create(ns).await?;
        let second = add_node(ns).await?;
        let (kubectl, admin) = (
            ns.cluster().programs().kubectl.display(),
            ns.cluster().kubeconfig(),
        );
        let command = format!(
            r#"'{kubectl}' --kubeconfig '{}' delete node "$BELAY_NODE""#,
            admin.display()
        );

        let run = scene
            .operator
            .drain(&[&scene.node, &second, "--exec", &command])
            .await?;
        run.exits_with(0).await?;
        ensure!(
            run.events("NodeFinished").len() == 2 && run.events("Uncordoned").is_empty(),
            "{run}"
        );
        ensure!(run.summary().await?["cordoned"] == json!([]), "{run}");
        scene.ensure_moved(ns).await
    });
}

#[test]
fn node_leaves_its_load_balancers_for_the_maintenance_and_keeps_the_label_of_another_client() {
    // The load balancer would delay every other test's maintenance.
    test_alone("balanced", async |ns: &Namespace| {
        // The third node takes the traffic.
        let names = ns.nodes(3).await?;
        let _leases = renew_leases(ns, &names);
        let nodes = Api::<Node>::all(ns.client());
        patch(
            nodes.clone(),
            &names[0],
            json!({"metadata": {"labels": {EXCLUDED: ""}}}),
        )
        .await?;
        create::<Service>(
            ns.api(),
            "front",
            json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}}),
        )
        .await?;
        let label =
            async |name: &str| anyhow::Ok(nodes.get(name).await?.labels().get(EXCLUDED).cloned());
        let script = Script::create(ns)?;
        script.set_for(&names[1], Mode::Blocked, true)?;

        let run = Operator::create(ns)
            .await?
            .drain(&[&names[0], &names[1], "--exec", &script.command])
            .await?;
        let waiting = run.event("Waiting", "load balancers").await?;
        ensure!(
            waiting["node"] == names[1] && label(&names[1]).await?.is_some(),
            "{run}"
        );
        script.wait_for_calls(&run, 2).await?;
        script.set_for(&names[1], Mode::Blocked, false)?;
        run.exits_with(0).await?;
        ensure!(label(&names[0]).await?.as_deref() == Some(""), "{run}");
        ensure_node_unmarked(ns, &names[1]).await
    });
}
