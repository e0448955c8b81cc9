//! Tests that a field on which no finding depends cannot make its object unreadable.

use serde_json::{Value, json};

use super::*;

/// Returns a pod whose spec ends with `rest`.
fn block_pod(rest: &str) -> String {
    format!(
        "apiVersion: v1\nkind: Pod\nmetadata:\n  name: a\n  namespace: b\n  labels:\n    role: 1\nspec:\n  containers:\n  \
         - name: a\n    env:\n    - name: A\n      value: a\n{rest}\n"
    )
}

#[test]
fn block_yaml_can_have_any_type_in_an_optional_field() {
    for rest in [
        "    envFrom: {}",
        "    envFrom:\n      configMapRef:\n        name: a",
        "    envFrom:\n    - configMapRef:\n        name: [settings]",
        "    envFrom: []\n    envFrom: []",
        "    role: primary",
        "    lifecycle:\n      preStop:\n        sleepSeconds: 5s",
        "    - name: B\n      valueFrom: settings",
        "    - name: B\n      valueFrom:\n        configMapKeyRef:\n          key: {}",
        "  volumes:\n  - name: a\n    configMap: settings",
        "  volumes:\n  - name: a\n    projected:\n      sources:\n        configMap: {}",
    ] {
        let (objects, _) = read_bytes("pod.yaml", block_pod(rest).as_bytes()).unwrap();
        assert_eq!(names(&objects), ["Pod b/a"], "{rest}");
        assert_eq!(objects[0].metadata().label("role"), Some("1"), "{rest}");
    }
}

#[test]
fn flow_style_can_have_any_type_in_an_optional_field() {
    let specs = [
        json!({"containers": [{"name": "a", "envFrom": {}}]}),
        json!({"containers": [{"name": "a", "envFrom": [{"configMapRef": {"name": 1}}]}]}),
        json!({"containers": [{"name": "a", "env": [{"name": "A", "valueFrom": []}]}]}),
        json!({"containers": [{"name": "a"}], "volumes": [{"name": "a", "configMap": "a"}]}),
    ];
    let metadata =
        json!({"name": "a", "namespace": "b", "annotations": {"vpaInPlaceUpdated": true}});

    for spec in specs {
        let objects: [Value; 2] = [
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}),
            json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": {"template": {"spec": spec}}}),
        ];
        let json = json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string();
        let yaml = json.replace("\"spec\":", "spec: ");
        for text in [json, yaml] {
            let (objects, info) = read_bytes("dump.yaml", text.as_bytes()).unwrap();
            assert_eq!(names(&objects), ["Pod b/a"], "{text}");
            let warnings = format!("{:?}", info.input_warnings);
            assert!(!warnings.contains("UnreadableObject"), "{text}: {warnings}");
        }
    }
}

#[test]
fn malformed_optional_field_does_not_excuse_another_field() {
    let pod = block_pod("    envFrom: {}\n  priority: high");
    assert!(read_bytes("pod.yaml", pod.as_bytes()).is_err());
}
