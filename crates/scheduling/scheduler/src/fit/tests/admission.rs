//! Pods that the API server rejects, except for quotas.

use belay_messages::WarningReason;

use super::verdicts::{fit_applied, main_container, outcomes};
use super::*;
use crate::testing::devices::{own, shared};

fn limit_range(item: &Value) -> Value {
    json!({"kind": "LimitRange", "metadata": {"name": "range", "namespace": "shop"}, "spec": {"limits": [item]}})
}

/// Checks that a pod is rejected with this reason and text, or that it fits if `expected` is empty.
fn assert_admission(
    scene: &Scene,
    applied: &[Value],
    spec: &Value,
    reason: Reason,
    expected: &str,
) {
    let report = fit_applied(
        scene,
        applied,
        manifest_query(vec![manifest("web-1", spec)]),
    );
    let pod = &report.pods[0];
    if expected.is_empty() {
        assert_eq!(pod.verdict, Verdict::Fits, "{spec}: {pod:?}");
    } else {
        assert_eq!(
            (pod.verdict, pod.fits, pod.because[0].reason),
            (Verdict::Rejected, false, reason),
            "{spec}"
        );
        assert!(pod.because[0].message.contains(expected), "{spec}: {pod:?}");
    }
}

#[test]
fn invalid_resources_are_rejected() {
    let gpu = "nvidia.com/gpu";
    let table = [
        (
            json!({"requests": {"cpu": -3}}),
            "container main: the cpu request of -3 is negative",
        ),
        (
            json!({"limits": {"memory": "-1"}}),
            "the memory limit of -1 is negative",
        ),
        (
            json!({"requests": {"cpu": 2}, "limits": {"cpu": 1}}),
            "request of 2 exceeds the limit of 1",
        ),
        (json!({"requests": {gpu: 1}}), "needs an equal limit"),
        (
            json!({"requests": {gpu: 1}, "limits": {gpu: 2}}),
            "must equal the limit of 2",
        ),
        (json!({"limits": {gpu: "500m"}}), "is not a whole number"),
        (
            json!({"limits": {"gpu": 1}}),
            "gpu is not a supported resource name",
        ),
        (
            json!({"limits": {"hugepages-2Mi": "4Mi"}}),
            "huge pages require",
        ),
        (
            json!({"limits": {"hugepages-2Mi": "3Mi", "cpu": 1}}),
            "multiple of the page size",
        ),
        (json!({"requests": {"cpu": 1}, "limits": {"cpu": 2}}), ""),
    ];
    for (resources, expected) in table {
        assert_admission(
            &fixed(&["a"]),
            &[],
            &main_container(&resources),
            Reason::InvalidResources,
            expected,
        );
    }
    let pod_level = [
        (
            json!({"requests": {"cpu": "500m"}}),
            "below the containers' total request of 1",
        ),
        (
            json!({"limits": {"cpu": 1}}),
            "below the limit of container main",
        ),
        (json!({"limits": {"cpu": 2}}), ""),
    ];
    for (resources, expected) in pod_level {
        let mut spec = main_container(&json!({"requests": {"cpu": 1}, "limits": {"cpu": 2}}));
        spec["resources"] = resources;
        assert_admission(
            &fixed(&["a"]),
            &[],
            &spec,
            Reason::InvalidResources,
            expected,
        );
    }
}

#[test]
fn limit_ranges_are_enforced_after_their_defaults() {
    let cpu = |request: &str, limit: &str| json!({"requests": {"cpu": request}, "limits": {"cpu": limit}});
    let only_request = json!({"requests": {"cpu": 2}});
    let table = [
        (
            "Container",
            "max",
            cpu("1", "2"),
            "LimitRange range: container main has a limit of 2 cpu",
        ),
        (
            "Container",
            "max",
            only_request.clone(),
            "has a request of 2 cpu, but the maximum is 1",
        ),
        ("Container", "max", json!({}), ""),
        ("Container", "min", cpu("500m", "1"), "but the minimum is 1"),
        (
            "Container",
            "default",
            only_request.clone(),
            "defaults of LimitRange range, container main: the cpu request",
        ),
        ("Container", "default", cpu("2", "2"), ""),
        (
            "Container",
            "maxLimitRequestRatio",
            cpu("1", "1001m"),
            "maxLimitRequestRatio is 1",
        ),
        (
            "Container",
            "maxLimitRequestRatio",
            only_request,
            "needs both a request and a limit",
        ),
        ("Container", "maxLimitRequestRatio", cpu("2", "2"), ""),
        ("Pod", "max", json!({}), "the pod has no cpu limit"),
        (
            "Pod",
            "min",
            cpu("500m", "1"),
            "the pod has a request of 500m cpu",
        ),
        ("Pod", "max", cpu("1", "1"), ""),
    ];
    for (type_, field, resources, expected) in table {
        let scene = fixed(&["a"]).with(limit_range(&json!({"type": type_, field: {"cpu": 1}})));
        assert_admission(
            &scene,
            &[],
            &main_container(&resources),
            Reason::LimitRange,
            expected,
        );
    }
}

#[test]
fn limit_range_applies_to_new_volume_claims() {
    let range = json!({"type": "PersistentVolumeClaim", "min": {"storage": "2Gi"}, "max": {"storage": "4Gi"}});
    let spec =
        json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
    for (size, expected) in [
        ("1Gi", "PersistentVolumeClaim data has a request of 1Gi"),
        ("5Gi", "maximum is 4Gi"),
    ] {
        let claim = json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
            "spec": {"resources": {"requests": {"storage": size}}}});
        assert_admission(
            &fixed(&["a"]).with(limit_range(&range)),
            &[claim],
            &spec,
            Reason::LimitRange,
            expected,
        );
    }
}

#[test]
fn classes_must_exist_and_agree_with_the_pod() {
    let scene = fixed(&["a"]).with(json!({"kind": "PriorityClass", "metadata": {"name": "high"}, "value": 10})).with(
        json!({"kind": "RuntimeClass", "metadata": {"name": "kata"}, "scheduling": {"nodeSelector": {"a": "b"}}}),
    );
    let (priority, runtime) = (Reason::PriorityClass, Reason::RuntimeClass);
    let table = [
        (
            json!({"priorityClassName": "gone"}),
            priority,
            "PriorityClass gone does not exist",
        ),
        (
            json!({"priorityClassName": "high", "priority": 3}),
            priority,
            "admission computes 10",
        ),
        (
            json!({"priorityClassName": "high", "preemptionPolicy": "Never"}),
            priority,
            "spec.preemptionPolicy",
        ),
        (
            json!({"priorityClassName": "high", "priority": 10}),
            priority,
            "",
        ),
        (
            json!({"priorityClassName": "system-node-critical"}),
            priority,
            "",
        ),
        (
            json!({"runtimeClassName": "nvidia"}),
            runtime,
            "RuntimeClass nvidia does not exist",
        ),
        (
            json!({"runtimeClassName": "kata", "nodeSelector": {"a": "c"}}),
            runtime,
            "a=c conflicts with a=b",
        ),
        (
            json!({"overhead": {"cpu": 1}}),
            runtime,
            "without a RuntimeClass",
        ),
    ];
    for (spec, reason, expected) in table {
        assert_admission(&scene, &[], &spec, reason, expected);
    }
}

#[test]
fn class_of_unread_kind_causes_a_warning() {
    for (field, object) in [
        ("priorityClassName", "PriorityClass x"),
        ("runtimeClassName", "RuntimeClass x"),
    ] {
        let report = fixed(&["a"]).fit_query(manifest_query(vec![manifest(
            "web-1",
            &json!({field: "x"}),
        )]));
        assert_eq!(outcomes(&report), ["Fits"]);
        let warning = report
            .warnings
            .iter()
            .find(|warning| warning.objects == [object]);
        assert_eq!(warning.unwrap().reason, WarningReason::PartialInput);
    }
}

#[test]
fn admin_access_requires_the_namespace_label() {
    let request =
        json!({"name": "gpu", "exactly": {"deviceClassName": "gpu", "adminAccess": true}});
    let claim = json!({"kind": "ResourceClaim", "metadata": {"name": "watch", "namespace": "shop"},
        "spec": {"devices": {"requests": [request]}}});
    let scene = Scene::with_classes()
        .gpu_node("a", 1)
        .claim_template("monitor", &[request]);
    let table = [
        (
            "false",
            own("monitor"),
            "ResourceClaimTemplate monitor requests adminAccess",
        ),
        (
            "false",
            shared("watch"),
            "ResourceClaim watch requests adminAccess",
        ),
        ("false", own("one"), ""),
        ("true", own("monitor"), ""),
    ];
    for (value, spec, expected) in table {
        let labels = json!({"resource.kubernetes.io/admin-access": value});
        let scene = scene
            .clone()
            .with(json!({"kind": "Namespace", "metadata": {"name": "shop", "labels": labels}}));
        assert_admission(
            &scene,
            std::slice::from_ref(&claim),
            &spec,
            Reason::AdminAccess,
            expected,
        );
    }
}

#[test]
fn rejected_pods_use_no_capacity() {
    let invalid = main_container(&json!({"requests": {"cpu": 3}, "limits": {"cpu": 1}}));
    let valid = main_container(&json!({"requests": {"cpu": 3}}));
    let set = Scene::default()
        .daemon_set("agent", "3", &invalid)
        .objects
        .remove(0);
    let pods = vec![
        manifest("bad-1", &invalid),
        manifest("good-1", &valid),
        manifest("good-2", &valid),
    ];
    let query = FitQuery {
        daemon_sets: vec![serde_json::from_value(set).unwrap()],
        ..manifest_query(pods)
    };
    let report = Scene::default()
        .group_node("a", "general", &json!({}))
        .fit_query(query);
    assert_eq!(
        outcomes(&report),
        ["Rejected", "Rejected", "Fits", "NeedsNewNode"]
    );
}
