use super::*;

#[test]
fn containers_wait_while_the_first_init_container_runs() {
    let time = |second| Time(jiff::Timestamp::from_second(second).unwrap());
    let spec = json!({"containers": [], "initContainers": [{"name": "first"}, {"name": "second"}]});
    let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
    for (finished, path, expected) in [
        (
            None,
            "/initContainerStatuses/0/state/running/startedAt",
            json!(time(1)),
        ),
        (
            None,
            "/initContainerStatuses/1/state/waiting/reason",
            json!("PodInitializing"),
        ),
        (
            None,
            "/containerStatuses/0/state/waiting/reason",
            json!("PodInitializing"),
        ),
        (None, "/conditions/0/status", json!("False")),
        (
            Some(time(9)),
            "/initContainerStatuses/0/state/terminated/finishedAt",
            json!(time(9)),
        ),
        (Some(time(9)), "/conditions/0/status", json!("True")),
        (
            Some(time(9)),
            "/conditions/0/lastTransitionTime",
            json!(time(9)),
        ),
    ] {
        let conditions = json!([{"type": "Initialized", "status": "True"}]);
        let mut patch = json!({"status": {"conditions": conditions, "containerStatuses": [{}]}});
        add_status(&mut patch, &pod, &time(1), finished.as_ref());
        assert_eq!(patch["status"].pointer(path), Some(&expected), "{path}");
    }
}
