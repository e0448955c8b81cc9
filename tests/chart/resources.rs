//! Tests that a default request never exceeds the user's limit.

use serde_json::{Value, json};

use crate::chart::Objects;

#[test]
fn default_request_is_lowered_to_the_limit() {
    struct Case {
        resources: Value,
        name: &'static str,
        request: Value,
    }
    let table = [
        Case {
            resources: json!({"limits": {"cpu": "30m"}}),
            name: "cpu",
            request: json!("30m"),
        },
        Case {
            resources: json!({"limits": {"cpu": 0.03}}),
            name: "cpu",
            request: json!(0.03),
        },
        Case {
            resources: json!({"limits": {"memory": "40M"}}),
            name: "memory",
            request: json!("40M"),
        },
        Case {
            resources: json!({"limits": {"cpu": "30m"}, "requests": {"cpu": "10m"}}),
            name: "cpu",
            request: json!("10m"),
        },
    ];
    for Case {
        resources,
        name,
        request,
    } in table
    {
        let component = json!({"resources": resources});
        let forecast = json!({"enabled": true, "resources": resources});
        let objects = Objects::render(
            &json!({"webhook": component, "controller": component, "forecast": forecast}),
        );
        for (pod, template) in objects.pods() {
            assert_eq!(
                template["spec"]["containers"][0]["resources"]["requests"][name], request,
                "{pod}: {resources}"
            );
        }
    }
}

#[test]
fn higher_limit_keeps_the_default_request() {
    let objects = Objects::render(
        &json!({"controller": {"resources": {"limits": {"cpu": 1, "memory": "1Ti"}}}}),
    );
    let container =
        &objects.get("Deployment", "belay-controller")["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(
        container["resources"]["requests"],
        json!({"cpu": "100m", "memory": "48Mi"})
    );
}
