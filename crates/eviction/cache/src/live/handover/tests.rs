use serde_json::json;

use super::*;

#[test]
fn latest_event_of_an_autoscaler_decides_whether_a_node_is_added() {
    let table: [(&[&str], Option<bool>); 5] = [
        (&["FailedScheduling"], None),
        (&["Nominated", "FailedScheduling"], Some(true)),
        (&["TriggeredScaleUp"], Some(true)),
        (&["TriggeredScaleUp", "NotTriggerScaleUp"], Some(false)),
        (&["NotTriggerScaleUp", "TriggeredScaleUp"], Some(true)),
    ];
    for (reasons, expected) in table {
        let event = |(minute, reason): (usize, &&str)| {
            let at = format!("2026-12-01T10:0{minute}:00Z");
            serde_json::from_value(json!({"metadata": {}, "involvedObject": {}, "reason": reason, "lastTimestamp": at}))
                .unwrap()
        };
        let events: Vec<Event> = reasons.iter().enumerate().map(event).collect();
        assert_eq!(reports_new_node(&events), expected, "{reasons:?}");
    }
}

#[test]
fn surge_replicas_do_not_use_up_a_budget() {
    // The budget's spec, its desired healthy pods, the surge replicas, and the result with two healthy pods.
    let table = [
        (json!({"maxUnavailable": 1}), 1, 0, true),
        (json!({"maxUnavailable": 1}), 2, 1, true),
        (json!({"maxUnavailable": 0}), 3, 1, false),
        (json!({"minAvailable": 2}), 2, 1, false),
        (json!({"minAvailable": "100%"}), 3, 1, false),
    ];
    for (spec, desired, surge, expected) in table {
        let budget =
            json!({"spec": spec, "status": {"currentHealthy": 2, "desiredHealthy": desired}});
        assert_eq!(
            allows_eviction([&serde_json::from_value(budget).unwrap()], true, surge),
            expected,
            "{spec} {surge}"
        );
    }
}

#[test]
fn budget_without_healthy_pods_denies_an_unready_pod() {
    let budget = json!({
        "spec": {"maxUnavailable": 1},
        "status": {"currentHealthy": 0, "desiredHealthy": 0},
    });
    let budget = serde_json::from_value(budget).unwrap();
    assert!(!allows_eviction([&budget], false, 0));
}

#[test]
fn unready_pod_follows_the_unhealthy_pod_eviction_policy() {
    for (policy, healthy, expected) in [
        ("IfHealthyBudget", 1, true),
        ("IfHealthyBudget", 0, false),
        ("AlwaysAllow", 0, true),
    ] {
        let budget = json!({
            "spec": {"minAvailable": 1, "unhealthyPodEvictionPolicy": policy},
            "status": {"currentHealthy": healthy, "desiredHealthy": 1},
        });
        assert_eq!(
            allows_eviction([&serde_json::from_value(budget).unwrap()], false, 0),
            expected,
            "{policy} {healthy}"
        );
    }
}

#[test]
fn pull_lasts_until_an_event_of_the_same_container_ends_it() {
    let table: [(&[(&str, &str)], bool); 6] = [
        (&[("FailedMount", "")], false),
        (
            &[("Scheduled", ""), ("Pulling", "web"), ("Pulled", "web")],
            true,
        ),
        (&[("Pulling", "web")], true),
        (&[("Pulling", "web"), ("Pulled", "web")], false),
        (&[("Pulling", "web"), ("Pulled", "proxy")], true),
        (&[("Pulling", "web"), ("Failed", "web")], false),
    ];
    for (reasons, expected) in table {
        let event = |(minute, (reason, container)): (usize, &(&str, &str))| {
            let (at, object) = (
                format!("2026-12-01T10:0{minute}:00Z"),
                json!({"fieldPath": container}),
            );
            let event = json!({"metadata": {}, "involvedObject": object, "reason": reason, "lastTimestamp": at});
            serde_json::from_value(event).unwrap()
        };
        let events: Vec<Event> = reasons.iter().enumerate().map(event).collect();
        assert_eq!(
            reports_pull(&events, "2026-12-01T10:02:03Z".parse().unwrap()),
            expected,
            "{reasons:?}"
        );
    }
}
