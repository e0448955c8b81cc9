//! What the flags accept.

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::ContainerPort;
use serde_json::json;

use super::operator::Operator;
use super::scene::{Scene, create, ensure_unchanged, start, template, test, web};
use crate::support::SOON;

#[test]
fn copied_kubectl_command_works_and_the_summary_lists_the_job() {
    test("kubectl", async |ns: &Namespace| {
        let scene = Scene::on_only_node(web(ns, "web").pre_stop(300).grace(300)).await?;
        let bare = ns.pod(json!({"metadata": {"name": "bare"}})).await?;
        ns.pod(json!({"metadata": {"name": "kept", "labels": {"keep": "true"}}}))
            .await?;
        let template = template(ns, "batch", &json!({"restartPolicy": "Never"}))?;
        create::<Job>(
            ns.api(),
            "batch",
            json!({"spec": {"backoffLimit": 0, "template": template}}),
        )
        .await?;
        ns.eventually("all pods are ready", SOON, async || {
            ensure!(ns.pods("").await?.iter().filter(|pod| pod.ready).count() == 4);
            Ok(())
        })
        .await?;
        let kept = ns.pod_info("kept").await?;
        ns.nodes(1).await?;

        let copied = [
            "--ignore-daemonsets",
            "--delete-emptydir-data",
            "--force",
            "--grace-period=1",
            "--pod-selector=!keep",
        ];
        let args = [&[&*scene.node][..], &copied].concat();
        let flags = ["--accept".to_owned(), format!("{}/batch", ns.name())];
        let dry_run = scene
            .operator
            .drain_adding(&args, &["--dry-run".to_owned()])
            .await?;
        dry_run.exits_with(0).await?;
        dry_run.event("Warning", &flags.join(" ")).await?;

        let run = scene.operator.drain_adding(&args, &flags).await?;
        run.exits_with(0).await?;
        ensure!(
            run.summary().await?["jobs"][0]["workload"] == format!("Job/{}/batch", ns.name()),
            "{run}"
        );
        run.event("Evicted", &bare.name).await?;
        ensure_unchanged(ns, &kept).await?;

        let refused = scene
            .operator
            .drain(&[
                &scene.node,
                "--pod-selector=!keep",
                "--exec=true",
                "--accept=restarts",
            ])
            .await?;
        refused.exits_with(4).await?;
        refused.event("Refused", "PodLeftOnNode").await?;
        scene.ensure_moved(ns).await
    });
}

#[test]
fn data_store_is_never_doubled_and_its_loss_needs_a_flag() {
    test("store", async |ns: &Namespace| {
        let node = ns.nodes(1).await?.remove(0);
        let redis = ns.web("redis").edit(|deployment| {
            let spec = deployment.spec.template.spec.get_or_insert_default();
            let ports = spec.containers[0].ports.get_or_insert_default();
            ports.push(ContainerPort {
                container_port: 6379,
                ..ContainerPort::default()
            });
        });
        let (_, pod) = start(redis).await?;
        ns.nodes(1).await?;
        let operator = Operator::create(ns).await?;

        let flags = operator.refused_flags(&[&node]).await?;
        ensure!(
            flags == ["--delete-emptydir-data", "--accept", "restarts"],
            "{flags:?}"
        );
        let remaining = operator
            .refused_flags(&[&node, "--accept=restarts"])
            .await?;
        ensure!(remaining == ["--delete-emptydir-data"], "{remaining:?}");

        let run = operator.drain_adding(&[&node], &flags).await?;
        run.exits_with(0).await?;
        operator.ensure_only_evicted(&pod)
    });
}

#[test]
fn scale_up_hands_a_pod_over_to_a_node_that_does_not_exist_yet() {
    test("scale-up", async |ns: &Namespace| {
        let labels = json!({"eks.amazonaws.com/nodegroup": ns.name(), "node.kubernetes.io/instance-type": "m5.4xlarge"});
        let member = json!({"metadata": {"labels": labels}});
        let node = ns.nodes_with(1, &member).await?.remove(0);
        let (workload, pod) = start(web(ns, "web")).await?;
        let operator = Operator::create(ns).await?;
        operator.refused_flags(&[&node]).await?;
        let mistyped = format!("--accept={}/wbe", ns.name());
        operator
            .drain(&[&node, &mistyped])
            .await?
            .exits_with(1)
            .await?;

        let run = operator.drain(&[&node, "--scale-up"]).await?;
        run.event("Detached", &pod.name).await?;
        ns.eventually("the replacement is pending", SOON, async || {
            workload
                .pods()
                .await?
                .iter()
                .any(|pod| pod.node.is_empty())
                .then_some(())
                .context("it does not exist")
        })
        .await?;
        let added = ns.nodes_with(1, &member).await?.remove(0);
        run.exits_with(0).await?;
        ensure!(
            workload.only_pod().await?.node == added && run.observed_downtime("web").await? == 0.0,
            "{run}"
        );
        Ok(())
    });
}
