//! Tests for pods that are recreated with the same name during a drain.

use super::*;
use crate::reconcile::NodeDrain;

/// Returns a retry of the drain of `node-1`, whose held pod was just recreated on `node-2`.
fn retry() -> Case {
    Case::cached(Scene::new("Busy")).with(|case| {
        case.predecessor = Some(hold(HoldReason::Busy, after(-600)));
        case.scene.pod.uid = "pod-2".into();
        case.scene.pod.node = Some("node-2".into());
        case.scene.pod.created = after(-2);
    })
}

#[test]
fn retry_for_the_previous_pod_does_not_hold_or_evict_the_new_pod() {
    for (name, mut case) in [
        ("busy", retry()),
        (
            "idle",
            retry().with(|case| case.scene.set_owner_phase("Idle")),
        ),
        (
            "not scheduled",
            retry().with(|case| case.scene.pod.node = None),
        ),
    ] {
        for (seconds, expected) in [
            (0, "hold PodRecreated"),
            (2, "hold PodRecreated"),
            (1, "hold OriginalPodGone"),
        ] {
            case = case.after(seconds);
            assert_eq!(case.request_eviction(true), expected, "{name}");
        }
        assert_eq!(case.scene.holds, [], "{name}");
    }
}

#[test]
fn request_for_the_new_pod_is_held() {
    let old_hold = |case: &mut Case| {
        case.predecessor.as_mut().unwrap().status.completed_at = Some(after(-500));
    };
    for (name, mut case) in [
        (
            "its node is cordoned",
            retry().with(|case| case.scene.node = NodeDrain::Cordoned),
        ),
        (
            "its node is being removed",
            retry().with(|case| case.scene.node = NodeDrain::Removing),
        ),
        (
            "nodes cannot be read",
            retry().with(|case| case.scene.node = NodeDrain::Unknown),
        ),
        (
            "it is on the same node",
            retry().with(|case| case.scene.pod.node = Some("node-1".into())),
        ),
        (
            "another client",
            retry().with(|case| case.evictor = "other"),
        ),
        (
            "the request has its UID",
            retry().with(|case| case.uid = Some("pod-2")),
        ),
        ("too late for a retry", retry().after(118)),
        ("the earlier drain ended long ago", retry().with(old_hold)),
    ] {
        assert_eq!(case.request_eviction(true), "hold PodBusy", "{name}");
    }
}

#[test]
fn later_drain_of_the_new_node_gets_a_full_hold() {
    let mut case = retry();
    assert_eq!(case.request_eviction(true), "hold PodRecreated");
    let case = case
        .after(40)
        .with(|case| case.scene.node = NodeDrain::Cordoned);
    assert_eq!(
        case.decision().record.map(|hold| hold.deadline),
        Some(after(40 + 6 * 3600))
    );
}
