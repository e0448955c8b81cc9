//! Candidate selection with partial or stale input.

use super::*;

fn reason(scene: &Scene, node: &str) -> Option<Reason> {
    scene
        .plan(&PlanOptions::default())
        .excluded
        .iter()
        .find(|one| one.node == node)
        .map(|one| one.reason)
}

#[test]
fn nodes_and_pods_alone_are_enough_for_a_plan() {
    for kinds in [
        &["NodePool", "NodeClaim"][..],
        &["NodePool"],
        &["NodeClaim"],
    ] {
        let plan = three_nodes().without(kinds).plan(&PlanOptions::default());
        assert_eq!(nodes(&plan), ["n1", "n2"], "without {kinds:?}");
        assert!(
            kinds
                .iter()
                .all(|kind| plan.unread.iter().any(|one| one.kind == *kind)),
            "{:?}",
            plan.unread
        );
    }
}

#[test]
fn nomination_lasts_twenty_seconds_while_pod_is_pending() {
    let both = "nodeclaim/claim-n1, node/n1";
    let table = [
        ("11:59:41", "new-1", both, true),
        ("11:59:41", "new-1", "nodeclaim/claim-n1", true),
        ("11:59:41", "new-1", "nodeclaim/n1", false),
        ("11:59:39", "new-1", both, false),
        ("13:00:00", "new-1", both, false),
        ("11:59:41", "web-1", both, false),
        ("11:59:41", "gone-1", both, false),
    ];
    for (time, pod, target, expected) in table {
        let scene = three_nodes().pod("new-1", "", "1", &json!({"status": {"phase": "Pending"}})).with(json!({
            "kind": "Event", "metadata": {"name": "x", "namespace": "shop"}, "reason": "Nominated",
            "involvedObject": {"kind": "Pod", "namespace": "shop", "name": pod},
            "message": format!("Pod should schedule on: {target}"), "lastTimestamp": format!("2026-12-24T{time}Z"),
        }));
        assert_eq!(
            reason(&scene, "n1"),
            expected.then_some(Reason::Nominated),
            "{pod} on {target} at {time}"
        );
    }
}

#[test]
fn consolidate_after_is_evaluated_at_plan_time() {
    for (after, expected) in [("5m", None), ("1h", Some(Reason::ConsolidateAfter))] {
        let not_yet = json!({"status": {"lastPodEventTime": "2026-12-24T11:50:00Z",
            "conditions": [{"type": "Initialized", "status": "True"}]}});
        let scene = three_nodes().pool(
            "a",
            &json!({"spec": {"disruption": {"consolidateAfter": after}}}),
        );
        assert_eq!(
            reason(&scene.change("claim-n1", &not_yet), "n1"),
            expected,
            "{after}"
        );
    }
}
