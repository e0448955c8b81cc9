//! `webhook.clientAuth`, with the API server's own client certificate.

use anyhow::ensure;
use belay_e2e::world::{Namespace, ReplicaClient, test_alone};
use serde_json::json;

use crate::support::{SOON, hold_in_phase, protected_web};

#[test]
fn forged_review_starts_a_handover_only_without_client_authentication() {
    test_alone("clients", async |ns: &Namespace| {
        let belay = ns.cluster().install_belay(json!({})).await?;
        ns.nodes(2).await?;
        let (_, victim) = protected_web(ns.web("web"), "").await?;
        let client = ReplicaClient::from_ca_bundle(ns).await?;
        client
            .review_eviction(belay.replicas(ns).await?[0], ns, &victim.name, false)
            .await?;
        let hold = hold_in_phase(ns, &victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");

        let ca = std::fs::read_to_string(ns.cluster().control_plane().ca_file())?;
        belay.upgrade(json!({"webhook": {"clientAuth": {"caBundle": ca, "commonNames": ["webhook-client"]}}})).await?;
        belay.wait_until_available(SOON).await?;
        ns.eventually("the API server reaches the webhook", SOON, async || {
            belay.run(["probe"]).await?.ok().await
        })
        .await?;
        for replica in belay.replicas(ns).await? {
            let response = client
                .review_eviction(replica, ns, &victim.name, false)
                .await;
            ensure!(response.is_err(), "{response:?}");
        }
        ns.eventually("both rejections are counted", SOON, async || {
            let pods = belay.webhook_pods().await?;
            ensure!(
                belay
                    .metric_sum(
                        &pods,
                        "belay_webhook_handshake_failures_total",
                        "ClientRejected"
                    )
                    .await?
                    == 2
            );
            Ok(())
        })
        .await
    });
}
