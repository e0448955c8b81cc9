use belay_holds::view::ObjectRef;
use serde_json::{Value, json};

use super::*;

fn project(object: &Value) -> EvictionView {
    eviction(&serde_json::from_value(object.clone()).expect("an object"))
}

/// Returns a complete Eviction, as the API server stores it.
fn full_eviction() -> Value {
    json!({
        "apiVersion": "lifecycle.k8s.io/v1alpha1", "kind": "Eviction",
        "metadata": {"namespace": "shop", "name": "e", "uid": "u", "resourceVersion": "7"},
        "spec": {"target": {"pod": {"name": "web-1", "uid": "p"}}},
        "status": {
            "requesters": [{"name": "b.io/x", "intent": "Eviction"}, {"name": "c.io/x", "intent": "Withdrawn"},
                {"name": "a.io/x", "intent": "Eviction"}],
            "targetResponders": [
                {"name": "imperative-eviction.k8s.io/evictor", "priority": 100, "state": "Inactive"},
                {"name": RESPONDER, "priority": 11000, "state": "Active"}],
            "responders": [
                {"name": "imperative-eviction.k8s.io/evictor"},
                {"name": RESPONDER, "startTime": "2026-11-30T14:00:00Z", "heartbeatTime": "2026-11-30T14:00:20Z",
                    "expectedCompletionTime": "2026-11-30T14:10:00Z", "message": "starting"}],
            "conditions": [{"type": "Failed", "status": "False", "reason": "AwaitingEviction", "message": "",
                    "lastTransitionTime": "2026-11-30T14:00:00Z"},
                {"type": "TargetEvicted", "status": "True", "reason": "PodDeleted", "message": "",
                    "lastTransitionTime": "2026-11-30T14:00:00Z"}],
        },
    })
}

#[test]
fn eviction_is_projected_for_belays_responder() {
    let at = |text: &str| Some(text.parse().expect("a time"));
    let expected = EvictionView {
        object: ObjectRef {
            namespace: "shop".into(),
            name: "e".into(),
            uid: "u".into(),
            resource_version: "7".into(),
        },
        pod: "web-1".into(),
        pod_uid: "p".into(),
        requesters: "a.io/x,b.io/x".into(),
        state: Some(State::Active),
        reported: ResponderStatus {
            started: at("2026-11-30T14:00:00Z"),
            heartbeat: at("2026-11-30T14:00:20Z"),
            expected: at("2026-11-30T14:10:00Z"),
            completed: None,
            message: "starting".into(),
        },
        failed: false,
        evicted: true,
    };
    assert_eq!(project(&full_eviction()), expected);
}

#[test]
fn unparsable_fields_fall_back_to_defaults() {
    let with_field = |pointer: &str, value: Value| {
        let mut object = full_eviction();
        *object
            .pointer_mut(pointer)
            .expect("the JSON pointer matches a field") = value;
        project(&object)
    };
    assert_eq!(with_field("/status", Value::Null).state, None);
    assert_eq!(
        with_field("/status/targetResponders", json!("x")).state,
        None
    );
    assert_eq!(
        with_field("/status/targetResponders", json!([])).state,
        None
    );
    assert_eq!(with_field("/spec/target", json!({})).pod, "");
    assert_eq!(
        with_field("/status/responders", json!([])).reported,
        ResponderStatus::default()
    );
    assert_eq!(
        with_field("/status/targetResponders/1/state", json!("Paused")).state,
        Some(State::Inactive)
    );
}
