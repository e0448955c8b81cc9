use super::*;

fn time(second: i64) -> Time {
    Time(jiff::Timestamp::from_second(second).unwrap())
}

fn exited(exit_code: i32) -> ContainerState {
    ContainerState {
        phase: Phase::Terminated(Run {
            started: time(1),
            finished: time(2),
            ended: Termination::with_code(exit_code),
        }),
        ..ContainerState::default()
    }
}

fn running(ready: bool) -> ContainerState {
    ContainerState {
        phase: Phase::Running { started: time(1) },
        ready,
        ..ContainerState::default()
    }
}

#[test]
fn the_phase_follows_the_containers() {
    let waiting = ContainerState::default();
    let crashed = ContainerState {
        last: Some(Run {
            started: time(1),
            finished: time(2),
            ended: Termination::with_code(137),
        }),
        ..waiting.clone()
    };
    for (case, states, containers_done, expected) in [
        (
            "no container has started",
            vec![waiting.clone(), waiting.clone()],
            false,
            "Pending",
        ),
        (
            "one container has started",
            vec![waiting, running(false)],
            false,
            "Running",
        ),
        (
            "a crashed container is waiting to restart",
            vec![crashed],
            false,
            "Running",
        ),
        (
            "a container exited and will be restarted",
            vec![exited(1)],
            false,
            "Running",
        ),
        (
            "all containers exited with code 0",
            vec![exited(0), exited(0)],
            true,
            "Succeeded",
        ),
        (
            "one container failed",
            vec![exited(0), exited(3)],
            true,
            "Failed",
        ),
    ] {
        assert_eq!(phase(&states, containers_done), expected, "{case}");
    }
}

#[test]
fn readiness_is_stale_only_if_the_ready_condition_differs() {
    for (case, conditions, ready, expected) in [
        ("no conditions", json!([]), true, false),
        (
            "Ready matches the containers",
            json!([{ "type": "Ready", "status": "True" }]),
            true,
            false,
        ),
        (
            "another client set Ready to False",
            json!([{ "type": "Ready", "status": "False" }]),
            true,
            true,
        ),
        (
            "another client set Ready to True",
            json!([{ "type": "Ready", "status": "True" }]),
            false,
            true,
        ),
        (
            "only another condition is False",
            json!([{ "type": "PodScheduled", "status": "False" }]),
            true,
            false,
        ),
    ] {
        let pod: Pod =
            serde_json::from_value(json!({ "status": { "conditions": conditions } })).unwrap();
        assert_eq!(
            has_stale_readiness(&pod, &[running(ready)]),
            expected,
            "{case}"
        );
    }
}

#[test]
fn a_transition_time_changes_only_with_the_value() {
    let pod = Pod::default();
    let addresses = Addresses {
        pod: Ipv4Addr::new(10, 1, 1, 1),
        node: Ipv4Addr::new(10, 1, 1, 2),
    };
    let mut transitions = Transitions::default();
    let mut ready_since = |ready: bool, now: i64| {
        let states = [running(ready)];
        let patch = patch(
            &pod,
            addresses,
            &states,
            false,
            &time(0),
            &mut transitions,
            &time(now),
        );
        let conditions = patch["status"]["conditions"].as_array().unwrap().clone();
        let ready = conditions
            .into_iter()
            .find(|condition| condition["type"] == "Ready")
            .unwrap();
        (ready["status"].clone(), ready["lastTransitionTime"].clone())
    };
    let at = |second: i64| json!(time(second));
    assert_eq!(ready_since(false, 10), (json!("False"), at(10)));
    assert_eq!(ready_since(false, 11), (json!("False"), at(10)));
    assert_eq!(ready_since(true, 12), (json!("True"), at(12)));
    assert_eq!(ready_since(true, 13), (json!("True"), at(12)));
}
