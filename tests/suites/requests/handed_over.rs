//! An EvictionRequest starts a handover, like a drain.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::eviction_requests::{EvictionRequestSimulator, IMPERATIVE};
use belay_e2e::world::Namespace;
use jiff::Timestamp;
use serde_json::Value;

use crate::busy_support::{DOING, set_activity, worker};
use crate::requests::stage::{
    REQUESTER, RESPONDER, eviction, eviction_status_codes, is_evicted, protected_before, report,
    requested, responders,
};
use crate::support::{SOON, hold_in_phase, hold_of, restarts};

fn time(value: &Value) -> anyhow::Result<Timestamp> {
    Ok(value
        .as_str()
        .with_context(|| format!("{value} is not a timestamp"))?
        .parse()?)
}

#[test]
fn request_starts_handover_and_reports_progress() {
    requested(
        "requested",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(2).await?;
            let (web, victim) = protected_before(ns.web("web").pre_stop(3), "").await?;
            let gate = web.block_readiness();
            let load = ns.load("web", 50).await?;
            load.wait_for_successes(20, SOON).await?;

            simulator.request(&victim, REQUESTER).await?;
            let has_heartbeat = |eviction: &Value| {
                report(eviction, RESPONDER)
                    .is_ok_and(|(_, report)| report["heartbeatTime"].is_string())
            };
            let first = eviction(ns, simulator, &victim, "has a heartbeat", has_heartbeat).await?;
            let (state, reported) = report(&first, RESPONDER)?;
            let message = reported["message"].as_str().unwrap_or_default();
            ensure!(state == "Active" && !message.is_empty(), "{reported}");
            let hold = hold_of(ns, &victim).await?;
            let spec = &hold["spec"];
            ensure!(
                spec["trigger"] == "EvictionRequest" && spec["evictor"] == REQUESTER,
                "{hold}"
            );
            ensure!(
                spec["workload"]["name"] == "web" && spec["victim"]["node"] == *victim.node,
                "{hold}"
            );
            ensure!(
                time(&reported["expectedCompletionTime"])? == time(&spec["deadline"])?,
                "{reported}\n{hold}"
            );

            let has_new_message = |eviction: &Value| {
                report(eviction, RESPONDER)
                    .is_ok_and(|(_, report)| report["message"].as_str() != Some(message))
            };
            let second =
                eviction(ns, simulator, &victim, "has a new message", has_new_message).await?;
            let (_, later) = report(&second, RESPONDER)?;
            ensure!(
                later["message"]
                    .as_str()
                    .is_some_and(|message| message.contains("replacement pod web-")),
                "{later}"
            );
            let interval =
                time(&later["heartbeatTime"])?.duration_since(time(&reported["heartbeatTime"])?);
            ensure!(
                interval.as_secs() >= 20,
                "the reports are only {interval:#} apart"
            );
            gate.open();

            let last = eviction(ns, simulator, &victim, "has succeeded", is_evicted).await?;
            let (state, reported) = report(&last, RESPONDER)?;
            let message = reported["message"].as_str().unwrap_or_default();
            ensure!(
                state == "Completed" && reported["completionTime"].is_string(),
                "{state}: {reported}"
            );
            ensure!(
                message.starts_with("HandedOver: replacement pod web-"),
                "{message}"
            );
            let status_codes = eviction_status_codes(ns)?;
            ensure!(
                status_codes.iter().all(|code| *code == 201),
                "the eviction API returned {status_codes:?}"
            );

            let hold = hold_in_phase(ns, &victim, "Completed").await?;
            ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
            ensure!(
                web.only_pod().await?.node != victim.node,
                "the replacement is on the old pod's node"
            );
            ensure!(restarts(ns, "web").await? == 1);
            let load_results = load.stop().await;
            ensure!(
                load_results.failed() == 0 && load_results.ok > 0,
                "{load_results}"
            );
            Ok(())
        },
    );
}

#[test]
fn request_with_scale_completes_when_surge_pod_is_ready() {
    requested(
        "scale",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(2).await?;
            let slow = ns
                .web("web")
                .ready_after(Duration::from_secs(3))
                .pre_stop(3);
            let (web, victim) = protected_before(slow, "handover: Scale").await?;
            let load = ns.load("web", 50).await?;
            load.wait_for_successes(20, SOON).await?;
            simulator.request(&victim, REQUESTER).await?;

            let last = eviction(ns, simulator, &victim, "has succeeded", is_evicted).await?;
            let (state, reported) = report(&last, RESPONDER)?;
            let message = reported["message"].as_str().unwrap_or_default();
            ensure!(
                state == "Completed" && message.starts_with("HandedOver: "),
                "{state}: {reported}"
            );
            let status_codes = eviction_status_codes(ns)?;
            ensure!(
                status_codes.iter().all(|code| *code == 201),
                "the eviction API returned {status_codes:?}"
            );
            ns.eventually("the replica count is restored", SOON, async || {
                let deployment = web.deployment().await?;
                ensure!(
                    deployment.spec.replicas == Some(1),
                    "spec.replicas is {:?}",
                    deployment.spec.replicas
                );
                ensure!(web.only_pod().await?.uid != victim.uid);
                Ok(())
            })
            .await?;
            let load_results = load.stop().await;
            ensure!(
                load_results.failed() == 0 && load_results.ok > 0,
                "{load_results}"
            );
            Ok(())
        },
    );
}

#[test]
fn request_for_busy_pod_completes_when_job_ends() {
    requested(
        "busy",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(1).await?;
            worker(ns, "worker", "patient", "working").await?;
            let pod = ns.ready("worker", SOON).await?;
            ensure!(
                responders(&pod) == [RESPONDER],
                "unexpected responders: {:?}",
                responders(&pod)
            );
            simulator.request(&pod, REQUESTER).await?;
            let has_message = |eviction: &Value| {
                report(eviction, RESPONDER).is_ok_and(|(_, report)| report["message"].is_string())
            };
            eviction(ns, simulator, &pod, "has a message", has_message).await?;
            let hold = hold_of(ns, &pod).await?;
            ensure!(
                hold["spec"]["reason"] == "Busy" && hold["spec"]["trigger"] == "EvictionRequest",
                "{hold}"
            );
            ensure!(eviction_status_codes(ns)?.is_empty());
            set_activity(ns, "worker", "nothing").await?;

            let last = eviction(ns, simulator, &pod, "has succeeded", is_evicted)
                .await
                .with_context(|| format!("after {DOING}=nothing"))?;
            ensure!(
                report(&last, RESPONDER)?.0 == "Completed"
                    && report(&last, IMPERATIVE)?.0 == "Completed",
                "{last}"
            );
            let status_codes = eviction_status_codes(ns)?;
            ensure!(
                status_codes == [201],
                "the eviction API returned {status_codes:?}"
            );
            Ok(())
        },
    );
}
