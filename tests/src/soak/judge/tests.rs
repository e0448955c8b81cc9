//! Checks that each violation is detected, and that similar harmless cases are not reported.

use serde_json::json;

use super::*;

const CONTROLLER: &str = "system:serviceaccount:belay-system:belay-controller";

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_796_047_200 + second).unwrap()
}

/// Builds a successful write.
fn write(second: i64, user: &str, verb: &str, resource: &str, name: &str) -> Write {
    Write {
        at: at(second),
        completed_at: None,
        user: user.into(),
        agent: String::new(),
        verb: verb.into(),
        resource: resource.into(),
        namespace: "ns".into(),
        name: name.into(),
        code: 200,
        message: String::new(),
        dry_run: false,
        failed_open: 0,
        body: Value::Null,
    }
}

fn eviction(second: i64, pod: &str, code: u16, message: &str) -> Write {
    let message = message.to_owned();
    Write {
        code,
        message,
        ..write(second, "admin", "create", "pods/eviction", pod)
    }
}

/// Builds the annotations of a Deployment that was restarted for these pods. A leading `!` marks a rollback.
fn annotations(victims: &[&str]) -> Value {
    let record = |victim: &&str| json!({ "victim": victim.trim_start_matches('!'), "rolledBack": victim.starts_with('!') });
    let records: Vec<Value> = victims.iter().map(record).collect();
    json!({ "belay.dev/handovers": serde_json::to_string(&records).unwrap() })
}

fn restart(second: i64, victims: &[&str]) -> Write {
    let template = json!({ "metadata": { "annotations": { "belay.dev/restart": "a" } } });
    let body = json!({ "metadata": { "annotations": annotations(victims) }, "spec": { "template": template } });
    Write {
        body,
        ..write(second, CONTROLLER, "patch", "deployments", "web")
    }
}

fn deployment(revision: &str, victims: &[&str]) -> Value {
    let mut annotations = annotations(victims);
    annotations["deployment.kubernetes.io/revision"] = revision.into();
    json!({ "metadata": { "name": "web", "annotations": annotations } })
}

fn violations(findings: &[Finding]) -> Vec<(Invariant, &str)> {
    findings
        .iter()
        .map(|finding| (finding.invariant, finding.subject.as_str()))
        .collect()
}

#[test]
fn double_restart_is_detected_by_audit_log_or_revision() {
    let double = vec![(Invariant::DoubleRestart, "v1")];
    let rejected = Write {
        code: 409,
        ..restart(2, &["v1"])
    };
    let dry = Write {
        dry_run: true,
        ..restart(2, &["v1"])
    };
    let by_admin = Write {
        user: "admin".into(),
        ..restart(2, &["v1"])
    };
    for (name, writes, final_state, expected) in [
        (
            "once per pod",
            vec![restart(1, &["v1"]), restart(2, &["v1", "v2"])],
            deployment("3", &["v1", "v2"]),
            vec![],
        ),
        (
            "two restarts for one pod",
            vec![restart(1, &["v1"]), restart(2, &["v1"])],
            deployment("3", &["v1"]),
            double,
        ),
        (
            "the second was rejected",
            vec![restart(1, &["v1"]), rejected],
            deployment("2", &["v1"]),
            vec![],
        ),
        (
            "the second was a dry run",
            vec![restart(1, &["v1"]), dry],
            deployment("2", &["v1"]),
            vec![],
        ),
        (
            "another user made the second",
            vec![restart(1, &["v1"]), by_admin],
            deployment("2", &["v1"]),
            vec![],
        ),
        (
            "a restart is recorded but missing from the audit log",
            vec![],
            deployment("2", &["v1"]),
            vec![],
        ),
        (
            "an extra revision is neither recorded nor in the audit log",
            vec![restart(1, &["v1"])],
            deployment("3", &["v1"]),
            vec![(Invariant::DoubleRestart, "web")],
        ),
        (
            "rolled back",
            vec![restart(1, &["v1"]), restart(2, &["!v1"])],
            deployment("3", &["!v1"]),
            vec![],
        ),
    ] {
        assert_eq!(
            violations(&double_restarts(&writes, &[final_state])),
            expected,
            "{name}"
        );
    }
}

fn hold(deadline: i64, released: Option<i64>) -> Hold {
    Hold {
        victim: "web-1".into(),
        deadline: at(deadline),
        released: released.map(at),
        completed: true,
    }
}

#[test]
fn deadline_in_the_status_overrides_the_spec() {
    let object = |status: Value| {
        let spec = json!({ "victim": { "name": "web-1" }, "deadline": at(60).to_string() });
        Hold::read(&json!({ "spec": spec, "status": status }))
    };
    let open = Hold {
        completed: false,
        ..hold(60, None)
    };
    assert_eq!(object(json!({})), Some(open.clone()));
    for deadline in [at(20), at(90)] {
        assert_eq!(
            object(json!({ "deadline": deadline.to_string() })),
            Some(Hold {
                deadline,
                ..open.clone()
            })
        );
    }
    let status = json!({ "phase": "Completed", "releasedAt": at(9).to_string() });
    assert_eq!(object(status), Some(hold(60, Some(9))));
    assert_eq!(
        Hold::read(&json!({ "spec": { "victim": { "name": "web-1" } } })),
        None
    );
}

#[test]
fn late_denials_are_violations_and_faults_excuse_late_releases() {
    let by_belay = "admission webhook denied the request: belay: holding web-1";
    let fault = |from, to| FaultWindow {
        from: at(from),
        to: at(to),
        api_server: false,
    };
    let late = vec![(Invariant::PastDeadline, "web-1")];
    for (name, writes, hold, faults, expected) in [
        (
            "denied in time",
            vec![eviction(60, "web-1", 429, by_belay)],
            hold(60, Some(61)),
            vec![],
            vec![],
        ),
        (
            "denied late",
            vec![eviction(63, "web-1", 429, by_belay)],
            hold(60, Some(61)),
            vec![],
            late.clone(),
        ),
        (
            "denied by a PDB",
            vec![eviction(63, "web-1", 429, "a budget")],
            hold(60, Some(61)),
            vec![],
            vec![],
        ),
        (
            "another pod",
            vec![eviction(63, "web-2", 429, by_belay)],
            hold(60, Some(61)),
            vec![],
            vec![],
        ),
        (
            "released late",
            vec![],
            hold(60, Some(80)),
            vec![],
            late.clone(),
        ),
        (
            "released late after faults",
            vec![],
            hold(60, Some(80)),
            vec![fault(55, 62), fault(70, 74)],
            vec![],
        ),
        (
            "faults before and after",
            vec![],
            hold(60, Some(80)),
            vec![fault(10, 60), fault(80, 99)],
            late.clone(),
        ),
        ("never released", vec![], hold(60, None), vec![], late),
        ("not due", vec![], hold(200, None), vec![], vec![]),
    ] {
        assert_eq!(
            violations(&past_deadline(&writes, &[hold], &faults, at(100))),
            expected,
            "{name}"
        );
    }
}

#[test]
fn eviction_before_the_job_finishes_is_a_lost_job() {
    let job_finished = |second| write(second, "admin", "patch", "pods", "worker");
    let by_belay = Write {
        user: CONTROLLER.into(),
        ..job_finished(1)
    };
    for (name, writes, lost) in [
        (
            "evicted when idle",
            vec![
                eviction(1, "worker", 429, "no"),
                job_finished(5),
                eviction(6, "worker", 201, ""),
            ],
            false,
        ),
        (
            "evicted before the job finished",
            vec![eviction(4, "worker", 201, ""), job_finished(5)],
            true,
        ),
        (
            "the job never finished",
            vec![eviction(4, "worker", 201, "")],
            true,
        ),
        (
            "a hint is not the end of a job",
            vec![by_belay, eviction(4, "worker", 201, "")],
            true,
        ),
        ("never evicted", vec![eviction(4, "worker", 429, "")], false),
    ] {
        assert_eq!(
            lost_jobs(&writes, &["worker".to_owned()]).len(),
            usize::from(lost),
            "{name}"
        );
    }
}

#[test]
fn endpoint_lag_requires_an_outage_before_the_endpoints_update() {
    let deletion = write(
        10,
        "system:serviceaccount:kube-system:replicaset-controller",
        "delete",
        "pods",
        "web-1",
    );
    let slice_update = |second| {
        write(
            second,
            "endpointslice-controller",
            "update",
            "endpointslices",
            "web-x7",
        )
    };
    let fault_at = |second, api_server| FaultWindow {
        from: at(second),
        to: at(second + 9),
        api_server,
    };
    for (name, writes, fault, expected) in [
        (
            "API server killed, endpoints not updated",
            vec![deletion.clone()],
            fault_at(11, true),
            true,
        ),
        (
            "the pod was evicted instead of deleted",
            vec![eviction(10, "web-1", 201, "")],
            fault_at(11, true),
            true,
        ),
        (
            "updated before the kill",
            vec![deletion.clone(), slice_update(11)],
            fault_at(12, true),
            false,
        ),
        (
            "killed before the watch event was sent",
            vec![deletion.clone(), slice_update(11)],
            fault_at(11, true),
            true,
        ),
        (
            "Belay was killed during the write",
            vec![deletion.clone(), slice_update(11)],
            fault_at(11, false),
            false,
        ),
        (
            "updated too late, after recovery",
            vec![deletion.clone(), slice_update(21)],
            fault_at(11, true),
            true,
        ),
        (
            "updated just before the request",
            vec![deletion.clone(), slice_update(15)],
            fault_at(11, true),
            true,
        ),
        (
            "updated well before the request",
            vec![deletion.clone(), slice_update(13)],
            fault_at(11, true),
            false,
        ),
        (
            "updated late without an outage",
            vec![deletion.clone(), slice_update(15)],
            fault_at(11, false),
            false,
        ),
        (
            "of another Service",
            vec![
                deletion.clone(),
                Write {
                    name: "web2-x".into(),
                    ..slice_update(11)
                },
            ],
            fault_at(12, true),
            true,
        ),
        (
            "only Belay was killed",
            vec![deletion.clone()],
            fault_at(11, false),
            false,
        ),
        (
            "the outage ended before the eviction",
            vec![eviction(12, "web-1", 201, "")],
            fault_at(2, true),
            false,
        ),
        (
            "only the API server had recovered",
            vec![eviction(10, "web-1", 201, "")],
            fault_at(2, true),
            true,
        ),
        (
            "the controllers had recovered too",
            vec![deletion.clone()],
            fault_at(2, true),
            false,
        ),
        (
            "the outage started after the request",
            vec![deletion],
            fault_at(18, true),
            false,
        ),
        ("the pod was not deleted", vec![], fault_at(11, true), false),
    ] {
        assert_eq!(
            is_endpoint_lag(&writes, &[fault], "web", "web-1", at(16)),
            expected,
            "{name}"
        );
    }
}

#[test]
fn evictions_are_counted_by_result_and_fail_open_is_detected() {
    let allowed_unchecked = Write {
        failed_open: 1,
        ..eviction(4, "web-1", 201, "")
    };
    let unanswered = eviction(
        3,
        "web-1",
        500,
        "Internal error occurred: failed calling webhook \"eviction.hold\"",
    );
    let writes = [
        eviction(1, "web-1", 429, "belay: holding web-1"),
        unanswered,
        allowed_unchecked,
        write(5, "x", "patch", "pods", "y"),
    ];
    assert_eq!(
        evictions(&writes),
        EvictionCounts {
            asked: 3,
            held: 1,
            unanswered: 1,
            passed: 1
        }
    );
    assert_eq!(
        violations(&failed_open(&writes, 1)),
        [(Invariant::FailedOpen, "web-1")]
    );
    assert_eq!(failed_open(&writes, 3), [], "a standby entry responded");
}

#[test]
fn second_restart_is_allowed_for_another_drain_or_after_undo() {
    let restart_with = |record: Value| {
        let mut write = restart(3, &[]);
        write.body["metadata"]["annotations"]["belay.dev/handovers"] =
            json!([record]).to_string().into();
        write
    };
    let undo = Write {
        body: json!([{"op": "replace"}]),
        ..write(2, "admin", "patch", "deployments", "web")
    };
    let second = restart_with(json!({"victim": "v1", "secondTry": true}));
    for (name, later_writes, revision, expected_violations) in [
        (
            "another drain",
            vec![
                restart(2, &["!v1"]),
                restart_with(json!({"victim": "v1", "requestedAt": "later"})),
            ],
            "4",
            0,
        ),
        ("after an undo", vec![undo, second.clone()], "4", 0),
        ("a second try without an undo", vec![second], "3", 1),
    ] {
        let writes = [vec![restart(1, &["v1"])], later_writes].concat();
        assert_eq!(
            double_restarts(&writes, &[deployment(revision, &[])]).len(),
            expected_violations,
            "{name}"
        );
    }
}
