mod admission;
mod devices;
mod fresh;
mod messages;
mod new_nodes;
mod preemption;
mod properties;
mod quotas;
mod scale_up;
mod stalls;
mod verdicts;
mod volumes;

use belay_messages::Reason;
use belay_objects::Pod;
use serde_json::{Value, json};

use super::*;
use crate::testing::devices::spec;
use crate::testing::{Scene, now};

/// Returns each pod's node, or `-` if the pod does not fit.
fn places(report: &FitReport) -> Vec<&str> {
    report
        .pods
        .iter()
        .map(|pod| pod.on.as_deref().unwrap_or("-"))
        .collect()
}

/// Returns the number of new nodes in each pool.
fn fresh(report: &FitReport) -> Vec<(&str, usize)> {
    report
        .fresh_nodes
        .iter()
        .map(|nodes| (&*nodes.node_pool, nodes.count))
        .collect()
}

/// Returns why the last pod does not fit: each reason with its node count or pool.
fn because(report: &FitReport) -> Vec<String> {
    let summarize = |cause: &Because| match (&cause.node_pool, cause.nodes) {
        (Some(pool), _) => format!("{} {pool}", cause.reason.as_str()),
        (None, Some(nodes)) => format!("{} {nodes}", cause.reason.as_str()),
        (None, None) => cause.reason.as_str().to_owned(),
    };
    report
        .pods
        .last()
        .unwrap()
        .because
        .iter()
        .map(summarize)
        .collect()
}

/// Creates nodes without a pool, so that no new node can be launched.
fn fixed(names: &[&str]) -> Scene {
    names.iter().fold(Scene::default(), |scene, name| {
        scene.group_node(name, "", &json!({}))
    })
}

fn manifest(name: &str, spec: &Value) -> Pod {
    serde_json::from_value(json!({"metadata": {"name": name, "namespace": "shop"}, "spec": spec}))
        .unwrap()
}

fn manifest_query(pods: Vec<Pod>) -> FitQuery {
    FitQuery {
        pods,
        has_manifests: true,
        ..FitQuery::default()
    }
}

fn required_affinity(app: &str, kind: &str, key: &str) -> Value {
    let term = json!({"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}});
    spec(json!({"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}}))
}

#[test]
fn pods_are_ordered_by_priority_age_and_name() {
    let scene = fixed(&["a"])
        .pending("young", 2, "2", &json!({}))
        .pending(
            "old",
            1,
            "1",
            &json!({"metadata": {"creationTimestamp": "2026-01-01T00:00:00Z"}}),
        )
        .pending("urgent", 1, "1", &spec(json!({"priority": 7})));
    let report = scene.fit();
    let order: Vec<&str> = report.pods.iter().map(|pod| &*pod.pod).collect();
    assert_eq!(
        order,
        [
            "shop/urgent-1",
            "shop/old-1",
            "shop/young-1",
            "shop/young-2"
        ]
    );
    assert_eq!(places(&report), ["a", "a", "a", "-"]);
}

#[test]
fn nodes_count_under_first_failing_plugin_most_common_first() {
    let tainted = spec(json!({"taints": [{"key": "team", "value": "x", "effect": "NoSchedule"}]}));
    let scene = fixed(&["cordoned", "full-1", "full-2", "tainted"])
        .change("cordoned", &spec(json!({"unschedulable": true})))
        .change("cordoned", &tainted)
        .change("tainted", &tainted)
        .pod("some-1", "full-1", "3", &json!({}))
        .pod("some-2", "full-2", "2500m", &json!({}))
        .pending("web", 1, "2", &json!({}));
    let report = scene.fit();
    assert_eq!(
        because(&report),
        ["Resources 2", "Unschedulable 1", "Taints 1"]
    );
    let first = &report.pods[0].because[0];
    assert_eq!(first.example.as_deref(), Some("full-2"));
    assert_eq!(
        first.message,
        "the pod requests 2 cpu, but full-2 has only 1500m free (the most among 2 nodes)"
    );
}

#[test]
fn blocked_pod_reports_reason_and_uses_no_capacity() {
    let table = [
        (
            json!({"schedulingGates": [{"name": "kueue"}]}),
            "SchedulingGates",
        ),
        (
            json!({"resourceClaims": [{"name": "gpu", "resourceClaimName": "gone"}]}),
            "ClaimNotFound",
        ),
        (
            json!({"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "gone"}]}),
            "ClaimNotFound",
        ),
        (
            json!({"resourceClaims": [{"name": "gpu"}]}),
            "ClaimNotFound",
        ),
        (
            json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "gone"}}]}),
            "VolumeNotFound",
        ),
    ];
    for (overrides, reason) in table {
        let scene = Scene::default()
            .group_node("a", "general", &json!({}))
            .pending("web", 1, "4", &spec(overrides.clone()));
        assert_eq!(because(&scene.fit()), [reason], "{overrides}");
        assert_eq!(
            places(&scene.pending("worker", 1, "4", &json!({})).fit()),
            ["-", "a"],
            "{overrides}"
        );
    }
}

#[test]
fn named_pod_is_checked_alone_and_bound_pod_keeps_its_node() {
    let scene = fixed(&["a"])
        .pod("db-0", "a", "1", &json!({}))
        .pending("web", 2, "3", &json!({}));
    let named = |name: &str| FitQuery {
        named: vec![("shop".into(), name.into())],
        ..FitQuery::default()
    };
    assert_eq!(places(&scene.fit()), ["a", "-"]);
    assert_eq!(places(&scene.fit_query(named("web-2"))), ["a"]);
    let bound = scene.fit_query(named("db-0"));
    assert!(bound.pods[0].bound && places(&bound) == ["a"]);
    let unknown = fit(scene.builder(), now(), Options::default(), named("web-3")).unwrap_err();
    assert!(unknown.0.contains("shop/web-3"), "{unknown}");
}

#[test]
fn manifest_pods_add_to_live_pods_and_sort_numerically() {
    let scene = fixed(&["a"]).pod("web-1", "a", "3", &json!({}));
    let small =
        json!({"containers": [{"name": "main", "resources": {"requests": {"cpu": "100m"}}}]});
    let report = scene.fit_query(manifest_query(
        (1..=11)
            .map(|number| manifest(&format!("web-{number}"), &small))
            .collect(),
    ));
    let unplaced: Vec<&str> = report
        .pods
        .iter()
        .filter(|pod| !pod.fits)
        .map(|pod| &*pod.pod)
        .collect();
    assert_eq!(unplaced, ["shop/web-11"]);
}

#[test]
fn manifest_pod_gets_admission_defaults() {
    let range = |item: Value| json!({"kind": "LimitRange", "metadata": {"name": "r", "namespace": "shop"}, "spec": {"limits": [item]}});
    let class = json!({"kind": "RuntimeClass", "metadata": {"name": "kata"}, "overhead": {"podFixed": {"cpu": "5"}}});
    let bare = json!({"containers": [{"name": "main"}]});
    let table = [
        (
            range(json!({"type": "Container", "defaultRequest": {"cpu": "5"}})),
            bare.clone(),
            false,
        ),
        (
            range(json!({"type": "Container", "default": {"cpu": "5"}})),
            bare.clone(),
            false,
        ),
        (
            range(
                json!({"type": "Container", "default": {"cpu": "5"}, "defaultRequest": {"cpu": "1"}}),
            ),
            bare.clone(),
            true,
        ),
        (
            range(json!({"type": "Pod", "max": {"cpu": "5"}})),
            json!({"containers": [{"name": "main"}, {"name": "proxy", "resources": {"limits": {"cpu": "1"}}}]}),
            true,
        ),
        (
            range(json!({"type": "Container", "defaultRequest": {"cpu": "1"}})),
            json!({"containers": [{"name": "main", "resources": {"limits": {"cpu": "5"}}}]}),
            false,
        ),
        (class.clone(), json!({"runtimeClassName": "kata"}), false),
        (
            class.clone(),
            json!({"resources": {"limits": {"cpu": "5"}}}),
            false,
        ),
        (class.clone(), json!({"nodeName": "b"}), false),
        (class, json!({"nodeName": "a"}), true),
    ];
    for (object, spec, fits) in table {
        let report = fixed(&["a"])
            .with(object.clone())
            .fit_query(manifest_query(vec![manifest("web-1", &spec)]));
        assert_eq!(report.pods[0].fits, fits, "{spec} with {object}");
    }
}

#[test]
fn manifest_priority_comes_from_priority_class() {
    let scene = fixed(&["a"])
        .with(json!({"kind": "PriorityClass", "metadata": {"name": "high"}, "value": 10}));
    let report = scene.fit_query(manifest_query(vec![
        manifest("a-1", &json!({})),
        manifest("b-1", &json!({"priorityClassName": "high"})),
    ]));
    assert_eq!(report.pods[0].pod, "shop/b-1");
}

#[test]
fn missing_or_pending_daemon_pod_is_reserved_once_if_it_fits() {
    let node_term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["a"]}]});
    let pinned = spec(json!({"nodeName": "", "affinity": {"nodeAffinity":
        {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [node_term]}}}}));
    let scene = |cpu| {
        fixed(&["a"]).daemon_set("agent", cpu, &json!({})).pending(
            "web",
            3,
            "1",
            &spec(json!({"priority": 9})),
        )
    };
    assert_eq!(places(&scene("2").fit()), ["a", "a", "-"]);
    assert_eq!(
        places(&scene("2").daemon_pod("agent", "a", "2", &pinned).fit()),
        ["a", "a", "-", "a"]
    );
    assert_eq!(places(&scene("5").fit()), ["a", "a", "a"]);
}

#[test]
fn manifest_daemon_set_replaces_its_pod_on_each_eligible_node() {
    let scene = fixed(&["a", "b", "c"])
        .change(
            "c",
            &spec(json!({"taints": [{"key": "team", "effect": "NoSchedule"}]})),
        )
        .daemon_set("agent", "2", &json!({}))
        .daemon_pod("agent", "a", "2", &json!({}))
        .pod("web-1", "b", "2", &json!({}));
    let larger = Scene::default()
        .daemon_set("agent", "3", &json!({}))
        .objects
        .remove(0);
    let daemon_sets = vec![serde_json::from_value(larger).unwrap()];
    let report = scene.fit_query(FitQuery {
        daemon_sets,
        ..manifest_query(Vec::new())
    });
    assert_eq!(places(&report), ["a", "-"]);
    assert_eq!(
        because(&report),
        ["Taints 1", "NodeAffinity 1", "Resources 1"]
    );
}

#[test]
fn preferred_affinity_is_best_effort_on_existing_nodes() {
    let node_term = |key: &str, value: &str| json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
    let affinity = |preferred_node: &str| {
        spec(json!({"affinity": {"nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution":
                {"nodeSelectorTerms": [node_term("topology.kubernetes.io/zone", "a"), node_term("other", "x")]},
            "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "preference": node_term("kubernetes.io/hostname", preferred_node)}],
        }}}))
    };
    assert_eq!(
        places(
            &fixed(&["a", "b"])
                .pending("web", 1, "1", &affinity("b"))
                .fit()
        ),
        ["b"]
    );
    assert_eq!(
        places(
            &fixed(&["a", "b"])
                .pending("web", 1, "1", &affinity("c"))
                .fit()
        ),
        ["a"]
    );
}

#[test]
fn pod_with_affinity_to_later_pod_is_retried() {
    let scene = fixed(&["a"])
        .pending(
            "app",
            1,
            "1",
            &required_affinity("cache", "podAffinity", "kubernetes.io/hostname"),
        )
        .pending("cache", 1, "1", &json!({}));
    assert_eq!(places(&scene.fit()), ["a", "a"]);
}

#[test]
fn overcommitted_node_accepts_pod_requesting_other_resources() {
    let memory = spec(
        json!({"containers": [{"name": "main", "resources": {"requests": {"memory": "1Gi"}}}]}),
    );
    let scene = fixed(&["a"])
        .pod("large-1", "a", "5", &json!({}))
        .pending("web", 1, "0", &memory);
    assert_eq!(places(&scene.fit()), ["a"]);
}

#[test]
fn cordon_rejects_only_pods_without_toleration() {
    let scene = fixed(&["a"]).change("a", &spec(json!({"unschedulable": true})));
    let tolerant = spec(json!({"tolerations": [{"operator": "Exists"}]}));
    assert_eq!(
        because(&scene.clone().pending("web", 1, "5", &tolerant).fit()),
        ["Resources 1"]
    );
    assert_eq!(
        scene.pending("web", 1, "1", &json!({})).fit().pods[0].because[0].reason,
        Reason::Unschedulable
    );
}

#[test]
fn manifest_pvc_gets_default_class_and_kind_remains_unread() {
    let class = json!({"kind": "StorageClass", "provisioner": "disk.example.com", "volumeBindingMode": "Immediate",
        "metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}});
    let mut builder = fixed(&["a"]).with(class).builder();
    let claim =
        json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"}});
    builder.add_new_object(crate::testing::object_of(&claim));
    let pod = manifest(
        "db-1",
        &json!({"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}),
    );
    let report = fit(
        builder,
        now(),
        Options::default(),
        manifest_query(vec![pod]),
    )
    .unwrap();
    assert_eq!(places(&report), ["a"]);
    assert!(
        report
            .unread
            .iter()
            .any(|unread| unread.kind == "PersistentVolumeClaim")
    );
}
