use crate::policy::Mode;
use crate::testing::Scene;
use crate::view::{Starting, Startup};
use belay_testing::after;

fn back_off(scene: &mut Scene, name: &str) {
    scene.named(name).startup = Startup::Underway(Box::new(Starting {
        is_failing: true,
        is_backing_off: true,
        ..Starting::default()
    }));
}

/// The hold of the only pod has expired, and its replacement is in `CrashLoopBackOff`.
fn expired() -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, 1);
    scene.settle();
    scene.add_pod("new");
    back_off(&mut scene, "new");
    scene.now = after(600);
    scene.holds[0].status.last_requested_at = Some(scene.now);
    scene.settle();
    scene
}

#[test]
fn crashing_replacement_is_evicted_if_the_old_pod_is_gone_and_no_pod_serves() {
    struct Case {
        name: &'static str,
        change: fn(&mut Scene),
        is_evicted: bool,
    }
    let cases = [
        Case {
            name: "old pod is gone",
            change: |scene| drop(scene.pods.remove(0)),
            is_evicted: true,
        },
        Case {
            name: "old pod still has the lock",
            change: |scene| scene.victim().terminating = true,
            is_evicted: false,
        },
        Case {
            name: "replacement has restarted",
            change: |scene| {
                scene.pods.remove(0);
                scene.named("new").startup = Startup::Unknown;
            },
            is_evicted: false,
        },
        Case {
            name: "another pod serves",
            change: |scene| {
                scene.pods.remove(0);
                scene.add_pod("other").ready_since = Some(after(0));
            },
            is_evicted: false,
        },
    ];
    for case in cases {
        let mut scene = expired().with(case.change);
        scene.settle();
        assert_eq!(
            scene.named("new").terminating,
            case.is_evicted,
            "{}",
            case.name
        );
    }
}

#[test]
fn successor_of_the_evicted_replacement_is_not_evicted() {
    let mut scene = expired();
    scene.pods.clear();
    scene.add_pod("successor");
    back_off(&mut scene, "successor");

    scene.now = after(700);
    scene.settle();
    assert!(!scene.named("successor").terminating);
}
