//! Tests common chart features: image validation, global scheduling values, extra objects and hook names.

use serde_json::{Value, json};

use crate::chart::{self, Objects};
use crate::matrix;

#[test]
fn invalid_image_or_log_level_is_rejected() {
    let image = |registry: &str, repository: &str| json!({"image": {"registry": registry, "repository": repository}});
    let level = |level: &str| json!({"image": {"pullPolicy": "Never"}, "logLevel": level});
    for (values, is_upgrade, refused_by) in [
        (json!({}), false, Some("image.registry is empty")),
        (json!({}), true, None),
        (json!({"image": {"pullPolicy": "Never"}}), false, None),
        (image("", "localhost:5000/platform/belay"), false, None),
        (image("registry.example.com:5000/mirror", "platform/be_lay"), false, None),
        (image("https://registry.example.com", "belay"), true, Some("image.registry")),
        (image("registry.example.com/", "belay"), true, Some("image.registry")),
        (image("", "registry.example.com/platform/belay:0.1.0"), true, Some("image.tag")),
        (image("registry.example.com", "belay@sha256:abc"), true, Some("image.digest")),
        (image("registry.example.com", "Platform/belay"), true, Some("lowercase")),
        (level("warning"), false, None),
        (level("INFO,belay::webhook=debug,kube_client"), false, None),
        (level("verbose"), false, Some("logLevel contains \"verbose\"")),
        (level("belay=warning"), false, None),
        (level("belay=loud"), false, Some("logLevel")),
        (level("info."), false, Some("logLevel")),
    ] {
        let more: &[&str] = if is_upgrade { &["--is-upgrade"] } else { &[] };
        match (chart::template_as_given(&chart::folder(), &values, more), refused_by) {
            (Ok(_), None) => {}
            (Err(error), Some(words)) => assert!(error.contains(words), "{values}: {error}"),
            (found, _) => panic!("{values}: {:?}", found.err()),
        }
    }
}

#[test]
fn component_scheduling_values_override_global_ones() {
    let nodes = |pool: &str| {
        let term = json!({"matchExpressions": [{"key": "pool", "operator": "In", "values": [pool]}]});
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}})
    };
    let own = json!({"nodeSelector": {"tier": "edge"}, "tolerations": [{"key": "edge"}], "affinity": nodes("edge")});
    let objects = Objects::render(&json!({"nodeSelector": {"tier": "system"}, "tolerations": [{"key": "system"}],
        "affinity": nodes("system"), "webhook": own}));
    assert_eq!(objects.pods().count(), 5);
    for (name, pod) in objects.pods() {
        let (pool, tolerations) = match &*name {
            "Deployment/belay-webhook" => ("edge", json!([{"key": "system"}, {"key": "edge"}])),
            _ => ("system", json!([{"key": "system"}])),
        };
        assert_eq!(pod["spec"]["nodeSelector"], json!({"kubernetes.io/os": "linux", "tier": pool}), "{name}");
        assert_eq!((&pod["spec"]["tolerations"], &pod["spec"]["affinity"]), (&tolerations, &nodes(pool)), "{name}");
    }
}

#[test]
fn extra_objects_are_not_templated() {
    let object =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "own"}, "data": {"a": "{{ fail 1 }}"}});
    assert_eq!(*Objects::render(&json!({"extraObjects": [object]})).get("ConfigMap", "own"), object);
}

/// Returns the full names of the hook Jobs and Pods, including the hash suffix.
fn hook_pods(values: &Value) -> Vec<String> {
    let objects = Objects::render(values);
    let hooks = objects.of_kind("Job").chain(objects.of_kind("Pod"));
    hooks.map(|hook| hook["metadata"]["name"].as_str().expect("a name").to_owned()).collect()
}

#[test]
fn hook_name_changes_only_with_its_pod_spec() {
    let with = |key: &str, value: Value| {
        let mut values = matrix::busy_alone();
        values[key] = value;
        hook_pods(&values)
    };
    let before = hook_pods(&matrix::busy_alone());
    assert_eq!(before.len(), 4, "{before:?}");
    assert_eq!(with("webhook", json!({"replicas": 3})), before);
    let after = with("image", json!({"tag": "next"}));
    assert!(after.iter().all(|name| !before.contains(name)), "{after:?}");
    let long = with("fullnameOverride", json!("x".repeat(52)));
    assert!(long.iter().all(|name| name.len() <= 63), "{long:?}");
    assert_eq!(long.iter().collect::<std::collections::BTreeSet<_>>().len(), 4, "{long:?}");
}
