//! Verdicts, names, workloads and warnings.

use belay_messages::{Warning, WarningReason};
use belay_objects::QueriedWorkload;

use super::*;
use crate::testing::devices::{own, request};
use crate::testing::object_of;

pub(super) fn outcomes(report: &FitReport) -> Vec<String> {
    report
        .pods
        .iter()
        .map(|pod| format!("{:?}", pod.verdict))
        .collect()
}

/// Returns a pod spec with one container.
pub(super) fn main_container(resources: &Value) -> Value {
    json!({"containers": [{"name": "main", "resources": resources}]})
}

/// Returns a query for the pods `web-1` and so on.
pub(super) fn replicas(count: usize, spec: &Value) -> FitQuery {
    manifest_query(
        (1..=count)
            .map(|number| manifest(&format!("web-{number}"), spec))
            .collect(),
    )
}

/// Runs `fit` with objects from manifests.
pub(super) fn fit_applied(scene: &Scene, applied: &[Value], query: FitQuery) -> FitReport {
    let mut builder = scene.builder();
    for object in applied {
        builder.add_new_object(object_of(object));
    }
    fit(builder, now(), Options::default(), query).unwrap()
}

fn warning(report: &FitReport, reason: WarningReason) -> Option<&Warning> {
    report
        .warnings
        .iter()
        .find(|warning| warning.reason == reason)
}

fn stateful_set(count: usize) -> QueriedWorkload {
    QueriedWorkload {
        kind: "StatefulSet".into(),
        namespace: "shop".into(),
        name: "web".into(),
        pods: (0..count)
            .map(|ordinal| {
                (
                    format!("web-{}", ordinal + 1),
                    Some(format!("web-{ordinal}")),
                )
            })
            .collect(),
        ..QueriedWorkload::default()
    }
}

#[test]
fn each_placement_has_its_verdict_and_policy_comes_from_the_class() {
    let class = |name: &str, value: i32, policy: &str| json!({"kind": "PriorityClass", "metadata": {"name": name}, "value": value, "preemptionPolicy": policy});
    let scene = fixed(&["a"])
        .pod("low-1", "a", "3", &json!({}))
        .with(class("polite", 20, "Never"))
        .with(class("urgent", 10, "PreemptLowerPriority"));
    let pods = [("polite", "3"), ("urgent", "3"), ("", "1"), ("", "2")].map(|(class, cpu)| {
        let mut spec = main_container(&json!({"requests": {"cpu": cpu}}));
        spec["priorityClassName"] = class.into();
        manifest(&format!("{class}web-{cpu}"), &spec)
    });
    let report = scene.fit_query(manifest_query(pods.into()));
    assert_eq!(
        outcomes(&report),
        ["DoesNotFit", "Preempts", "Fits", "DoesNotFit"]
    );
    assert_eq!(
        report.pods.iter().map(|pod| pod.fits).collect::<Vec<_>>(),
        [false, true, true, false]
    );
    assert_eq!(report.pods[1].preempts, ["shop/low-1"]);
}

#[test]
fn misread_pods_are_unknown_unless_they_are_rejected() {
    for (cpu, verdict, reason) in [
        (1, "Unknown", Reason::UncertainManifest),
        (-1, "Rejected", Reason::InvalidResources),
    ] {
        let workloads = vec![QueriedWorkload {
            unknown_because: Some("unknown field".into()),
            ..stateful_set(1)
        }];
        let query = FitQuery {
            workloads,
            ..replicas(1, &main_container(&json!({"requests": {"cpu": cpu}})))
        };
        let report = fixed(&["a"]).fit_query(query);
        assert_eq!(outcomes(&report), [verdict]);
        let pod = &report.pods[0];
        assert_eq!(
            (pod.fits, pod.on.as_deref(), pod.because[0].reason),
            (false, None, reason)
        );
    }
}

#[test]
fn devices_of_unread_kinds_are_unknown() {
    let scene = fixed(&["a"]).with(json!({"kind": "DeviceClass", "metadata": {"name": "gpu"}}));
    let with_template = scene.clone().claim_template("two", &[request("gpu", 2)]);
    let table = [
        (scene, "Unknown", "ResourceClaimTemplate objects"),
        (with_template.clone(), "Unknown", "ResourceSlice objects"),
        (with_template.gpus("a", 1), "DoesNotFit", ""),
    ];
    for (scene, verdict, advice) in table {
        let report = scene.fit_query(replicas(1, &own("two")));
        assert_eq!(outcomes(&report), [verdict]);
        assert!(
            report.pods[0].because[0].message.contains(advice),
            "{:?}",
            report.pods
        );
    }
}

#[test]
fn workloads_show_real_names_and_requests_after_admission() {
    let defaults = json!({"kind": "LimitRange", "metadata": {"name": "range", "namespace": "shop"},
        "spec": {"limits": [{"type": "Container", "default": {"memory": "1Gi"}}]}});
    let scene = Scene::with_classes().gpu_node("a", 2).with(defaults);
    let claim = json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
        "spec": {"storageClassName": "ssd", "resources": {"requests": {"storage": "5Gi"}}}});
    let mut spec = main_container(&json!({"limits": {"cpu": "500m"}}));
    spec["resourceClaims"] = own("one")["resourceClaims"].clone();
    spec["volumes"] =
        json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}, {"name": "tmp"}]);
    let report = fit_applied(
        &scene,
        &[claim],
        FitQuery {
            workloads: vec![stateful_set(2)],
            ..replicas(2, &spec)
        },
    );
    assert_eq!(
        (&*report.pods[0].pod, report.pods[0].name.as_deref()),
        ("shop/web-1", Some("web-0"))
    );
    let expected = json!([{"kind": "StatefulSet", "namespace": "shop", "name": "web", "pods": 2,
        "requests": {"cpu": "500m", "memory": "1Gi"},
        "claims": [{"kind": "ResourceClaim", "name": "one", "request": "1 device of class gpu"},
            {"kind": "PersistentVolumeClaim", "name": "data", "request": "5Gi of class ssd"}]}]);
    assert_eq!(json!(report.workloads), expected);
}

#[test]
fn scheduler_message_is_quoted_if_belay_cannot_explain_it() {
    let table = [
        (
            "default-scheduler",
            "Unschedulable",
            "1",
            Some(WarningReason::SchedulerDisagrees),
        ),
        ("default-scheduler", "Unschedulable", "5", None),
        ("default-scheduler", "SchedulerError", "1", None),
        (
            "volcano",
            "Unschedulable",
            "1",
            Some(WarningReason::OtherScheduler),
        ),
        (
            "volcano",
            "Unschedulable",
            "5",
            Some(WarningReason::OtherScheduler),
        ),
    ];
    for (scheduler, reason, cpu, expected) in table {
        let conditions = json!([{"type": "PodScheduled", "status": "False", "reason": reason, "message": "no quota"}]);
        let scene =
            fixed(&["a"]).pending("web", 1, cpu, &spec(json!({"schedulerName": scheduler})));
        let report = scene
            .change("web-1", &json!({"status": {"conditions": conditions}}))
            .fit();
        for reason in [
            WarningReason::SchedulerDisagrees,
            WarningReason::OtherScheduler,
        ] {
            let found = warning(&report, reason);
            assert_eq!(
                found.is_some(),
                expected == Some(reason),
                "{scheduler} {cpu}: {:?}",
                report.warnings
            );
            assert!(found.is_none_or(
                |one| one.message.contains("\"no quota\"") && one.objects == ["shop/web-1"]
            ));
        }
    }
}

#[test]
fn only_the_message_of_an_unscheduled_pod_is_stored() {
    let condition =
        |type_: &str, status: &str| json!({"type": type_, "status": status, "message": "text"});
    let conditions = [
        condition("Ready", "False"),
        condition("PodScheduled", "True"),
        condition("PodScheduled", "False"),
    ];
    let pod: Pod =
        serde_json::from_value(json!({"metadata": {}, "status": {"conditions": conditions}}))
            .unwrap();
    assert_eq!(
        pod.status
            .conditions
            .iter()
            .map(|one| &*one.message)
            .collect::<Vec<_>>(),
        ["", "", "text"]
    );
}

#[test]
fn taint_of_a_requested_extended_resource_mentions_the_admission_plugin() {
    let gpu = "nvidia.com/gpu";
    for (taint, resource, has_hint) in [
        (gpu, gpu, true),
        ("example.com/team", gpu, false),
        (gpu, "cpu", false),
    ] {
        let node = json!({"spec": {"taints": [{"key": taint, "effect": "NoSchedule"}]},
            "status": {"allocatable": {gpu: 1}}});
        let query = replicas(1, &main_container(&json!({"limits": {resource: 1}})));
        let report = fixed(&["a"]).change("a", &node).fit_query(query);
        assert_eq!(
            json!(report)
                .to_string()
                .contains("ExtendedResourceToleration"),
            has_hint,
            "{taint} {resource}"
        );
    }
}
