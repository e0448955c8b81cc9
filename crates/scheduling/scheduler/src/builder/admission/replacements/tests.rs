use serde_json::{Value, json};

use super::*;
use crate::testing::{now, object_of};
use crate::unread::{QueryKind, unread};

fn pod(owner: &str, spec: &Value) -> Value {
    let (api_version, kind) = owner.rsplit_once('/').unwrap();
    let owner = json!({"apiVersion": api_version, "kind": kind, "name": "db", "controller": true});
    let mut pod = json!({"kind": "Pod", "status": {"phase": "Running"}, "spec": containers("1"),
        "metadata": {"namespace": "shop", "name": "db-1", "ownerReferences": [owner],
            "labels": {"controller-revision-hash": "old"}}});
    pod["spec"]
        .as_object_mut()
        .unwrap()
        .extend(spec.as_object().unwrap().clone());
    pod
}

fn containers(cpu: &str) -> Value {
    json!({"containers": [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]})
}

fn verdict(set: Option<Value>, objects: &[Value]) -> String {
    let set = set.map(|set| serde_json::from_value(set).unwrap());
    let mut builder = Builder::for_evictions_with(set);
    for object in objects {
        builder.add_object(object_of(object));
    }
    match recreation_of(builder, "shop", "db-1").unwrap() {
        Recreation::Rejected(Rejection {
            reason, is_certain, ..
        }) => format!("{reason:?} {is_certain}"),
        other => format!("{other:?}"),
    }
}

#[test]
fn pod_returns_only_if_a_controller_recreates_it_and_admission_accepts_it() {
    let quota = |hard: &str| {
        json!({"kind": "ResourceQuota", "metadata": {"namespace": "shop", "name": "cpu"},
            "spec": {"hard": {"cpu": hard}}, "status": {"used": {"cpu": "2"}}})
    };
    let class =
        |name: &str| json!({"kind": "PriorityClass", "metadata": {"name": name}, "value": 1});
    let namespace = |level: &str| {
        json!({"kind": "Namespace",
            "metadata": {"name": "shop", "labels": {"pod-security.kubernetes.io/enforce": level}}})
    };
    let (plain, high, once) = (
        json!({}),
        json!({"priorityClassName": "high"}),
        json!({"restartPolicy": "Never"}),
    );
    let table = [
        ("apps/v1/ReplicaSet", &plain, None, "Recreated"),
        (
            "apps/v1/ReplicaSet",
            &high,
            Some(class("high")),
            "Recreated",
        ),
        (
            "apps/v1/ReplicaSet",
            &high,
            Some(class("low")),
            "Plugin(PriorityClass) true",
        ),
        ("apps/v1/ReplicaSet", &high, None, "Unknown"),
        // The old pod's quota becomes free.
        ("apps/v1/ReplicaSet", &plain, Some(quota("2")), "Recreated"),
        (
            "apps/v1/ReplicaSet",
            &plain,
            Some(quota("1")),
            "Plugin(ResourceQuota) true",
        ),
        (
            "apps/v1/ReplicaSet",
            &plain,
            Some(namespace("baseline")),
            "Recreated",
        ),
        (
            "apps/v1/ReplicaSet",
            &plain,
            Some(namespace("restricted")),
            "PodSecurity false",
        ),
        ("batch/v1/Job", &once, None, "Recreated"),
        ("example.com/v1/Workflow", &once, None, "NotRecreated(Task)"),
        ("example.com/v1/Cluster", &plain, None, "Recreated"),
        (
            "example.com/v1/DaemonSet",
            &plain,
            None,
            "NotRecreated(BelongsToNode)",
        ),
        (
            "apps/v1/Deployment",
            &high,
            Some(class("low")),
            "AlreadyReplaced",
        ),
    ];
    for (owner, spec, other, expected) in table {
        let objects: Vec<Value> = [pod(owner, spec)].into_iter().chain(other).collect();
        assert_eq!(verdict(None, &objects), expected, "{objects:?}");
    }
}

#[test]
fn failed_list_of_a_kind_that_admission_reads_makes_the_result_unknown() {
    let table = [
        (Kind::ResourceQuota, Recreation::Unknown),
        (Kind::LimitRange, Recreation::Unknown),
        (Kind::Namespace, Recreation::Unknown),
        (Kind::PriorityClass, Recreation::Recreated),
    ];
    for (kind, expected) in table {
        let mut builder = Builder::for_evictions();
        builder
            .coverage
            .source
            .failed_lists
            .push((kind, "forbidden".into()));
        builder.add_object(object_of(&pod("apps/v1/ReplicaSet", &json!({}))));
        let unread = unread(
            &builder.clone().finish(now(), <_>::default()),
            QueryKind::Plan,
        );
        assert!(
            unread.iter().any(|one| one.kind == kind.name()),
            "{unread:?}"
        );
        assert_eq!(
            recreation_of(builder, "shop", "db-1"),
            Some(expected),
            "{kind:?}"
        );
    }
}

#[test]
fn newer_template_needs_more_unless_it_fits_wherever_the_pod_fits() {
    let with = |key: &str, value: Value| {
        let mut spec = containers("1");
        spec[key] = value;
        spec
    };
    let (more, same) = (
        "Updated { needs_more: true, has_failed: false }",
        "Updated { needs_more: false, has_failed: false }",
    );
    let default_toleration = json!({"tolerations": [{"key": "node.kubernetes.io/unreachable"}]});
    let claim = |name: &str| {
        with(
            "volumes",
            json!([{"name": "data", "persistentVolumeClaim": {"claimName": name}}]),
        )
    };
    let table = [
        (json!({}), containers("1"), 0, same),
        (claim("data"), claim("data"), 0, same),
        (claim("data"), containers("1"), 0, same),
        (claim("data"), claim("other"), 0, more),
        (
            json!({}),
            with("schedulerName", json!("default-scheduler")),
            0,
            same,
        ),
        (json!({}), with("schedulerName", json!("other")), 0, more),
        (json!({}), containers("500m"), 0, same),
        (default_toleration, containers("1"), 0, same),
        (json!({}), containers("2"), 1, more),
        (json!({}), containers("2"), 2, "Recreated"),
        (
            json!({}),
            with(
                "containers",
                json!([{"name": "main", "resources": {"limits": {"cpu": "2"}}}]),
            ),
            0,
            more,
        ),
        (
            json!({}),
            with("initContainers", json!([{"name": "new"}])),
            0,
            more,
        ),
        (
            json!({}),
            with("nodeSelector", json!({"pool": "new"})),
            0,
            more,
        ),
        (
            json!({"tolerations": [{"key": "dedicated"}]}),
            containers("1"),
            0,
            more,
        ),
        (
            json!({}),
            with("volumes", json!([{"name": "host", "hostPath": {}}])),
            0,
            "PodSecurity false",
        ),
        (json!({"hostPID": true}), containers("1"), 0, same),
        (
            json!({}),
            with("priorityClassName", json!("deleted")),
            0,
            "Plugin(PriorityClass) false",
        ),
    ];
    let class = json!({"kind": "PriorityClass", "metadata": {"name": "low"}, "value": 1});
    let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
    let namespace = json!({"kind": "Namespace", "metadata": {"name": "shop", "labels": labels}});
    for (old, new, partition, expected) in table {
        let objects = [
            pod("apps/v1/StatefulSet", &old),
            class.clone(),
            namespace.clone(),
        ];
        assert_eq!(
            verdict(Some(updated_set(&new, partition)), &objects),
            expected,
            "{old} {new}"
        );
    }
}

fn updated_set(spec: &Value, partition: u32) -> Value {
    json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"namespace": "shop", "name": "db"},
        "spec": {"template": {"spec": spec}, "updateStrategy": {"rollingUpdate": {"partition": partition}}},
        "status": {"currentRevision": "old", "updateRevision": "new"}})
}

#[test]
fn pod_of_a_reverted_update_is_recreated_from_the_current_template() {
    let mut set = updated_set(&containers("2"), 0);
    set["status"] = json!({"currentRevision": "new", "updateRevision": "new", "replicas": 2, "updatedReplicas": 1});
    let found = verdict(Some(set), &[pod("apps/v1/StatefulSet", &json!({}))]);
    assert_eq!(found, "Updated { needs_more: true, has_failed: false }");
}

#[test]
fn update_has_failed_if_none_of_its_pods_is_ready() {
    for (ready, has_failed) in [("True", false), ("False", true)] {
        let old = pod("apps/v1/StatefulSet", &json!({}));
        let mut new = old.clone();
        (new["metadata"]["name"], new["metadata"]["labels"]) =
            (json!("db-2"), json!({"controller-revision-hash": "new"}));
        new["status"]["conditions"] = json!([{"type": "Ready", "status": ready}]);
        let expected = format!("Updated {{ needs_more: false, has_failed: {has_failed} }}");
        assert_eq!(
            verdict(Some(updated_set(&containers("1"), 0)), &[old, new]),
            expected
        );
    }
}
