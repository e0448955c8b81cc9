//! The simulated KEDA operator passes a ScaledObject's bounds to the real HorizontalPodAutoscaler controller.

use std::time::Duration;

use anyhow::ensure;
use belay_e2e::keda::{Keda, scaled_objects};
use belay_e2e::world::Namespace;
use kube::api::{Patch, PatchParams};
use serde_json::json;

const SOON: Duration = Duration::from_secs(30);

#[test]
fn scaled_object_minimum_scales_workload_up() {
    super::test("scaled", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        let keda = Keda::start(ns).await?;
        keda.scaled_object("web", 2, 5).await?;
        let wait_for_replicas = async |replicas: i32| {
            ns.eventually(
                &format!("the Deployment has {replicas} replicas"),
                SOON,
                async || {
                    let actual = web.deployment().await?.spec.replicas;
                    ensure!(actual == Some(replicas), "{actual:?}");
                    Ok(())
                },
            )
            .await
        };
        wait_for_replicas(2).await?;
        for (minimum, expected) in [(4, 4), (1, 4)] {
            let patch = Patch::Merge(json!({ "spec": { "minReplicaCount": minimum } }));
            ns.custom(&scaled_objects())
                .patch("web", &PatchParams::default(), &patch)
                .await?;
            ns.eventually(
                "the autoscaler has the ScaledObject's minimum",
                SOON,
                async || {
                    let autoscaler = ns.get("horizontalpodautoscaler", "keda-hpa-web").await?;
                    ensure!(
                        autoscaler["spec"]["minReplicas"] == minimum,
                        "{}",
                        autoscaler["spec"]
                    );
                    Ok(())
                },
            )
            .await?;
            // Without metrics, the autoscaler never scales down.
            wait_for_replicas(expected).await?;
        }
        Ok(())
    });
}
