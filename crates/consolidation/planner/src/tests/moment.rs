//! Times at which a plan must be recomputed even though no object changed.

use super::*;

fn next(scene: &Scene) -> Option<String> {
    next_change_time(&scene.cluster()).map(|moment| moment.to_string())
}

fn at(time: &str) -> String {
    format!("2026-12-24T{time}Z")
}

#[test]
fn budget_window_triggers_replan_on_open_and_close() {
    assert_eq!(next(&three_nodes()), None);
    for (schedule, duration, expected) in [
        ("0 14 * * *", "1h", "14:00:00"),
        ("0 9 * * *", "8h", "17:00:00"),
        ("0 12 * * *", "10m", "12:10:00"),
    ] {
        let budgets = json!([{"nodes": "0", "schedule": schedule, "duration": duration}]);
        let scene = three_nodes().pool("a", &json!({"spec": {"disruption": {"budgets": budgets}}}));
        assert_eq!(
            next(&scene),
            Some(at(expected)),
            "{schedule} for {duration}"
        );
    }
}

#[test]
fn earliest_future_expiry_triggers_replan() {
    let do_not_disrupt_for =
        |value: &str| json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": value}}});
    let scene = three_nodes().pool(
        "a",
        &json!({"spec": {"disruption": {"consolidateAfter": "1h"}}}),
    );
    assert_eq!(
        next(&scene.clone().change("web-1", &do_not_disrupt_for("11h"))),
        None
    );
    let scene = scene.change(
        "claim-n1",
        &json!({"status": {"lastPodEventTime": at("11:50:00")}}),
    );
    for (value, expected) in [
        ("true", "12:50:00"),
        ("13h", "12:50:00"),
        ("12h30m", "12:30:00"),
    ] {
        assert_eq!(
            next(&scene.clone().change("web-1", &do_not_disrupt_for(value))),
            Some(at(expected)),
            "{value}"
        );
    }
}
