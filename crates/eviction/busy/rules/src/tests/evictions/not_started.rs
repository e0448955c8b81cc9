//! Tests for busy pods whose containers do not start.

use super::*;
use crate::Waiting;
use crate::hints::{DO_NOT_DISRUPT, SAFE_TO_EVICT};

/// Returns a busy pod that was just bound.
fn waiting(error: Option<&str>) -> Scene {
    Scene::new("Busy").with(|scene| {
        scene.pod.phase = PodPhase::Pending;
        scene.pod.ready_since = None;
        scene.pod.waiting = Some(Waiting {
            since: after(0),
            error: error.map(Into::into),
        });
        scene.settle();
    })
}

#[test]
fn pod_is_held_only_until_its_start_limit() {
    for (error, reason, limit) in [
        (Some("ImagePullBackOff"), "ImagePullBackOff", 300),
        (
            Some("CreateContainerConfigError"),
            "CreateContainerConfigError",
            300,
        ),
        (None, "no error reported", 600),
    ] {
        let message = Case::cached(waiting(error)).after(limit - 1).held().message;
        assert!(
            message.contains(&format!("its containers have not started ({reason})")),
            "{message}"
        );
        // The live read confirms that the pod has not just started.
        assert_eq!(
            Case::cached(waiting(error))
                .after(limit)
                .request_eviction(false),
            "read",
            "{reason}"
        );
        assert_eq!(
            Case::live(waiting(error))
                .after(limit)
                .request_eviction(false),
            "pass",
            "{reason}"
        );
    }
}

#[test]
fn hints_are_removed_at_the_limit_and_restored_when_the_pod_starts() {
    let hints = |scene: &Scene| {
        [SAFE_TO_EVICT, DO_NOT_DISRUPT].map(|key| {
            scene
                .mark(&Key::annotation(key))
                .unwrap_or("unset")
                .to_owned()
        })
    };
    let mut scene = waiting(Some("ImagePullBackOff"));
    // The limit, and then the debounce.
    for wake_at in [300, 315] {
        assert_eq!(hints(&scene), ["false", "true"]);
        assert_eq!(scene.plan().wake_at, Some(after(wake_at)));
        scene = scene.at(wake_at).with(Scene::settle);
    }
    assert_eq!(hints(&scene), ["true", "unset"]);
    scene.pod.waiting = None;
    scene.settle();
    assert_eq!(hints(&scene), ["false", "true"]);
}

#[test]
fn hold_follows_the_reason_of_the_kubelet() {
    let mut scene = waiting(None)
        .holding(HoldReason::Busy, 0)
        .with(Scene::settle);
    assert!(
        scene.holds[0]
            .status
            .message
            .contains("(no error reported)"),
        "{:?}",
        scene.holds
    );
    scene.pod.waiting = waiting(Some("ImagePullBackOff")).pod.waiting;
    for (seconds, reason) in [(10, "Busy"), (300, "NotStarted")] {
        scene = scene.at(seconds).with(Scene::settle);
        let status = &scene.holds[0].status;
        assert!(
            status.reason == reason && status.message.contains("(ImagePullBackOff)"),
            "{status:?}"
        );
    }
}
