//! EvictionRequests that are withdrawn.

use anyhow::ensure;
use belay_e2e::eviction_requests::EvictionRequestSimulator;
use belay_e2e::node_agent::READY_AFTER;
use belay_e2e::world::Namespace;
use serde_json::{Value, json};

use crate::requests::stage::{
    REQUESTER, RESPONDER, eviction, eviction_status_codes, has_condition, protected_before, report,
    requested,
};
use crate::support::{SOON, events, hold_in_phase, hold_of, holds, restarts};

fn has_heartbeat(eviction: &Value) -> bool {
    report(eviction, RESPONDER).is_ok_and(|(_, report)| report["heartbeatTime"].is_string())
}

fn is_canceled(eviction: &Value) -> bool {
    has_condition(eviction, "Failed", "CanceledDueToNoRequesters")
}

#[test]
fn early_withdrawal_deletes_hold_and_next_request_is_held() {
    requested(
        "withdrawn",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(2).await?;
            let (web, victim) = protected_before(ns.web("web").grace(1), "").await?;
            // Start a rollout that never completes. The handover waits for it and changes nothing.
            let annotations = json!({ READY_AFTER: "never" });
            web.patch(
                json!({ "spec": { "template": { "metadata": { "annotations": annotations } } } }),
            )
            .await?;
            let requests = [
                simulator.request(&victim, REQUESTER).await?,
                simulator.request(&victim, "acme.io/descheduler").await?,
            ];
            eviction(ns, simulator, &victim, "has a heartbeat", has_heartbeat).await?;
            hold_in_phase(ns, &victim, "Active").await?;
            simulator.withdraw(&requests[0]).await?;
            let has_withdrawal =
                |eviction: &Value| eviction["status"].to_string().contains("Withdrawn");
            eviction(
                ns,
                simulator,
                &victim,
                "has one requester left",
                has_withdrawal,
            )
            .await?;
            ensure!(hold_of(ns, &victim).await?["status"]["phase"] == "Active");
            // Deleting a request withdraws it as well.
            simulator.delete(&requests[1]).await?;
            let last = eviction(ns, simulator, &victim, "is canceled", is_canceled).await?;
            ensure!(report(&last, RESPONDER)?.0 == "Canceled", "{last}");
            ns.eventually("the hold is deleted", SOON, async || {
                let holds = holds(ns).await?;
                ensure!(holds.is_empty(), "{holds:?}");
                Ok(())
            })
            .await?;
            ns.eventually("an EvictionWithdrawn Event is emitted", SOON, async || {
                let events = events(ns, "web").await?;
                ensure!(
                    events
                        .iter()
                        .any(|event| event.starts_with("EvictionWithdrawn")),
                    "{events:#?}"
                );
                Ok(())
            })
            .await?;
            ensure!(
                web.pods()
                    .await?
                    .iter()
                    .any(|pod| pod.uid == victim.uid && !pod.terminating),
                "the pod was evicted"
            );

            simulator.request(&victim, REQUESTER).await?;
            eviction(ns, simulator, &victim, "is active again", |eviction| {
                has_heartbeat(eviction) && !is_canceled(eviction)
            })
            .await?;
            hold_in_phase(ns, &victim, "Active").await?;
            ensure!(restarts(ns, "web").await? == 0 && eviction_status_codes(ns)?.is_empty());
            Ok(())
        },
    );
}

#[test]
fn started_handover_continues_after_withdrawal() {
    requested(
        "begun",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(2).await?;
            let (web, victim) = protected_before(ns.web("web").pre_stop(3), "").await?;
            let gate = web.block_readiness();
            let load = ns.load("web", 50).await?;
            load.wait_for_successes(20, SOON).await?;
            let request = simulator.request(&victim, REQUESTER).await?;
            ns.eventually("the Deployment is restarted", SOON, async || {
                ensure!(
                    restarts(ns, "web").await? == 1,
                    "no restart is recorded yet"
                );
                Ok(())
            })
            .await?;
            simulator.withdraw(&request).await?;
            eviction(ns, simulator, &victim, "is canceled", is_canceled).await?;
            gate.open();
            let hold = hold_in_phase(ns, &victim, "Completed").await?;
            ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
            ensure!(web.only_pod().await?.uid != victim.uid && restarts(ns, "web").await? == 1);
            let load_results = load.stop().await;
            ensure!(load_results.failed() == 0, "{load_results}");
            Ok(())
        },
    );
}
