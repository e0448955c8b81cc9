use serde_json::{Value, json};

use super::*;

fn time_of(project: fn(&DynamicObject) -> Option<Termination>, object: Value) -> Option<String> {
    project(&serde_json::from_value(object).unwrap()).map(|it| format!("{} {}", it.node, it.at))
}

#[test]
fn interrupted_instance_terminates_two_minutes_after_the_first_event() {
    let first_seen = Some("2026-01-01T10:00:00Z");
    let table = [
        (
            "SpotInterrupted",
            first_seen,
            Some("n 2026-01-01T10:02:00Z"),
        ),
        ("SpotInterrupted", None, Some("n 2026-01-01T10:02:05Z")),
        (
            "CapacityReservationInstanceInterrupted",
            first_seen,
            Some("n 2026-01-01T10:02:00Z"),
        ),
        ("FailedDraining", first_seen, None),
    ];
    for (reason, first, expected) in table {
        let event = json!({"metadata": {"name": "e", "creationTimestamp": "2026-01-01T10:00:05Z"},
            "reason": reason, "firstTimestamp": first, "involvedObject": {"name": "n"}});
        assert_eq!(
            time_of(interruption, event).as_deref(),
            expected,
            "{reason}"
        );
    }
}

#[test]
fn node_claim_terminates_at_its_valid_timestamp() {
    let table = [
        (
            json!({TERMINATION_TIMESTAMP: "2026-01-01T11:00:00+01:00"}),
            Some("n 2026-01-01T10:00:00Z"),
        ),
        (json!({TERMINATION_TIMESTAMP: "soon"}), None),
        (json!({}), None),
    ];
    for (annotations, expected) in table {
        let claim = json!({"metadata": {"name": "c", "annotations": annotations}, "status": {"nodeName": "n"}});
        assert_eq!(time_of(node_claim, claim).as_deref(), expected);
    }
}

#[test]
fn reboot_has_a_deadline_while_it_is_requested() {
    struct Case {
        period: Option<&'static str>,
        status: &'static str,
        expected: Option<&'static str>,
    }
    for case in [
        Case {
            period: Some("10m"),
            status: "True",
            expected: Some("n 2026-01-01T10:10:00Z"),
        },
        Case {
            period: Some("0s"),
            status: "True",
            expected: Some("n 2026-01-01T10:00:00Z"),
        },
        Case {
            period: Some("10m"),
            status: "False",
            expected: None,
        },
        Case {
            period: None,
            status: "True",
            expected: None,
        },
    ] {
        let annotations = case
            .period
            .map(|period| json!({REBOOT_GRACE_PERIOD: period}));
        let condition = json!({"type": "Rebooting", "status": case.status, "lastTransitionTime": "2026-01-01T10:00:00Z"});
        let claim = json!({"metadata": {"name": "c", "annotations": annotations},
            "status": {"nodeName": "n", "conditions": [condition]}});
        assert_eq!(time_of(node_claim, claim).as_deref(), case.expected);
    }
}
