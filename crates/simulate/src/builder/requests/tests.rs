use serde_json::{Value, json};

use super::*;

fn taken(spec: &Value, status: &Value) -> String {
    let pod: Pod = serde_json::from_value(json!({"metadata": {"name": "a"}, "spec": spec, "status": status})).unwrap();
    let taken = of_pod(&pod);
    taken.iter().map(|(name, amount)| format!("{name}={amount}")).collect::<Vec<_>>().join(" ")
}

fn container(name: &str, cpu: &str) -> Value {
    json!({"name": name, "resources": {"requests": {"cpu": cpu}}})
}

fn sidecar(name: &str, cpu: &str) -> Value {
    json!({"name": name, "restartPolicy": "Always", "resources": {"requests": {"cpu": cpu}}})
}

#[test]
fn a_pod_takes_the_most_that_it_ever_needs_at_once() {
    let two = json!([container("a", "1"), container("b", "500m")]);
    let table = [
        (json!({"containers": two}), "cpu=1500m"),
        (json!({"containers": two, "initContainers": [container("i", "2")]}), "cpu=2"),
        (json!({"containers": two, "initContainers": [sidecar("s", "1"), container("i", "1")]}), "cpu=2500m"),
        (json!({"containers": two, "initContainers": [sidecar("s", "1"), container("i", "2")]}), "cpu=3"),
        (json!({"containers": two, "initContainers": [container("i", "2"), sidecar("s", "1")]}), "cpu=2500m"),
        (json!({"containers": two, "overhead": {"cpu": "250m", "memory": "1k"}}), "cpu=1750m memory=1000"),
        (json!({"containers": two, "resources": {"requests": {"cpu": "1", "x/y": 1}}}), "cpu=1"),
    ];
    for (spec, expected) in table {
        assert_eq!(taken(&spec, &json!({})), expected, "{spec}");
    }
}

#[test]
fn while_it_is_resized_a_pod_takes_what_it_has_and_what_it_asks_for() {
    let spec = json!({"containers": [container("a", "1")]});
    let status = |allocated: &str, has: &str, reason: &str| {
        json!({
            "containerStatuses": [{"name": "a", "allocatedResources": {"cpu": allocated},
                "resources": {"requests": {"cpu": has}}}],
            "conditions": [{"type": "PodResizePending", "status": "True", "reason": reason}],
        })
    };
    for (status, expected) in [
        (status("2", "3", "Deferred"), "cpu=3"),
        (status("500m", "500m", "Deferred"), "cpu=1"),
        (status("500m", "500m", "Infeasible"), "cpu=500m"),
    ] {
        assert_eq!(taken(&spec, &status), expected, "{status}");
    }
}
