use super::*;

fn node(status: &Value) -> Node {
    serde_json::from_value(json!({ "metadata": { "name": "n", "uid": "u" }, "status": status }))
        .unwrap()
}

#[test]
fn only_an_incomplete_status_is_patched() {
    let address = Ipv4Addr::new(10, 1, 1, 1);
    let ready = json!([{ "type": "Ready", "status": "True" }]);
    let unknown = json!([{ "type": "Ready", "status": "Unknown" }]);
    let addresses = json!([{ "type": "InternalIP", "address": "10.1.1.1" }]);
    let capacity = json!({ "cpu": "2" });
    for (case, status, is_complete) in [
        ("new", json!({}), false),
        (
            "not ready",
            json!({ "conditions": unknown, "addresses": addresses, "capacity": capacity }),
            false,
        ),
        (
            "no capacity",
            json!({ "conditions": ready, "addresses": addresses }),
            false,
        ),
        (
            "stale address",
            json!({ "conditions": ready, "capacity": capacity }),
            false,
        ),
        (
            "complete",
            json!({ "conditions": ready, "addresses": addresses, "capacity": capacity }),
            true,
        ),
    ] {
        assert_eq!(
            missing_status(&node(&status), address).is_none(),
            is_complete,
            "{case}"
        );
    }
}

#[test]
fn a_given_capacity_is_kept() {
    let patch = missing_status(
        &node(&json!({ "capacity": { "cpu": "2" } })),
        Ipv4Addr::new(10, 1, 1, 1),
    )
    .unwrap();
    assert_eq!(patch["status"]["capacity"], json!({ "cpu": "2" }));
    assert_eq!(patch["status"]["allocatable"], json!({ "cpu": "2" }));
}
