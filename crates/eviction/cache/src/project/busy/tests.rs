use super::*;
use crate::testing;

fn at(time: &str) -> Timestamp {
    time.parse().unwrap()
}

fn now() -> Timestamp {
    at("2026-11-30T12:00:00Z")
}

fn object(json: Value) -> DynamicObject {
    serde_json::from_value(json).unwrap()
}

/// Returns the rule from the chart's preset for Actions Runner Controller.
fn runner_rule() -> Rule {
    testing::rules(include_str!(
        "../../../../../../charts/belay/files/presets/arc.yaml"
    ))
    .0
    .remove(0)
}

/// Returns a runner whose fields were written by several managers at different times.
fn runner() -> DynamicObject {
    object(json!({
        "apiVersion": "actions.github.com/v1alpha1",
        "kind": "EphemeralRunner",
        "metadata": {
            "name": "linux-x64-abcde-runner-f7k2p", "generateName": "linux-x64-abcde-runner-", "namespace": "ci",
            "uid": "8a0f7f52-3f0c-4a9e-9f0d-0b9d3c1d2e4f", "resourceVersion": "118230", "generation": 2,
            "creationTimestamp": "2026-11-30T09:58:00Z",
            "finalizers": ["ephemeralrunner.actions.github.com/finalizer"],
            "labels": {"actions.github.com/scale-set-name": "linux-x64"},
            "ownerReferences": [{
                "apiVersion": "actions.github.com/v1alpha1", "kind": "EphemeralRunnerSet", "name": "linux-x64-abcde",
                "uid": "5f9b", "controller": true, "blockOwnerDeletion": true,
            }],
            "managedFields": [
                {"manager": "manager", "operation": "Update", "apiVersion": "actions.github.com/v1alpha1",
                 "time": "2026-11-30T09:58:00Z", "fieldsType": "FieldsV1",
                 "fieldsV1": {"f:metadata": {"f:finalizers": {".": {}}}, "f:spec": {"f:runnerScaleSetId": {}}}},
                {"manager": "manager", "operation": "Update", "apiVersion": "actions.github.com/v1alpha1",
                 "subresource": "status", "time": "2026-11-30T10:30:00Z", "fieldsType": "FieldsV1",
                 "fieldsV1": {"f:status": {".": {}, "f:phase": {}, "f:ready": {}, "f:runnerId": {}}}},
                {"manager": "ghalistener", "operation": "Update", "apiVersion": "actions.github.com/v1alpha1",
                 "subresource": "status", "time": "2026-11-30T10:20:00Z", "fieldsType": "FieldsV1",
                 "fieldsV1": {"f:status": {"f:jobId": {}, "f:jobRequestId": {}, "f:workflowRunId": {}}}},
                {"manager": "kubectl-edit", "operation": "Update", "apiVersion": "actions.github.com/v1alpha1",
                 "subresource": "status", "time": "2026-11-30T10:10:00Z", "fieldsType": "FieldsV1",
                 "fieldsV1": {"f:status": {"f:jobId": {}, "f:jobDisplayName": {}}}},
            ],
        },
        "spec": {"githubConfigUrl": "https://github.com/example", "runnerScaleSetId": 1},
        "status": {
            "phase": "Running", "ready": true, "runnerId": 12, "jobId": "77", "jobRequestId": 7, "workflowRunId": 9,
            "jobDisplayName": "build", "failures": {},
        },
    }))
}

#[test]
fn owner_keeps_read_fields_and_job_write_times() {
    let rule = runner_rule();
    let job_fields = rule.spec.owner.as_ref().unwrap().job_fields.clone();
    let owner = owner(
        &runner(),
        &OwnerFields {
            read: rule.owner_fields.clone(),
            job_fields,
        },
    );
    let expected = json!({
        "metadata": {},
        "status": {"phase": "Running", "ready": true, "jobId": "77", "jobRequestId": 7, "workflowRunId": 9},
    });
    assert_eq!(owner.object, expected);
    let written = at("2026-11-30T10:20:00Z");
    let expected = [
        "status.jobId",
        "status.jobRequestId",
        "status.workflowRunId",
    ]
    .map(|field| (field.into(), written));
    assert_eq!(
        owner.written,
        BTreeMap::from(expected),
        "the write time comes from the field's latest manager"
    );
    assert_eq!(
        (&*owner.namespace, &*owner.name),
        ("ci", "linux-x64-abcde-runner-f7k2p")
    );
    assert_eq!(&*owner.uid, "8a0f7f52-3f0c-4a9e-9f0d-0b9d3c1d2e4f");
    assert!(!owner.terminating);
    let controller = owner.controller.unwrap();
    assert_eq!(
        controller.kind,
        GroupKind::new("actions.github.com", "EphemeralRunnerSet")
    );
    assert_eq!(
        (&*controller.name, &*controller.uid),
        ("linux-x64-abcde", "5f9b")
    );
}

#[test]
fn expression_input_omits_managed_fields() {
    let owner = owner(
        &runner(),
        &OwnerFields {
            read: Fields::All,
            job_fields: vec![],
        },
    );
    assert_eq!(owner.object["metadata"].get("managedFields"), None);
    assert_eq!(
        owner.object["metadata"]["creationTimestamp"],
        "2026-11-30T09:58:00Z"
    );
    assert_eq!(
        owner.object["metadata"]["labels"]["actions.github.com/scale-set-name"],
        "linux-x64"
    );
    assert_eq!(owner.object["status"]["jobDisplayName"], "build");
}

#[test]
fn last_written_uses_latest_manager() {
    let entries: Vec<ManagedFieldsEntry> = serde_json::from_value(json!([
        {"manager": "a", "time": "2026-11-30T10:00:00Z", "fieldsV1": {"f:status": {"f:job": {"f:id": {}}}}},
        {"manager": "b", "time": "2026-11-30T11:00:00Z", "fieldsV1": {"f:status": {"f:job": {"f:name": {}}, "f:run": {}}}},
        {"manager": "b", "time": "2026-11-30T10:30:00Z", "fieldsV1": {"f:status": {"f:run": {}}}},
        {"manager": "c", "fieldsV1": {"f:status": {"f:untold": {}, "f:run": {}}}},
        {"manager": "d", "time": null, "fieldsV1": null},
        {"manager": "e", "time": "2026-11-30T12:00:00Z"},
        {"manager": "f", "time": "2026-11-30T12:00:00Z", "fieldsV1": {"f:spec": {"f:job": {"f:id": {}}}}},
        {"manager": "g", "time": "2026-11-30T12:00:00Z", "fieldsV1": {"f:status": "of another shape"}},
    ]))
    .unwrap();
    let table = [
        ("one manager", "status.job.id", Some("2026-11-30T10:00:00Z")),
        ("two managers", "status.run", Some("2026-11-30T11:00:00Z")),
        (
            "an object, through its fields",
            "status.job",
            Some("2026-11-30T11:00:00Z"),
        ),
        ("no manager", "status.phase", None),
        ("a manager without a time", "status.untold", None),
        ("a path below a leaf value", "status.run.more", None),
        (
            "a path with one segment",
            "spec",
            Some("2026-11-30T12:00:00Z"),
        ),
    ];
    for (name, path, expected) in table {
        assert_eq!(last_written(&entries, path), expected.map(at), "{name}");
    }
    assert_eq!(last_written(&[], "status"), None);
}

/// Returns an abridged runner pod from a real cluster.
fn runner_pod() -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": "linux-x64-abcde-runner-f7k2p", "namespace": "ci", "uid": "0d1f", "resourceVersion": "118231",
            "creationTimestamp": "2026-11-30T09:58:02Z",
            "labels": {"actions-ephemeral-runner": "True", "pod-template-hash": "5c8f", "belay.dev/busy": "true"},
            "annotations": {
                "actions.github.com/patch-id": "0", "karpenter.sh/do-not-disrupt": "true",
                "belay.dev/busy-since": "2026-11-30T10:20:01Z",
                "belay.dev/managed": "{\"karpenter.sh/do-not-disrupt\":\"true\"}",
            },
            "ownerReferences": [
                {"apiVersion": "v1", "kind": "Node", "name": "node-1", "uid": "n"},
                {"apiVersion": "actions.github.com/v1alpha1", "kind": "EphemeralRunner", "controller": true,
                 "blockOwnerDeletion": true, "name": "linux-x64-abcde-runner-f7k2p", "uid": "8a0f"},
            ],
            "managedFields": [{"manager": "manager", "operation": "Update", "time": "2026-11-30T09:58:02Z",
                "fieldsType": "FieldsV1", "fieldsV1": {"f:metadata": {"f:labels": {".": {}}}}}],
        },
        "spec": {
            "nodeName": "node-1", "serviceAccountName": "runner", "restartPolicy": "Never",
            "containers": [{"name": "runner", "image": "ghcr.io/actions/actions-runner:latest", "env": [
                {"name": "ACTIONS_RUNNER_INPUT_JITCONFIG", "valueFrom": {"secretKeyRef": {"name": "s", "key": "jitToken"}}},
            ]}],
        },
        "status": {
            "phase": "Running", "podIP": "10.0.0.7", "startTime": "2026-11-30T09:58:03Z",
            "conditions": [
                {"type": "PodScheduled", "status": "True", "lastTransitionTime": "2026-11-30T09:58:03Z"},
                {"type": "Ready", "status": "True", "lastTransitionTime": "2026-11-30T09:58:09Z"},
            ],
            "containerStatuses": [{"name": "runner", "ready": true, "restartCount": 0,
                "state": {"running": {"startedAt": "2026-11-30T09:58:08Z"}}}],
        },
    })
}

#[test]
fn pod_keeps_fields_that_rule_reads_and_belay_writes() {
    let rules_reading_phase = testing::rules(
        "- {name: one, podSelector: {matchLabels: {a: b}}, states: [{state: Busy, when: pod.status.phase == 'x'}]}",
    );
    let pod = pod(&object(runner_pod()), &rules_reading_phase.0[0], now());
    let expected = BusyPod {
        namespace: "ci".into(),
        name: "linux-x64-abcde-runner-f7k2p".into(),
        uid: "0d1f".into(),
        resource_version: "118231".into(),
        created: at("2026-11-30T09:58:02Z"),
        terminating: false,
        mirror: false,
        node: Some("node-1".into()),
        phase: PodPhase::Running,
        ready_since: Some(at("2026-11-30T09:58:09Z")),
        waiting: None,
        exited_containers: Vec::new(),
        grace_period_seconds: None,
        controller: Some(ControllerRef {
            kind: GroupKind::new("actions.github.com", "EphemeralRunner"),
            name: "linux-x64-abcde-runner-f7k2p".into(),
            uid: "8a0f".into(),
        }),
        marks: BTreeMap::from([
            (
                Key::annotation("belay.dev/busy-since"),
                "2026-11-30T10:20:01Z".into(),
            ),
            (
                Key::annotation("karpenter.sh/do-not-disrupt"),
                "true".into(),
            ),
            (Key::label("belay.dev/busy"), "true".into()),
        ]),
        managed: Some("{\"karpenter.sh/do-not-disrupt\":\"true\"}".into()),
        object: json!({"status": {"phase": "Running"}}),
    };
    assert_eq!(pod, expected);
    let under_runner_rule = super::pod(&object(runner_pod()), &runner_rule(), now());
    assert_eq!(
        under_runner_rule,
        BusyPod {
            object: json!({}),
            ..expected
        },
        "the rule reads no pod fields"
    );
}

#[test]
fn malformed_pod_is_projected_with_defaults() {
    let rule = runner_rule();
    let project_pod = |json: Value| pod(&object(json), &rule, now());
    let defaults = BusyPod {
        namespace: "".into(),
        name: "".into(),
        uid: "".into(),
        resource_version: "".into(),
        created: now(),
        terminating: false,
        mirror: false,
        node: None,
        phase: PodPhase::Pending,
        ready_since: None,
        waiting: None,
        exited_containers: Vec::new(),
        grace_period_seconds: None,
        controller: None,
        marks: BTreeMap::new(),
        managed: None,
        object: json!({}),
    };
    let ready = |ready: Value| json!({"status": {"conditions": [{"type": "PodScheduled"}, ready]}});
    let since = |at: Timestamp| BusyPod {
        ready_since: Some(at),
        ..defaults.clone()
    };
    let table = [
        ("an empty object", json!({}), defaults.clone()),
        (
            "nulls",
            json!({"metadata": {}, "spec": null, "status": null}),
            defaults.clone(),
        ),
        (
            "nulls in nested fields",
            json!({"metadata": {"labels": null, "annotations": null, "ownerReferences": null, "managedFields": null,
                "creationTimestamp": null, "deletionTimestamp": null, "uid": null},
                "spec": {"nodeName": null}, "status": {"phase": null, "conditions": null}}),
            defaults.clone(),
        ),
        (
            "values of the wrong type",
            json!({"spec": [], "status": {"phase": 7, "conditions": {"Ready": true}}}),
            defaults.clone(),
        ),
        (
            "an empty node name",
            json!({"spec": {"nodeName": ""}}),
            defaults.clone(),
        ),
        (
            "an unknown phase",
            json!({"status": {"phase": "Dreaming"}}),
            defaults.clone(),
        ),
        (
            "not ready",
            ready(json!({"type": "Ready", "status": "False"})),
            defaults.clone(),
        ),
        (
            "ready without a transition time",
            ready(json!({"type": "Ready", "status": "True"})),
            since(Timestamp::UNIX_EPOCH),
        ),
        (
            "ready with an invalid transition time",
            ready(json!({"type": "Ready", "status": "True", "lastTransitionTime": "yesterday"})),
            since(Timestamp::UNIX_EPOCH),
        ),
        (
            "an owner that is not a controller",
            json!({"metadata": {"ownerReferences": [
                {"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "u", "controller": false},
                {"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "u", "controller": null}]}}),
            defaults.clone(),
        ),
        (
            "a controller of the core group",
            json!({"metadata": {"ownerReferences": [
                {"apiVersion": "v1", "kind": "ReplicationController", "name": "n", "uid": "u", "controller": true}]}}),
            BusyPod {
                controller: Some(ControllerRef {
                    kind: GroupKind::new("", "ReplicationController"),
                    name: "n".into(),
                    uid: "u".into(),
                }),
                ..defaults.clone()
            },
        ),
        (
            "the mirror of a static pod",
            json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "x"}}}),
            BusyPod {
                mirror: true,
                ..defaults.clone()
            },
        ),
        (
            "terminating",
            json!({"metadata": {"deletionTimestamp": "2026-11-30T12:00:00Z"}}),
            BusyPod {
                terminating: true,
                ..defaults.clone()
            },
        ),
    ];
    for (name, json, expected) in table {
        assert_eq!(project_pod(json), expected, "{name}");
    }
}

#[test]
fn malformed_owner_is_projected_with_defaults() {
    let fields = OwnerFields {
        read: Fields::All,
        job_fields: vec!["status.jobId".into()],
    };
    let table = [
        ("an empty object", json!({}), json!({"metadata": {}})),
        (
            "nulls",
            json!({"metadata": {"managedFields": null}, "status": null}),
            json!({"metadata": {}, "status": null}),
        ),
        (
            "cluster-scoped",
            json!({"metadata": {"name": "p", "managedFields": [{"manager": "m"}]}, "status": {"jobId": 1}}),
            json!({"metadata": {"name": "p"}, "status": {"jobId": 1}}),
        ),
    ];
    for (name, json, expected) in table {
        let owner = owner(&object(json), &fields);
        assert_eq!(
            (owner.object, owner.written),
            (expected, BTreeMap::new()),
            "{name}"
        );
    }
    let deleted = owner(
        &object(json!({"metadata": {"deletionTimestamp": "2026-11-30T12:00:00Z"}})),
        &fields,
    );
    assert!(deleted.terminating);
    assert_eq!(
        deleted.object["metadata"]["deletionTimestamp"],
        "2026-11-30T12:00:00Z"
    );
}

#[test]
fn linked_pod_target_comes_from_label() {
    let fields = Fields::default();
    let pod = |labels: Value, phase: Value| {
        object(json!({
            "metadata": {"name": "w-workflow", "namespace": "ci", "labels": labels,
                "creationTimestamp": "2026-11-30T10:20:05Z"},
            "status": {"phase": phase},
        }))
    };
    let project_linked = |labels, phase| linked(&pod(labels, phase), "runner-pod", &fields);
    let expected = LinkedPod {
        namespace: "ci".into(),
        name: "w-workflow".into(),
        to: "w".into(),
        created: at("2026-11-30T10:20:05Z"),
        finished: false,
        object: json!({}),
    };
    let to_w = || json!({"runner-pod": "w", "more": ""});
    assert_eq!(
        project_linked(to_w(), json!("Running")),
        Some(expected.clone())
    );
    assert_eq!(
        project_linked(to_w(), json!(null)),
        Some(expected.clone()),
        "a pod that has not started is active"
    );
    assert_eq!(
        project_linked(to_w(), json!("Unknown")),
        Some(expected.clone()),
        "a pod on an unreachable node may be active"
    );
    for phase in ["Succeeded", "Failed"] {
        assert_eq!(
            project_linked(to_w(), json!(phase)),
            Some(LinkedPod {
                finished: true,
                ..expected.clone()
            }),
            "{phase}"
        );
    }
    for labels in [json!(null), json!({}), json!({"other": "w"})] {
        assert_eq!(
            project_linked(labels.clone(), json!("Running")),
            None,
            "{labels}"
        );
    }
    let bare = linked(
        &object(json!({"metadata": {"labels": {"runner-pod": "w"}}})),
        "runner-pod",
        &Fields::All,
    )
    .unwrap();
    assert_eq!(
        bare.created,
        Timestamp::UNIX_EPOCH,
        "a linked pod without a creation time applies to no pod"
    );
    assert_eq!(
        bare.object,
        json!({"metadata": {"labels": {"runner-pod": "w"}}})
    );
}

#[test]
fn marks_keeps_only_keys_that_belay_writes() {
    let meta = |json: Value| serde_json::from_value::<ObjectMeta>(json).unwrap();
    // Belay writes each key as either a label or an annotation, never both.
    let both = meta(json!({
        "labels": {"belay.dev/busy": "l", "karpenter.sh/do-not-disrupt": "l", "app": "x"},
        "annotations": {"belay.dev/busy": "a", "karpenter.sh/do-not-disrupt": "a", "note": "x"},
    }));
    let expected = BTreeMap::from([
        (
            Key::annotation("karpenter.sh/do-not-disrupt"),
            "a".to_owned(),
        ),
        (Key::label("belay.dev/busy"), "l".to_owned()),
    ]);
    assert_eq!(marks(&both), expected);
    assert_eq!(
        (marks(&meta(json!({}))), managed(&meta(json!({})))),
        (BTreeMap::new(), None)
    );
}

#[test]
fn pod_deleted_while_running_stays_running() {
    let phase_for = |deleted: Value, finished: &[&str]| {
        let containers: Vec<_> = finished
            .iter()
            .map(|at| json!({"state": {"terminated": {"finishedAt": at}}}))
            .collect();
        let mut meta = deleted;
        meta["name"] = json!("w");
        let meta: ObjectMeta = serde_json::from_value(meta).unwrap();
        phase(
            &meta,
            &json!({"phase": "Succeeded", "containerStatuses": containers}),
        )
    };
    let deleted =
        || json!({"deletionTimestamp": "2026-11-30T12:00:30Z", "deletionGracePeriodSeconds": 30});
    let table = [
        (
            "the pod is not deleted",
            json!({}),
            &["2026-11-30T12:00:05Z"][..],
            PodPhase::Succeeded,
        ),
        (
            "the container exited before the deletion",
            deleted(),
            &["2026-11-30T11:59:59Z"],
            PodPhase::Succeeded,
        ),
        (
            "the container exited in the same second",
            deleted(),
            &["2026-11-30T12:00:00Z"],
            PodPhase::Succeeded,
        ),
        (
            "the container exited after the deletion",
            deleted(),
            &["2026-11-30T12:00:01Z"],
            PodPhase::Running,
        ),
        (
            "one of two containers exited after the deletion",
            deleted(),
            &["2026-11-30T11:00:00Z", "2026-11-30T12:00:01Z"],
            PodPhase::Running,
        ),
        ("no finish time", deleted(), &[], PodPhase::Succeeded),
    ];
    for (name, meta, finished, expected) in table {
        assert_eq!(phase_for(meta, finished), expected, "{name}");
    }
}

#[test]
fn pod_is_waiting_until_a_container_does_work() {
    const BOUND: &str = "2026-11-30T11:00:00Z";
    const INITIALIZED: &str = "2026-11-30T11:30:00Z";
    let waits = |reason: &str| json!({"state": {"waiting": {"reason": reason}}});
    let runs = |name: &str| json!({"name": name, "state": {"running": {}}});
    let done = json!({"state": {"terminated": {"exitCode": 0, "finishedAt": INITIALIZED}}});
    let crashed = json!({"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {}}});
    let (pull, queued) = ("ImagePullBackOff", waits("PodInitializing"));
    let table = [
        ("no status yet", json!([]), json!([]), Some((BOUND, None))),
        (
            "pulling",
            json!([]),
            json!([waits("ContainerCreating")]),
            Some((BOUND, None)),
        ),
        (
            "one image fails",
            json!([]),
            json!([waits("ContainerCreating"), waits(pull)]),
            Some((BOUND, Some(pull))),
        ),
        (
            "an init image fails",
            json!([waits(pull)]),
            json!([queued]),
            Some((BOUND, Some(pull))),
        ),
        (
            "initialized",
            json!([done]),
            json!([waits(pull)]),
            Some((INITIALIZED, Some(pull))),
        ),
        (
            "only a sidecar runs",
            json!([runs("proxy")]),
            json!([waits(pull)]),
            Some((BOUND, Some(pull))),
        ),
        (
            "an init container runs",
            json!([runs("clone")]),
            json!([queued]),
            None,
        ),
        (
            "an init container is retried",
            json!([crashed]),
            json!([queued]),
            None,
        ),
        (
            "one container runs",
            json!([]),
            json!([runs("main"), waits(pull)]),
            None,
        ),
    ];
    for (name, inits, containers, expected) in table {
        let json = json!({
            "metadata": {"creationTimestamp": "2026-11-30T10:00:00Z"},
            "spec": {"nodeName": "n", "initContainers": [{"name": "clone"}, {"name": "proxy", "restartPolicy": "Always"}]},
            "status": {"phase": "Pending", "initContainerStatuses": inits, "containerStatuses": containers,
                "conditions": [{"type": "PodScheduled", "status": "True", "lastTransitionTime": BOUND}]},
        });
        let expected = expected.map(|(since, error)| Waiting {
            since: at(since),
            error: error.map(Into::into),
        });
        assert_eq!(
            pod(&object(json), &runner_rule(), now()).waiting,
            expected,
            "{name}"
        );
    }
}
