//! Tests the chart's presets against realistic objects of each system.
//!
//! An expression that fails on another API version, or treats an idle runner as busy, wastes nodes or loses jobs on
//! every cluster that uses the preset. Each preset is therefore compiled as in production, and evaluated on old and new
//! fields, missing fields, and fields left by a previous job.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value as Json, json};

use crate::testing::{PRESETS, preset_rule, preset_rules};
use crate::{
    BusyPod, OnIdle, OnUnknown, Owner, OwnerLookup, Rule, RuleSpec, State, StateInputs,
    evaluate_state,
};
use belay_holds::view::PodPhase;

/// Compiles a preset rule without its startup grace period, which other tests cover.
fn rule(name: &str) -> Rule {
    // A failing expression must not be mistaken for a busy pod.
    let spec = RuleSpec {
        on_unknown: OnUnknown::Idle,
        startup_grace: SignedDuration::ZERO,
        ..preset_rule(name)
    };
    Rule::compile(spec).unwrap()
}

const CREATED: &str = "2026-09-20T09:00:00Z";

/// Evaluates the pod's state, using only the fields that the rule caches.
#[track_caller]
fn state(
    rule: &Rule,
    pod: &Json,
    owner: Option<&Json>,
    linked: &[Json],
    written: &[(&str, &str)],
) -> State {
    let timestamp = |text: &str| -> Timestamp { text.parse().unwrap() };
    let pod = BusyPod {
        namespace: "ci".into(),
        name: "a".into(),
        uid: "1".into(),
        resource_version: "1".into(),
        created: timestamp(CREATED),
        terminating: false,
        mirror: false,
        node: Some("n".into()),
        phase: PodPhase::Running,
        ready_since: Some(timestamp(CREATED)),
        waiting: None,
        exited_containers: Vec::new(),
        grace_period_seconds: None,
        controller: None,
        marks: BTreeMap::new(),
        managed: None,
        object: rule.pod_fields.project(pod),
    };
    let owner = owner.map(|owner| Owner {
        namespace: "ci".into(),
        name: "a".into(),
        uid: "2".into(),
        terminating: false,
        controller: None,
        object: rule.owner_fields.project(owner),
        written: written
            .iter()
            .map(|(field, time)| ((*field).into(), timestamp(time)))
            .collect(),
    });
    let linked: Vec<Json> = linked
        .iter()
        .map(|pod| rule.linked_fields.project(pod))
        .collect();
    let inputs = StateInputs {
        pod: &pod,
        owner: owner
            .as_ref()
            .map_or(OwnerLookup::NotConfigured, OwnerLookup::Owner),
        linked: linked.iter().collect(),
        related: None,
        members: None,
        departures: crate::members::Departures::default(),
        default: None,
    };
    let verdict = evaluate_state(rule, &inputs, timestamp("2026-09-20T10:00:00Z"));
    assert!(!verdict.reason.is_unknown(), "{:?}", verdict.reason);
    verdict.state
}

fn running() -> Json {
    json!({"metadata": {"name": "a", "labels": {}}, "status": {"phase": "Running"}})
}

#[test]
fn preset_rules_compile_and_have_unique_names() {
    let names: Vec<_> = preset_rules()
        .iter()
        .map(|preset| rule(&preset.name).spec.name)
        .collect();
    assert!(names.len() >= PRESETS.len(), "{names:?}");
    let distinct: std::collections::BTreeSet<_> = names.iter().collect();
    assert_eq!(distinct.len(), names.len(), "{names:?}");
}

#[test]
fn arc_runner_is_busy_with_job_fields_or_linked_pods() {
    let rule = rule("arc-runner");
    let ready = |fields: Json| {
        let mut status =
            json!({"phase": "Running", "ready": true, "runnerId": 7, "runnerName": "a"});
        status
            .as_object_mut()
            .unwrap()
            .extend(fields.as_object().unwrap().clone());
        json!({"metadata": {"name": "a"}, "spec": {}, "status": status})
    };
    let plain = |status: Json| json!({"metadata": {"name": "a"}, "spec": {}, "status": status});
    let deleted = |time: &str| json!({"metadata": {"deletionTimestamp": time}, "status": {"phase": "Running", "ready": true}});
    let job = [json!({"metadata": {"name": "a-workflow", "labels": {"runner-pod": "a"}}})];
    for (owner, linked, expected) in [
        (json!({"metadata": {"name": "a"}}), &[][..], State::Starting),
        (plain(json!({})), &[], State::Starting),
        (
            plain(json!({"phase": "Pending", "ready": false})),
            &[],
            State::Starting,
        ),
        (ready(json!({})), &[], State::Idle),
        (
            ready(json!({"jobId": "", "jobRequestId": 0, "workflowRunId": 0})),
            &[],
            State::Idle,
        ),
        // ARC 0.13 and later, earlier versions, and only the last field.
        (
            ready(
                json!({"jobId": "0f9c", "jobRequestId": 12, "workflowRunId": 17_012_345_678_i64}),
            ),
            &[],
            State::Busy,
        ),
        (
            ready(json!({"jobRequestId": 12, "jobRepositoryName": "o/r"})),
            &[],
            State::Busy,
        ),
        (
            ready(json!({"workflowRunId": 17_012_345_678_i64})),
            &[],
            State::Busy,
        ),
        (
            plain(json!({"phase": "Running", "ready": false, "jobId": "1"})),
            &[],
            State::Busy,
        ),
        // The job's start was never reported, but the job has a pod.
        (ready(json!({})), &job, State::Busy),
        (json!({"metadata": {"name": "a"}}), &job, State::Busy),
        (
            plain(json!({"phase": "Failed", "ready": false, "jobId": "1"})),
            &job,
            State::Done,
        ),
        (plain(json!({"phase": "Succeeded"})), &[], State::Done),
        (plain(json!({"phase": "Outdated"})), &[], State::Done),
        // The runner is being deleted. After some time, that means GitHub refused to remove it.
        (deleted("2026-09-20T09:59:30Z"), &[], State::Idle),
        (deleted("2026-09-20T09:58:00Z"), &[], State::Busy),
    ] {
        assert_eq!(
            state(&rule, &running(), Some(&owner), linked, &[]),
            expected,
            "{owner}"
        );
    }
}

#[test]
fn recreated_arc_runner_pod_ignores_previous_job() {
    let rule = rule("arc-runner");
    let owner = json!({"metadata": {"name": "a"}, "status": {
        "phase": "Running", "ready": true, "jobId": "0f9c", "jobRequestId": 12, "workflowRunId": 3}});
    let written = |time: &'static str| {
        [
            "status.jobId",
            "status.jobRequestId",
            "status.workflowRunId",
        ]
        .map(|field| (field, time))
    };
    assert_eq!(
        state(
            &rule,
            &running(),
            Some(&owner),
            &[],
            &written("2026-09-20T08:00:00Z")
        ),
        State::Idle
    );
    assert_eq!(
        state(
            &rule,
            &running(),
            Some(&owner),
            &[],
            &written("2026-09-20T09:30:00Z")
        ),
        State::Busy
    );
}

#[test]
fn only_arc_retires_idle_owners() {
    for preset in preset_rules() {
        let retires = preset.on_idle == OnIdle::DeleteOwner;
        assert_eq!(
            retires,
            preset.name == "arc-runner",
            "{}: only ARC's finalizer protects jobs",
            preset.name
        );
    }
}

#[test]
fn game_server_is_busy_from_allocation_until_shutdown() {
    let rule = rule("agones-gameserver");
    for (name, expected) in [
        ("", State::Idle),
        ("PortAllocation", State::Idle),
        ("Creating", State::Idle),
        ("Starting", State::Idle),
        ("Scheduled", State::Idle),
        ("RequestReady", State::Idle),
        ("Ready", State::Idle),
        ("Reserved", State::Busy),
        ("Allocated", State::Busy),
        ("AStateOfALaterVersion", State::Busy),
        ("Shutdown", State::Done),
        ("Error", State::Done),
        ("Unhealthy", State::Done),
    ] {
        let owner = json!({"metadata": {"name": "a"}, "spec": {"container": "game"}, "status": {
            "state": name, "ports": null, "address": "", "nodeName": "n", "reservedUntil": null, "players": null}});
        assert_eq!(
            state(&rule, &running(), Some(&owner), &[], &[]),
            expected,
            "{name}"
        );
    }
    for owner in [
        json!({"metadata": {"name": "a"}}),
        json!({"metadata": {"name": "a"}, "status": {}}),
    ] {
        assert_eq!(
            state(&rule, &running(), Some(&owner), &[], &[]),
            State::Idle
        );
    }
}

#[test]
fn task_run_is_busy_until_it_succeeds_or_fails() {
    let rule = rule("tekton-taskrun");
    let with_conditions = |conditions: Json| json!({"metadata": {"name": "a"}, "status": {"podName": "a-pod", "conditions": conditions}});
    let succeeded = |status: &str| {
        with_conditions(json!([{"type": "Succeeded", "status": status, "reason": "R"}]))
    };
    for (owner, expected) in [
        (json!({"metadata": {"name": "a"}}), State::Busy),
        (
            json!({"metadata": {"name": "a"}, "status": {}}),
            State::Busy,
        ),
        (with_conditions(json!([])), State::Busy),
        (succeeded("Unknown"), State::Busy),
        (succeeded("True"), State::Done),
        (succeeded("False"), State::Done),
        (
            with_conditions(
                json!([{"type": "Other", "status": "True"}, {"type": "Succeeded", "status": "Unknown"}]),
            ),
            State::Busy,
        ),
        (
            with_conditions(json!([{"status": "True"}, {"type": "Succeeded"}])),
            State::Busy,
        ),
    ] {
        assert_eq!(
            state(&rule, &running(), Some(&owner), &[], &[]),
            expected,
            "{owner}"
        );
    }
}

#[test]
fn single_job_pod_is_busy_until_it_terminates() {
    for name in [
        "arc-job",
        "gitlab-runner-job",
        "buildkite-job",
        "argo-workflows-pod",
        "jobs-pod",
        "spark-driver",
        "spark-executor",
        "airflow-executor-task",
        "airflow-operator-task",
    ] {
        let rule = rule(name);
        for (pod, expected) in [
            // The pod as it appears in its create request.
            (json!({"metadata": {}}), State::Busy),
            (json!({"metadata": {}, "status": {}}), State::Busy),
            (
                json!({"metadata": {}, "status": {"phase": "Pending"}}),
                State::Busy,
            ),
            (running(), State::Busy),
            (
                json!({"metadata": {}, "status": {"phase": "Succeeded"}}),
                State::Done,
            ),
            (
                json!({"metadata": {}, "status": {"phase": "Failed"}}),
                State::Done,
            ),
        ] {
            assert_eq!(
                state(&rule, &pod, None, &[], &[]),
                expected,
                "{name}: {pod}"
            );
        }
    }
}

#[test]
fn running_workflow_pod_is_done_when_labeled_completed() {
    let rule = rule("argo-workflows-pod");
    for (completed, expected) in [("false", State::Busy), ("true", State::Done)] {
        let labels = json!({"workflows.argoproj.io/workflow": "w", "workflows.argoproj.io/completed": completed});
        let pod = json!({"metadata": {"labels": labels}, "status": {"phase": "Running"}});
        assert_eq!(state(&rule, &pod, None, &[], &[]), expected);
    }
}

#[test]
fn job_is_not_busy_while_all_of_its_containers_crash() {
    let (crashing, running) = (
        json!({"waiting": {"reason": "CrashLoopBackOff"}}),
        json!({"running": {}}),
    );
    for (states, is_busy) in [
        (vec![&crashing], false),
        (vec![&crashing, &running], true),
        (vec![&running], true),
    ] {
        let containers: Vec<Json> = states.iter().map(|state| json!({"state": state})).collect();
        let pod = json!({"metadata": {"name": "a"}, "status": {"phase": "Running", "containerStatuses": containers}});
        assert_eq!(
            state(&rule("jobs-pod"), &pod, None, &[], &[]) == State::Busy,
            is_busy,
            "{states:?}"
        );
    }
}
