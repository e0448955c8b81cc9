//! ResourceQuotas.

use belay_messages::WarningReason;

use super::verdicts::{fit_applied, main_container, outcomes, replicas};
use super::*;
use crate::testing::devices::{own, request, shared};
use crate::testing::merge;

fn quota(spec: &Value, used: &Value) -> Value {
    json!({"kind": "ResourceQuota", "metadata": {"name": "team", "namespace": "shop"}, "spec": spec,
        "status": {"used": used}})
}

fn admitted(report: &FitReport) -> usize {
    report
        .pods
        .iter()
        .filter(|pod| pod.verdict != Verdict::Rejected)
        .count()
}

#[test]
fn pods_are_admitted_until_the_quota_is_used_up() {
    let mut spec = main_container(&json!({"requests": {"cpu": "500m"},
        "limits": {"cpu": 1, "nvidia.com/gpu": 1, "hugepages-2Mi": "2Mi", "ephemeral-storage": "1Gi"}}));
    spec["runtimeClassName"] = "kata".into();
    let class = json!({"kind": "RuntimeClass", "metadata": {"name": "kata"}, "overhead": {"podFixed": {"cpu": "500m"}}});
    // The resource, its hard and used amounts, and the number of admitted pods.
    let table = [
        ("requests.cpu", "3", "1", 2),
        ("cpu", "3", "0", 3),
        ("limits.cpu", "3", "0", 2),
        ("pods", "5", "4", 1),
        ("count/pods", "2", "0", 2),
        ("requests.nvidia.com/gpu", "1", "0", 1),
        ("hugepages-2Mi", "4Mi", "0", 2),
        ("limits.ephemeral-storage", "3Gi", "0", 3),
        ("requests.memory", "1Gi", "0", 0),
        ("requests.example.com/fpga", "1", "2", 4),
        ("limits.nvidia.com/gpu", "0", "0", 4),
    ];
    for (name, hard, used, expected) in table {
        let scene = fixed(&["a"])
            .with(class.clone())
            .with(quota(&json!({"hard": {name: hard}}), &json!({name: used})));
        let report = scene.fit_query(replicas(4, &spec));
        assert_eq!(admitted(&report), expected, "{name}");
        for pod in &report.pods[expected..] {
            let Because {
                reason, message, ..
            } = &pod.because[0];
            assert_eq!(*reason, Reason::ResourceQuota);
            assert!(
                message.contains("ResourceQuota team") && message.contains(name),
                "{message}"
            );
        }
    }
}

#[test]
fn each_container_must_specify_limited_cpu_and_memory() {
    let scene = fixed(&["a"]).with(quota(
        &json!({"hard": {"limits.cpu": "9"}}),
        &json!({"limits.cpu": "0"}),
    ));
    let defaults = json!({"kind": "LimitRange", "metadata": {"name": "range", "namespace": "shop"},
        "spec": {"limits": [{"type": "Container", "default": {"cpu": 1}}]}});
    let mut spec = main_container(&json!({"limits": {"cpu": 1}}));
    spec["initContainers"] = json!([{"name": "setup"}]);
    let message = scene.fit_query(replicas(1, &spec)).pods[0].because[0]
        .message
        .clone();
    assert_eq!(
        message,
        "ResourceQuota team: the pod must specify limits.cpu for container setup"
    );
    assert_eq!(
        admitted(&scene.clone().with(defaults).fit_query(replicas(1, &spec))),
        1
    );
    spec["resources"] = json!({"limits": {"cpu": 2}});
    assert_eq!(admitted(&scene.fit_query(replicas(1, &spec))), 1);
}

#[test]
fn quota_applies_only_to_pods_in_its_scopes() {
    let class = |operator: &str, values: &[&str]| {
        let requirement =
            json!({"scopeName": "PriorityClass", "operator": operator, "values": values});
        json!({"scopeSelector": {"matchExpressions": [requirement]}})
    };
    let scopes = |scopes: &[&str]| json!({"scopes": scopes});
    let term = json!({"topologyKey": "zone", "namespaces": ["other"]});
    let cross = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}});
    let table = [
        (scopes(&["BestEffort"]), json!({}), true),
        (
            scopes(&["BestEffort"]),
            main_container(&json!({"limits": {"cpu": 1}})),
            false,
        ),
        (
            scopes(&["Terminating"]),
            json!({"activeDeadlineSeconds": 60}),
            true,
        ),
        (scopes(&["Terminating", "BestEffort"]), json!({}), false),
        (scopes(&["NotTerminating"]), json!({}), true),
        (scopes(&["CrossNamespacePodAffinity"]), cross, true),
        (scopes(&["CrossNamespacePodAffinity"]), json!({}), false),
        (class("In", &["normal"]), json!({}), true),
        (
            class("In", &["normal"]),
            json!({"priorityClassName": "system-node-critical"}),
            false,
        ),
        (
            class("NotIn", &["normal"]),
            json!({"priorityClassName": "system-node-critical"}),
            true,
        ),
        (class("Exists", &[]), json!({}), true),
        (class("DoesNotExist", &[]), json!({}), false),
    ];
    let default_class =
        json!({"kind": "PriorityClass", "metadata": {"name": "normal"}, "globalDefault": true});
    for (mut scope, spec, applies) in table {
        merge(&mut scope, &json!({"hard": {"pods": 0}}));
        let scene = fixed(&["a"])
            .with(default_class.clone())
            .with(quota(&scope, &json!({"pods": 0})));
        assert_eq!(
            admitted(&scene.fit_query(replicas(1, &spec))),
            usize::from(!applies),
            "{scope} {spec}"
        );
    }
}

#[test]
fn new_claims_count_once() {
    let volume_claim = |name: &str| {
        json!({"kind": "PersistentVolumeClaim", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"storageClassName": "ssd", "resources": {"requests": {"storage": "1Gi"}}}})
    };
    let device_claim = Scene::default().claim("shared", "gpu").objects.remove(0);
    let applied = [
        volume_claim("web-1-tmp"),
        volume_claim("web-2-tmp"),
        volume_claim("web-3-tmp"),
        device_claim,
    ];
    let ephemeral = json!({"volumes": [{"name": "tmp", "ephemeral": {}}]});
    let one_volume =
        json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "web-1-tmp"}}]});
    let devices = "gpu.deviceclass.resource.k8s.io/devices";
    let table = [
        ("requests.storage", "2Gi", ephemeral.clone(), 2),
        ("persistentvolumeclaims", "1", ephemeral.clone(), 1),
        (
            "ssd.storageclass.storage.k8s.io/requests.storage",
            "1Gi",
            ephemeral.clone(),
            1,
        ),
        (
            "hdd.storageclass.storage.k8s.io/persistentvolumeclaims",
            "0",
            ephemeral,
            3,
        ),
        // The two claims that no pod uses also count.
        ("count/persistentvolumeclaims", "3", one_volume.clone(), 3),
        ("count/persistentvolumeclaims", "2", one_volume, 0),
        (devices, "5", own("two"), 2),
        (devices, "1", shared("shared"), 3),
        ("count/resourceclaims.resource.k8s.io", "2", own("one"), 1),
    ];
    for (name, hard, spec, expected) in table {
        let scene = Scene::with_classes()
            .gpu_node("a", 8)
            .claim_template("two", &[request("gpu", 2)]);
        let scene = scene.with(quota(&json!({"hard": {name: hard}}), &json!({name: 0})));
        assert_eq!(
            admitted(&fit_applied(&scene, &applied, replicas(3, &spec))),
            expected,
            "{name} {spec}"
        );
    }
}

#[test]
fn quota_in_a_manifest_starts_from_the_existing_usage() {
    let namespace = json!({"kind": "Namespace", "metadata": {"name": "shop"}});
    let scene = fixed(&["a"])
        .pod("db-0", "a", "2", &json!({}))
        .with(namespace);
    let with_quota = scene.clone().with(quota(
        &json!({"hard": {"limits.cpu": 9}}),
        &json!({"limits.cpu": 3}),
    ));
    let table = [
        (&scene, "requests.cpu", 2, false),
        (&scene, "limits.cpu", 2, true),
        (&with_quota, "limits.cpu", 1, false),
    ];
    for (scene, name, expected, is_uncertain) in table {
        let applied = [quota(&json!({"hard": {name: 4}}), &json!({name: 0}))];
        let report = fit_applied(
            scene,
            &applied,
            replicas(3, &main_container(&json!({"limits": {"cpu": 1}}))),
        );
        let has_warning = report
            .warnings
            .iter()
            .any(|warning| warning.reason == WarningReason::PartialInput);
        assert_eq!(
            (admitted(&report), has_warning),
            (expected, is_uncertain),
            "{name}"
        );
    }
}

#[test]
fn replaced_daemon_pods_free_their_quota_and_existing_pods_are_not_counted_again() {
    let scene = fixed(&["a", "b", "c"])
        .daemon_set("agent", "1", &json!({}))
        .daemon_pod("agent", "a", "1", &json!({}))
        .daemon_pod("agent", "b", "1", &json!({}))
        .with(quota(&json!({"hard": {"cpu": 4}}), &json!({"cpu": 2})));
    let larger = Scene::default()
        .daemon_set("agent", "2", &json!({}))
        .objects
        .remove(0);
    let query = FitQuery {
        daemon_sets: vec![serde_json::from_value(larger).unwrap()],
        ..manifest_query(Vec::new())
    };
    assert_eq!(
        outcomes(&scene.fit_query(query)),
        ["Fits", "Fits", "Rejected"]
    );
    assert_eq!(
        outcomes(&scene.pending("web", 1, "3", &json!({})).fit()),
        ["Fits"]
    );
}

#[test]
fn rejection_of_a_workload_that_already_runs_gets_a_warning() {
    for (running, expected) in [("web-abc", true), ("website-abc", false)] {
        let full = quota(&json!({"hard": {"pods": 1}}), &json!({"pods": 1}));
        let scene = fixed(&["a"]).pod(running, "a", "1", &json!({})).with(full);
        let workloads = vec![belay_objects::QueriedWorkload {
            kind: "Deployment".to_owned(),
            namespace: "shop".to_owned(),
            name: "web".to_owned(),
            pods: vec![("web-1".to_owned(), None)],
            ..Default::default()
        }];
        let query = replicas(1, &main_container(&json!({})));
        let report = scene.fit_query(belay_objects::FitQuery { workloads, ..query });
        assert_eq!(report.pods[0].verdict, Verdict::Rejected);
        assert_eq!(
            report
                .warnings
                .iter()
                .any(|warning| warning.objects == ["shop/web"]),
            expected,
            "{running}"
        );
    }
}
