//! Projects the Evictions of `lifecycle.k8s.io` to the view that the responder's decisions read.

use belay_holds::lifecycle::{EvictionView, RESPONDER, ResponderStatus, State};
use k8s_openapi::api::lifecycle::v1alpha1::{EvictionSpec, EvictionStatus};
use kube::api::DynamicObject;
use serde::de::DeserializeOwned;

use crate::project::object_ref;

/// The intent of a requester that has not withdrawn its request.
const INTENT: &str = "Eviction";

/// Projects an Eviction. If its status cannot be parsed, Belay is not treated as one of its responders. If its spec
/// cannot be parsed, the pod's name and UID are empty.
pub fn eviction(object: &DynamicObject) -> EvictionView {
    let spec: Option<EvictionSpec> = parse_field(object, "spec");
    let status: EvictionStatus = parse_field(object, "status").unwrap_or_default();
    let pod = spec.and_then(|spec| spec.target.pod).unwrap_or_default();

    let mut requesters: Vec<_> = status
        .requesters
        .iter()
        .flatten()
        .filter(|requester| requester.intent == INTENT)
        .map(|requester| requester.name.as_str())
        .collect();
    requesters.sort_unstable();

    let state = status
        .target_responders
        .iter()
        .flatten()
        .find(|target| target.name == RESPONDER)
        .map(|target| State::parse(&target.state));
    let is_true = |kind: &str| {
        let mut conditions = status.conditions.iter().flatten();
        conditions.any(|condition| condition.type_ == kind && condition.status == "True")
    };

    EvictionView {
        object: object_ref(&object.metadata),
        pod: pod.name,
        pod_uid: pod.uid,
        requesters: requesters.join(","),
        state,
        reported: reported_status(&status).unwrap_or_default(),
        failed: is_true("Failed"),
        evicted: is_true("TargetEvicted"),
    }
}

/// Returns what Belay last reported as a responder.
fn reported_status(status: &EvictionStatus) -> Option<ResponderStatus> {
    let responders = status.responders.as_ref()?;
    let own = responders
        .iter()
        .find(|responder| responder.name == RESPONDER)?;

    Some(ResponderStatus {
        started: own.start_time.as_ref().map(|time| time.0),
        heartbeat: own.heartbeat_time.as_ref().map(|time| time.0),
        expected: own.expected_completion_time.as_ref().map(|time| time.0),
        completed: own.completion_time.as_ref().map(|time| time.0),
        message: own.message.clone().unwrap_or_default(),
    })
}

fn parse_field<T: DeserializeOwned>(object: &DynamicObject, name: &str) -> Option<T> {
    let field = object.data.get(name)?;
    serde_json::from_value(field.clone()).ok()
}

#[cfg(test)]
mod tests;
