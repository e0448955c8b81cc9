//! Tests for what the webhook adds to a new pod, depending on who has consented to it.

use belay_cache::subset::{DeploymentSubset, ServiceSubset};
use belay_holds::policy::HANDOVER_ANNOTATION;
use belay_kube_rules::annotations::PRE_STOP_SECONDS;

use super::*;

const ONE_VALUE: &str = "evictionHold: {defaultPolicy: {enabled: true}}";
const WITH_SLEEP: &str = "evictionHold: {defaultPolicy: {enabled: true, preStopSeconds: 5}}";

/// Returns a webhook whose cache has the Deployment `web` with these annotations, its Service, and no HandoverPolicy.
fn webhook_with(config: &str, annotations: &Value) -> Webhook {
    let webhook = Webhook::new(&testing::config(config));
    webhook.cache_deployment();

    let deployment = json!({"metadata": {"namespace": "default", "name": "web", "uid": "d", "annotations": annotations}});
    let deployment: DeploymentSubset = serde_json::from_value(deployment).unwrap();
    let service = json!({"metadata": {"namespace": "default", "name": "web"}, "spec": {"selector": {"app": "web"}}});
    let service: ServiceSubset = serde_json::from_value(service).unwrap();
    let mut sink = IndexSink(webhook.handlers.index.clone());
    sink.delete(Webhook::policy(&json!({"targetRef": {"name": "web"}})));
    sink.apply(project::deployment(&deployment));
    sink.apply(project::selectors::service(&service));
    webhook
}

/// Returns a new pod of `web`, which serves and has a topology spread.
fn new_pod() -> Value {
    let labels = json!({"app": "web", "pod-template-hash": "d7f965486"});
    let owner = json!({"kind": "ReplicaSet", "name": "web-d7f965486", "controller": true});
    json!({
        "metadata": {"labels": labels, "annotations": {"team": "shop"}, "ownerReferences": [owner]},
        "spec": {
            "terminationGracePeriodSeconds": 30,
            "containers": [{"name": "web", "image": "web", "ports": [{"containerPort": 80}], "lifecycle": {}}],
            "topologySpreadConstraints": [{"labelSelector": {"matchLabels": {"app": "web"}}}],
        },
    })
}

/// Returns the pod after one invocation of the webhook.
async fn admit(webhook: &Webhook, pod: &Value) -> Value {
    let mut review: Value = serde_json::from_str(CREATION).unwrap();
    review["request"]["object"] = pod.clone();
    let response = webhook.review(PODS_PATH, review.to_string()).await;
    if response["patch"].is_null() {
        return pod.clone();
    }
    patched(&review, &response)
}

fn with_container(pod: &Value, container: &Value) -> Value {
    let mut pod = pod.clone();
    let containers = pod["spec"]["containers"].as_array_mut().unwrap();
    containers.insert(0, container.clone());
    pod
}

fn sleeps(pod: &Value) -> Vec<Option<i64>> {
    let containers = pod["spec"]["containers"].as_array().unwrap();
    containers
        .iter()
        .map(|container| container["lifecycle"]["preStop"]["sleep"]["seconds"].as_i64())
        .collect()
}

/// Returns containers that depend on when their pod's containers get SIGTERM.
fn containers_with_own_timing() -> [Value; 4] {
    [
        json!({"lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "sleep 5 && revoke"]}}}}),
        json!({"lifecycle": {"preStop": {"sleep": {"seconds": 10}}}}),
        json!({"livenessProbe": {"terminationGracePeriodSeconds": 5}}),
        json!({"startupProbe": {"terminationGracePeriodSeconds": 5}}),
    ]
}

#[tokio::test]
async fn default_policy_changes_no_pod_outside_a_handover() {
    let webhook = webhook_with(ONE_VALUE, &json!({}));
    assert_eq!(admit(&webhook, &new_pod()).await, new_pod());
}

#[tokio::test]
async fn default_policy_changes_pods_only_until_the_release() {
    for (phase, is_changed) in [("Active", true), ("Released", false), ("Completed", false)] {
        let webhook = webhook_with(ONE_VALUE, &json!({}));
        webhook.cache_handover_hold_with(&json!({"phase": phase}));

        let pod = admit(&webhook, &new_pod()).await;
        assert_eq!(pod != new_pod(), is_changed, "{phase}: {pod}");
    }
}

#[tokio::test]
async fn sleep_needs_an_opt_in_or_a_number() {
    struct Case {
        seconds: &'static str,
        by_default: Option<i64>,
        with_annotation: Option<i64>,
    }
    let table = [
        Case {
            seconds: "null",
            by_default: None,
            with_annotation: Some(5),
        },
        Case {
            seconds: "0",
            by_default: None,
            with_annotation: None,
        },
        Case {
            seconds: "7",
            by_default: Some(7),
            with_annotation: Some(7),
        },
    ];
    for case in table {
        let config = WITH_SLEEP.replace('5', case.seconds);

        let pod = admit(&webhook_with(&config, &json!({})), &new_pod()).await;
        assert_eq!(sleeps(&pod), [case.by_default], "{config}");

        let opt_in = json!({HANDOVER_ANNOTATION: "Auto"});
        let pod = admit(&webhook_with(&config, &opt_in), &new_pod()).await;
        assert_eq!(sleeps(&pod), [case.with_annotation], "{config}");
    }
}

#[tokio::test]
async fn policy_keeps_its_sleep() {
    let webhook = webhook_with(ONE_VALUE, &json!({}));
    webhook.protect(&json!({"targetRef": {"name": "web"}}));
    assert_eq!(sleeps(&admit(&webhook, &new_pod()).await), [Some(5)]);
}

#[tokio::test]
async fn pod_whose_container_has_its_own_timing_gets_no_sleep() {
    let webhook = webhook_with(WITH_SLEEP, &json!({}));
    for container in containers_with_own_timing() {
        let pod = with_container(&new_pod(), &container);
        assert_eq!(admit(&webhook, &pod).await, pod);
    }
}

#[tokio::test]
async fn sleep_is_removed_if_a_later_webhook_adds_such_a_container() {
    let webhook = webhook_with(WITH_SLEEP, &json!({}));
    let first = admit(&webhook, &new_pod()).await;
    assert_eq!(sleeps(&first), [Some(5)]);

    for container in containers_with_own_timing() {
        let second = admit(&webhook, &with_container(&first, &container)).await;
        assert_eq!(second, with_container(&new_pod(), &container));
    }
}

#[tokio::test]
async fn placeholder_of_istio_gets_the_sleep_only_once_it_has_an_image() {
    let webhook = webhook_with(WITH_SLEEP, &json!({}));
    let placeholder = json!({"name": "istio-proxy", "image": "auto"});

    let mut pod = admit(&webhook, &with_container(&new_pod(), &placeholder)).await;
    assert_eq!(sleeps(&pod), [None, Some(5)]);

    pod["spec"]["containers"][0]["image"] = json!("istio/proxyv2");
    assert_eq!(sleeps(&admit(&webhook, &pod).await), [Some(5), Some(5)]);
}

#[tokio::test]
async fn pod_without_capacity_for_the_annotation_gets_no_sleep() {
    let webhook = webhook_with(WITH_SLEEP, &json!({}));
    let mut pod = new_pod();
    pod["metadata"]["annotations"] = json!({"a": "x".repeat((256 << 10) - 10)});

    let pod = admit(&webhook, &pod).await;
    assert_eq!(sleeps(&pod), [None]);
    assert!(pod["metadata"]["annotations"][PRE_STOP_SECONDS].is_null());
}
