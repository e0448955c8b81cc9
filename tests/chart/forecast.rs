//! Tests the objects of `forecast.enabled`.

use belay_e2e::world::merge;
use serde_json::{Value, json};

use crate::chart::{self, Objects};

fn read_only(overrides: &Value) -> Value {
    let mut values = chart::read_yaml("../../docs/examples/read-only-values.yaml");
    merge(&mut values, overrides);
    values
}

#[test]
fn read_only_example_can_only_list() {
    let manifest =
        chart::template(&read_only(&json!({})), &["--is-upgrade"]).expect("the example renders");
    let objects = Objects::new(chart::parse(&manifest));
    let kinds = [
        "ClusterRole",
        "ClusterRoleBinding",
        "Deployment",
        "Role",
        "RoleBinding",
        "ServiceAccount",
    ];
    assert_eq!(
        objects.names(),
        kinds.map(|kind| format!("{kind}/belay-forecast"))
    );
    assert_eq!(objects.hooks(), []);
    let documented = chart::read_yaml("../../docs/examples/snapshot-role.yaml");
    assert_eq!(
        objects.get("ClusterRole", "belay-forecast")["rules"],
        documented["rules"]
    );
    for rule in objects
        .iter()
        .filter_map(|object| object["rules"].as_array())
        .flatten()
    {
        assert!(
            rule["verbs"] == json!(["list"]) && !rule.to_string().contains("secrets"),
            "{rule}"
        );
    }
}

#[test]
fn monitors_and_network_policy_cover_the_pod() {
    let on = json!({"enabled": true});
    for (monitor, kind, name, pointer) in [
        (
            "podMonitor",
            "PodMonitor",
            "belay",
            "/spec/selector/matchLabels",
        ),
        (
            "serviceMonitor",
            "Service",
            "belay-metrics",
            "/spec/selector",
        ),
    ] {
        let objects = Objects::render(&read_only(
            &json!({monitor: on, "networkPolicy": on, "prometheusRule": on, "dashboard": on}),
        ));
        let pod = &objects.get("Deployment", "belay-forecast")["spec"]["template"];
        let policy = &objects.get("NetworkPolicy", "belay-forecast")["spec"];
        for selector in [
            objects.get(kind, name).pointer(pointer),
            policy.pointer("/podSelector/matchLabels"),
        ] {
            let labels = selector
                .and_then(Value::as_object)
                .expect("there is a selector");
            assert!(
                labels
                    .iter()
                    .all(|(key, value)| pod["metadata"]["labels"][key] == *value),
                "{labels:?}"
            );
        }
        assert_eq!(
            policy["ingress"],
            json!([{"ports": [{"port": 8080, "protocol": "TCP"}]}])
        );
        let rules = objects.get("PrometheusRule", "belay")["spec"]["groups"][0]["rules"].as_array();
        let alerts: Vec<&Value> = rules
            .into_iter()
            .flatten()
            .map(|rule| &rule["alert"])
            .collect();
        assert_eq!(alerts, ["BelayDrainWouldBlock", "BelayForecastStale"]);
        assert!(
            objects
                .names()
                .contains(&"ConfigMap/belay-dashboard".to_owned())
        );
    }
    let without = chart::template(&json!({"prometheusRule": on}), &[]).expect("the chart renders");
    assert!(!without.contains("belay_forecast_"));
}

#[test]
fn mistakes_are_rejected() {
    for (values, expected) in [
        (json!({"forecast": {"interval": "1h"}}), "from 1s to 30m"),
        (
            json!({"forecast": {"baseline": "baseline.json"}}),
            "--set-file",
        ),
        (
            json!({"forecast": {"baseline": r#""findings""#.repeat(100_001)}}),
            "exceeds 1 MB",
        ),
        (
            json!({"forecast": {"baseline": r#"{"findings": [{}"#}}),
            "truncated",
        ),
        (
            json!({"webhook": {"serviceAccount": {"name": "belay-forecast"}}}),
            "read-only ServiceAccount",
        ),
        (json!({"adminPort": 65535}), "next port"),
        (
            json!({"image": {"registry": ""}}),
            "image.registry is empty",
        ),
    ] {
        let error = chart::template(&read_only(&values), &[]).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}
