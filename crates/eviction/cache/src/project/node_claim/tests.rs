use serde_json::{Value, json};

use super::*;

#[test]
fn node_is_launching_until_it_is_initialized_fails_or_times_out() {
    let condition = |kind: &str, status: &str, reason: &str| json!([{"type": kind, "status": status, "reason": reason, "lastTransitionTime": "2026-01-01T10:02:00Z"}]);
    let timeout = Some("2026-01-01T10:15:00Z");
    let table = [
        (Value::Null, None, timeout),
        (
            condition("Launched", "Unknown", NOT_EVALUATED),
            None,
            timeout,
        ),
        (condition("Launched", "True", "Launched"), None, timeout),
        (
            condition("Initialized", "Unknown", "NodeNotReady"),
            None,
            timeout,
        ),
        (
            condition("Initialized", "True", "Initialized"),
            None,
            Some("2026-01-01T10:02:30Z"),
        ),
        (condition("Launched", "Unknown", "LaunchFailed"), None, None),
        (condition("Launched", "False", "LaunchFailed"), None, None),
        (
            condition("Launched", "True", "Launched"),
            Some("2026-01-01T10:03:00Z"),
            None,
        ),
    ];
    for (conditions, deleted_at, expected) in table {
        let claim = json!({"status": {"conditions": conditions},
            "metadata": {"name": "c", "creationTimestamp": "2026-01-01T10:00:00Z", "deletionTimestamp": deleted_at}});
        let until = node_claim(
            &serde_json::from_value(claim).unwrap(),
            "2026-01-01T10:02:00Z".parse().unwrap(),
        )
        .launch
        .map(|launch| launch.period.end);
        assert_eq!(
            until.map(|until| until.to_string()).as_deref(),
            expected,
            "{conditions} {deleted_at:?}"
        );
    }
}
