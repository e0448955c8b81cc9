use serde_json::{Value, json};

use super::*;
use crate::{RelatedKind, RelatedObject};

fn read(kind: RelatedKind, object: &Value) -> Workload {
    let RelatedObject::Workload(workload) = kind.read_json(&object.to_string()).unwrap() else {
        panic!("{object}")
    };
    *workload
}

fn with_template(spec: &Value) -> Value {
    json!({"metadata": {"name": "web"}, "spec": {"template": {"spec": spec}}})
}

#[test]
fn every_kind_round_trips_without_commands_or_secrets() {
    let container = json!({"name": "web", "env": [{"name": "TOKEN", "value": "hunter2"}], "ports": [{"containerPort": 80}],
        "readinessProbe": {"exec": {"command": ["hunter2"]}, "periodSeconds": 5},
        "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", "sleep 5; hunter2"]}}}});
    let volumes = json!([{"name": "tmp", "emptyDir": {}}, {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    let mut object = with_template(
        &json!({"containers": [container], "initContainers": [{"name": "init"}], "volumes": volumes}),
    );
    object["metadata"]["annotations"] = json!({"belay.dev/handover": "Auto", "note": "hunter2",
        "kubectl.kubernetes.io/last-applied-configuration": r#"{"metadata":{"annotations":{"belay.dev/handover":"hunter2"}}}"#});
    object["spec"]["template"]["metadata"] =
        json!({"annotations": {"note": "hunter2", "belay.dev/restart": "a"}});
    object["status"] = json!({"currentRevision": "a", "updateRevision": "b"});
    for kind in [
        RelatedKind::StatefulSet,
        RelatedKind::ReplicaSet,
        RelatedKind::ReplicationController,
        RelatedKind::Rollout,
    ] {
        let stored = json!(read(kind, &object));
        assert!(!stored.to_string().contains("hunter2"), "{stored}");
        let reread = read(kind, &stored);
        assert_eq!(json!(reread), stored);
        assert_eq!(
            Vec::from_iter(&reread.applied.annotations),
            ["belay.dev/handover"]
        );
        let template = &reread.spec.template;
        let is_missing = [
            template.lacks_container("init"),
            template.lacks_volume("tmp"),
            template.lacks_container("proxy"),
        ];
        assert_eq!(
            is_missing,
            [false, false, kind != RelatedKind::ReplicaSet],
            "{stored}"
        );
        assert_eq!(
            reread.pending_update().is_some(),
            kind == RelatedKind::StatefulSet
        );
    }
}

#[test]
fn setting_is_applied_only_if_a_manifest_set_it() {
    for (manager, operation, is_applied) in [
        ("helm", "Update", true),
        ("ci", "Apply", true),
        ("kubectl-annotate", "Update", false),
    ] {
        let fields =
            json!({"f:metadata": {"f:annotations": {".": {}, "f:belay.dev/handover": {}}}});
        let object = json!({"metadata": {"annotations": {"belay.dev/handover": "Auto"},
            "managedFields": [{"manager": manager, "operation": operation, "fieldsV1": fields}]}});
        assert_eq!(
            read(RelatedKind::Deployment, &object)
                .applied
                .annotations
                .len(),
            usize::from(is_applied),
            "{manager}"
        );
    }
}

#[test]
fn update_is_pending_until_the_revisions_are_equal() {
    let named = json!({"containers": [{"name": "db"}]});
    for (current, spec, expected) in [
        ("a", &named, Some(("b", 2))),
        ("b", &named, None),
        ("a", &json!({}), None),
    ] {
        let mut object = with_template(spec);
        object["spec"]["updateStrategy"] = json!({"rollingUpdate": {"partition": 2}});
        object["status"] = json!({"currentRevision": current, "updateRevision": "b"});
        let set: Workload = serde_json::from_value(object).unwrap();
        assert_eq!(
            set.pending_update()
                .map(|update| (update.revision, update.partition)),
            expected,
            "{current} {spec}"
        );
    }
}

#[test]
fn pods_templates_and_snapshots_agree_on_the_pre_stop_delay() {
    let server =
        |hook: Value| json!({"name": "web", "readinessProbe": {}, "lifecycle": {"preStop": hook}});
    let sleep = json!({"exec": {"command": ["sleep", "5"]}});
    let table = [
        (json!([server(sleep.clone()), {"name": "logs"}]), false),
        (
            json!([server(json!(null)), {"name": "logs", "lifecycle": {"preStop": sleep}}]),
            true,
        ),
        (json!([server(json!({"httpGet": {"port": 80}}))]), true),
        // Version 0.3.0 stored neither the action nor the probe.
        (
            json!([{"name": "web", "lifecycle": {"preStop": {}}}, {"name": "logs"}]),
            false,
        ),
        (
            json!([{"name": "web", "ports": [{}]}, {"name": "logs", "lifecycle": {"preStop": {}}}]),
            true,
        ),
    ];
    for (containers, expected) in table {
        let spec = json!({"containers": containers});
        let stored = json!(serde_json::from_value::<PodSpec>(spec.clone()).unwrap());
        let pod: PodSpec = serde_json::from_value(stored).unwrap();
        let stored = json!(read(RelatedKind::Deployment, &with_template(&spec)));
        let TemplateBody::Handover(template) =
            read(RelatedKind::Deployment, &stored).spec.template.spec
        else {
            panic!("{stored}")
        };
        assert_eq!(
            [
                pod.lacks_pre_stop_delay(|_| true),
                template.lacks_pre_stop_delay()
            ],
            [expected; 2],
            "{spec}"
        );
    }
}
