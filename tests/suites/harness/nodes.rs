//! Simulated nodes, drains, and API server restarts.

use std::time::{Duration, Instant};

use anyhow::ensure;
use belay_e2e::world::{self, Component, Namespace, Workload};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Api;
use kube::api::DeleteParams;

const SOON: Duration = Duration::from_secs(30);

#[test]
fn drain_moves_pod_to_another_node() {
    super::test("drain", async |ns: &Namespace| {
        let nodes = ns.nodes(2).await?;
        ns.cordon(&nodes[1]).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        ensure!(
            web.only_pod().await?.node == nodes[0],
            "a cordoned node got a pod"
        );
        ns.uncordon(&nodes[1]).await?;

        let drain = ns.drain(&nodes[0], &["--timeout=60s"]).await?;
        drain.line("evicting pod", SOON).await?;
        let exit = drain.exit(SOON).await?;
        ensure!(exit.success(), "{exit}");
        web.available(SOON).await?;
        ensure!(
            web.only_pod().await?.node == nodes[1],
            "the new pod went to the drained node"
        );
        Ok(())
    });
}

#[test]
fn two_hundred_pods_become_ready() {
    super::test("many", async |ns: &Namespace| {
        ns.nodes(4).await?;
        let started_at = Instant::now();
        let web = ns.web("web").replicas(200).create().await?;
        web.available(Duration::from_mins(2)).await?;
        println!(
            "200 pods available after {:.1} s",
            started_at.elapsed().as_secs_f64()
        );
        let scaled_down_at = Instant::now();
        web.scale(0).await?;
        ns.eventually("all pods are deleted", Duration::from_mins(2), async || {
            let remaining = web.pods().await?.len();
            ensure!(remaining == 0, "{remaining} pods remain");
            Ok(())
        })
        .await?;
        println!(
            "200 pods gone after {:.1} s",
            scaled_down_at.elapsed().as_secs_f64()
        );
        Ok(())
    });
}

#[test]
fn pods_stop_serving_when_node_is_deleted() {
    super::test("lost-node", async |ns: &Namespace| {
        let nodes = ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        let pod = web.only_pod().await?;
        let address = ns.cluster().resolve(&pod.address, 8090)?;
        Api::<Node>::all(ns.client())
            .delete(&nodes[0], &DeleteParams::default())
            .await?;
        ns.eventually("the pod stops serving", SOON, async || {
            ensure!(
                belay_e2e::plain_http::get(address, "/").await.is_err(),
                "the pod still serves"
            );
            Ok(())
        })
        .await?;
        ensure!(
            ns.api::<Pod>().get_opt(&pod.name).await?.is_some(),
            "the Pod was removed before garbage collection"
        );
        Ok(())
    });
}

#[test]
fn pods_and_nodes_survive_api_server_restart() {
    let cluster = world::Cluster::start(world::Options::default()).unwrap();
    world::test_on(&cluster, "restart", async |ns: &Namespace| {
        ns.nodes(2).await?;
        // The test deletes a pod at the end, and endpoints are updated only after its termination starts.
        let web = ns.web("web").pre_stop(3).create().await?;
        web.available(SOON).await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;

        let control_plane = ns.cluster().control_plane();
        control_plane.kill(Component::ApiServer).await?;
        load.wait_for_successes(20, SOON).await?;
        control_plane.start_component(Component::ApiServer).await?;

        web.scale(3).await?;
        web.available(SOON).await?;
        let other = ns.web("other").create().await?;
        other.available(SOON).await?;
        delete_and_await_replacement(ns, &web).await?;
        let load_results = load.stop().await;
        ensure!(
            load_results.failed() == 0,
            "pods should keep serving without an API server: {load_results}"
        );
        ensure!(
            control_plane.problems().all().is_empty(),
            "{:?}",
            control_plane.problems().all()
        );
        Ok(())
    });
}

async fn delete_and_await_replacement(ns: &Namespace, web: &Workload) -> anyhow::Result<()> {
    let Some(victim) = web.pods().await?.pop() else {
        anyhow::bail!("no pods");
    };
    ns.api::<Pod>()
        .delete(&victim.name, &DeleteParams::default())
        .await?;
    ns.eventually("the deleted pod is gone", SOON, async || {
        let pods = web.pods().await?;
        ensure!(
            pods.iter().all(|pod| pod.uid != victim.uid),
            "the pod still exists"
        );
        Ok(())
    })
    .await?;
    web.available(SOON).await.map(drop)
}
