use serde_json::{Value, json};

use super::describe;

#[test]
fn reports_the_reason_from_the_scheduler_or_the_kubelet() {
    let container = |state: Value, restarts: i32| json!([{"name": "web", "state": state, "restartCount": restarts}]);
    let waiting = |reason: &str| container(json!({"waiting": {"reason": reason}}), 0);
    let message =
        "0/3 nodes are available: 3 Insufficient cpu. preemption: 0/3 nodes are available.";
    let table = [
        (json!({}), None),
        (
            json!({"containerStatuses": waiting("ContainerCreating")}),
            None,
        ),
        (
            json!({"containerStatuses": container(json!({"running": {}}), 0)}),
            None,
        ),
        (
            json!({"containerStatuses": waiting("ImagePullBackOff")}),
            Some("container web: ImagePullBackOff"),
        ),
        (
            json!({"initContainerStatuses": waiting("CrashLoopBackOff"), "containerStatuses": waiting("PodInitializing")}),
            Some("container web: CrashLoopBackOff"),
        ),
        (
            json!({"initContainerStatuses": container(json!({"terminated": {"reason": "Completed"}}), 1)}),
            None,
        ),
        (
            json!({"containerStatuses": container(json!({"terminated": {"reason": "OOMKilled"}}), 1)}),
            Some("container web: OOMKilled"),
        ),
        (
            json!({"containerStatuses": container(json!({"running": {}}), 3)}),
            Some("container web: restart count 3"),
        ),
        (
            json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": message}]}),
            Some("0/3 nodes are available: 3 Insufficient cpu"),
        ),
        (
            json!({"conditions": [{"type": "PodScheduled", "status": "False",
                "message": message.replace(" preemption:", " no new claims to deallocate, preemption:")}]}),
            Some("0/3 nodes are available: 3 Insufficient cpu"),
        ),
    ];
    for (status, expected) in table {
        assert_eq!(
            describe(&serde_json::from_value(status.clone()).unwrap()).as_deref(),
            expected,
            "{status}"
        );
    }
}
