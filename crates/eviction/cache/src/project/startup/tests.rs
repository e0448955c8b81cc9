use serde_json::{Value, json};

use super::*;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_800_000_000 + second).unwrap()
}

fn condition(type_: &str, second: i64) -> Value {
    json!({"type": type_, "status": "True", "lastTransitionTime": at(second).to_string()})
}

fn running(name: &str, second: i64, restarts: i32) -> Value {
    json!({"name": name, "restartCount": restarts, "state": {"running": {"startedAt": at(second).to_string()}}})
}

fn project(status: &Value) -> Startup {
    let pod = json!({
        "metadata": {"creationTimestamp": at(0).to_string()},
        "spec": {"initContainers": [{"name": "proxy", "restartPolicy": "Always"}, {"name": "migrate"}],
            "readinessGates": [{"conditionType": "target-health"}]},
        "status": status,
    });
    view(&serde_json::from_value(pod).unwrap())
}

#[test]
fn startup_of_a_ready_pod_counts_from_its_scheduling_or_its_last_restart() {
    let conditions = json!([condition("PodScheduled", 100), condition("Ready", 130)]);
    let table = [
        (
            json!({"conditions": conditions, "containerStatuses": [running("web", 110, 0)]}),
            Startup::Took(30),
        ),
        (
            json!({"conditions": conditions, "containerStatuses": [running("web", 125, 4)]}),
            Startup::Took(5),
        ),
        (
            json!({"conditions": [condition("Ready", 130)]}),
            Startup::Took(130),
        ),
        (
            json!({"conditions": [condition("PodScheduled", 100), condition("Ready", 90)]}),
            Startup::Unknown,
        ),
        (
            json!({"conditions": [{"type": "Ready", "status": "True"}]}),
            Startup::Unknown,
        ),
        (json!({"phase": "Succeeded"}), Startup::Unknown),
    ];
    for (status, expected) in table {
        assert_eq!(project(&status), expected, "{status}");
    }
}

#[test]
fn unready_pod_advances_with_each_start_of_a_container_that_is_not_crash_looping() {
    let since = |second| Starting {
        since: at(second),
        ..Starting::default()
    };
    let waiting = |reason: &str| json!([{"name": "web", "state": {"waiting": {"reason": reason}}}]);
    let completed =
        json!({"terminated": {"reason": "Completed", "finishedAt": at(40).to_string()}});
    let table = [
        (
            json!({"nominatedNodeName": "node-2"}),
            Starting {
                is_nominated: true,
                ..since(10)
            },
        ),
        (
            json!({"containerStatuses": waiting("ContainerCreating")}),
            since(10),
        ),
        (
            json!({"containerStatuses": waiting("ImagePullBackOff")}),
            Starting {
                is_failing: true,
                ..since(10)
            },
        ),
        (
            json!({"containerStatuses": waiting("CrashLoopBackOff")}),
            Starting {
                is_failing: true,
                is_backing_off: true,
                ..since(10)
            },
        ),
        (
            json!({"containerStatuses": [{"name": "web", "restartCount": 6, "state": {"terminated": {"reason": "Error"}}}]}),
            Starting {
                is_failing: true,
                is_backing_off: true,
                ..since(10)
            },
        ),
        (
            json!({"initContainerStatuses": [running("proxy", 20, 0)]}),
            since(20),
        ),
        (
            json!({"initContainerStatuses": [running("proxy", 20, 0), running("migrate", 30, 0)]}),
            Starting {
                init_container: Some("migrate".into()),
                ..since(30)
            },
        ),
        (
            json!({"initContainerStatuses": [{"name": "migrate", "restartCount": 3, "state": completed}]}),
            since(40),
        ),
        (
            json!({"containerStatuses": [running("web", 50, 0)]}),
            since(50),
        ),
        (
            json!({"containerStatuses": [running("web", 50, 1)]}),
            since(50),
        ),
        (
            json!({"containerStatuses": [running("web", 50, 2)]}),
            Starting {
                is_failing: true,
                ..since(10)
            },
        ),
    ];
    for (mut status, expected) in table {
        status["conditions"] = json!([condition("PodScheduled", 10)]);
        assert_eq!(project(&status).underway(), Some(&expected), "{status}");
    }
}

#[test]
fn scheduling_gate_is_reported() {
    for (reason, expected) in [("SchedulingGated", true), ("Unschedulable", false)] {
        let conditions = json!([{"type": "PodScheduled", "status": "False", "reason": reason}]);
        let startup = project(&json!({"conditions": conditions}));
        assert_eq!(startup.underway().unwrap().is_gated, expected, "{reason}");
    }
}
