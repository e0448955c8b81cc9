//! Projects the Evictions of `lifecycle.k8s.io` to the view that the responder's decisions read.

use belay_decide::lifecycle::{EvictionView, RESPONDER, ResponderStatus, State};
use k8s_openapi::api::lifecycle::v1alpha1::{EvictionSpec, EvictionStatus};
use kube::api::DynamicObject;
use serde::de::DeserializeOwned;

use crate::project::object_ref;

/// The intent of a requester that has not withdrawn its request.
const INTENT: &str = "Eviction";

/// Projects an Eviction. If it cannot be parsed, Belay is not treated as one of its responders.
pub fn eviction(object: &DynamicObject) -> EvictionView {
    let spec: Option<EvictionSpec> = parse_field(object, "spec");
    let status: EvictionStatus = parse_field(object, "status").unwrap_or_default();
    let pod = spec.and_then(|spec| spec.target.pod).unwrap_or_default();
    let mut requesters: Vec<_> = status.requesters.into_iter().flatten().collect();
    requesters.retain(|requester| requester.intent == INTENT);
    let mut names: Vec<_> = requesters
        .into_iter()
        .map(|requester| requester.name)
        .collect();
    names.sort_unstable();
    let targets = status.target_responders.into_iter().flatten();
    let state = targets
        .filter(|target| target.name == RESPONDER)
        .map(|target| State::parse(&target.state))
        .next();
    let belay_status = status
        .responders
        .into_iter()
        .flatten()
        .find(|responder| responder.name == RESPONDER);
    let reported = belay_status.map_or_else(ResponderStatus::default, |responder_status| {
        ResponderStatus {
            started: responder_status.start_time.map(|time| time.0),
            heartbeat: responder_status.heartbeat_time.map(|time| time.0),
            expected: responder_status.expected_completion_time.map(|time| time.0),
            completed: responder_status.completion_time.map(|time| time.0),
            message: responder_status.message.unwrap_or_default(),
        }
    });
    let conditions = status.conditions.unwrap_or_default();
    let is_true = |kind: &str| {
        conditions
            .iter()
            .any(|one| one.type_ == kind && one.status == "True")
    };
    EvictionView {
        object: object_ref(&object.metadata),
        pod: pod.name,
        pod_uid: pod.uid,
        requesters: names.join(","),
        state,
        reported,
        failed: is_true("Failed"),
        evicted: is_true("TargetEvicted"),
    }
}

fn parse_field<T: DeserializeOwned>(object: &DynamicObject, name: &str) -> Option<T> {
    serde_json::from_value(object.data.get(name)?.clone()).ok()
}

#[cfg(test)]
mod tests;
