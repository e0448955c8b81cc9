//! Pods that Belay passes to the next responder because they are unprotected, unsupported or past their deadline.

use anyhow::ensure;
use belay_e2e::eviction_requests::{EvictionRequestSimulator, IMPERATIVE};
use belay_e2e::world::Namespace;
use serde_json::json;

use crate::requests::stage::{
    REQUESTER, RESPONDER, eviction, eviction_status_codes, is_evicted, protected_before, report,
    requested, responders,
};
use crate::support::{SOON, hold_in_phase, holds};

#[test]
fn unprotected_pod_has_no_responder_and_is_evicted() {
    requested(
        "unprotected",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(1).await?;
            let web = ns.web("web").grace(1).create().await?;
            web.available(SOON).await?;
            let pod = web.only_pod().await?;
            ensure!(
                responders(&pod).is_empty(),
                "unexpected responders: {:?}",
                responders(&pod)
            );
            simulator.request(&pod, REQUESTER).await?;
            let last = eviction(ns, simulator, &pod, "has succeeded", is_evicted).await?;
            ensure!(
                report(&last, RESPONDER).is_err() && report(&last, IMPERATIVE)?.0 == "Completed",
                "{last}"
            );
            ensure!(holds(ns).await?.is_empty() && eviction_status_codes(ns)? == [201]);
            Ok(())
        },
    );
}

#[test]
fn unsupported_pod_is_passed_on_with_reason() {
    requested(
        "paused",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(1).await?;
            let (web, pod) = protected_before(ns.web("web").grace(1), "").await?;
            web.patch(json!({ "spec": { "paused": true } })).await?;
            crate::support::condition(ns, "web", "TargetSupported", "False", "Paused").await?;
            simulator.request(&pod, REQUESTER).await?;
            let last = eviction(ns, simulator, &pod, "has succeeded", is_evicted).await?;
            let (state, reported) = report(&last, RESPONDER)?;
            let message = reported["message"].as_str().unwrap_or_default();
            ensure!(
                state == "Completed" && message.starts_with("Paused: not protected"),
                "{state}: {reported}"
            );
            ensure!(holds(ns).await?.is_empty() && eviction_status_codes(ns)? == [201]);
            Ok(())
        },
    );
}

#[test]
fn expired_handover_is_passed_on_at_deadline() {
    requested(
        "deadline",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(2).await?;
            // The template annotation keeps every replacement pod from becoming ready.
            let web = ns.web("web").grace(1);
            let (web, victim) = protected_before(web, "readinessDeadlineSeconds: 6").await?;
            web.patch(
                json!({ "spec": { "template": { "metadata": { "annotations": {
            belay_e2e::node_agent::READY_AFTER: "never" } } } } }),
            )
            .await?;
            simulator.request(&victim, REQUESTER).await?;
            let last = eviction(ns, simulator, &victim, "has succeeded", is_evicted).await?;
            let (state, reported) = report(&last, RESPONDER)?;
            let message = reported["message"].as_str().unwrap_or_default();
            ensure!(
                state == "Completed" && message.starts_with("Expired: "),
                "{state}: {reported}"
            );
            let hold = hold_in_phase(ns, &victim, "Released").await?;
            ensure!(hold["status"]["outcome"] == "Expired", "{hold}");
            ensure!(
                eviction_status_codes(ns)? == [201],
                "{:?}",
                eviction_status_codes(ns)?
            );
            Ok(())
        },
    );
}

#[test]
fn pod_older_than_policy_is_held_by_webhook() {
    requested(
        "before",
        async |ns: &Namespace, simulator: &EvictionRequestSimulator| {
            ns.nodes(2).await?;
            let (_, victim) = crate::support::protected_web(ns.web("web").grace(1), "").await?;
            ensure!(
                responders(&victim).is_empty(),
                "unexpected responders: {:?}",
                responders(&victim)
            );
            simulator.request(&victim, REQUESTER).await?;
            eviction(ns, simulator, &victim, "has succeeded", is_evicted).await?;
            let status_codes = eviction_status_codes(ns)?;
            ensure!(
                status_codes.first() == Some(&429),
                "the eviction API returned {status_codes:?}"
            );
            let hold = hold_in_phase(ns, &victim, "Completed").await?;
            ensure!(
                hold["spec"]["trigger"] == "Eviction" && hold["status"]["outcome"] == "HandedOver",
                "{hold}"
            );
            Ok(())
        },
    );
}
