use super::*;
use crate::handover::plan::Preflight;
use crate::testing::Scene;
use belay_testing::after;

fn auto(scene: Scene) -> Scene {
    scene.with(|scene| scene.settings().is_auto = true)
}

fn method(scene: &Scene) -> (Option<Mode>, &str) {
    (
        scene.holds[0].status.method,
        &scene.holds[0].status.method_reason,
    )
}

#[test]
fn auto_tries_its_first_write_before_it_writes_anything() {
    let scene = auto(Scene::crowded(Mode::Detach, 1)).with(|it| it.preflight = None);
    let plan = scene.plan();

    assert!(plan.sequences.is_empty(), "{plan:?}");
    let write = plan.needs_preflight.unwrap().first_write;
    assert!(matches!(write, Some(Action::MarkPod { .. })), "{write:?}");
}

#[test]
fn auto_keeps_the_method_that_it_chose_after_a_rejected_dry_run() {
    for (replicas, second) in [(1, Mode::Restart), (2, Mode::Scale)] {
        let mut scene = auto(Scene::crowded(Mode::Detach, replicas));
        scene.preflight = Some(Preflight {
            is_first_write_rejected: true,
            ..Preflight::default()
        });
        scene.apply(scene.plan());
        assert_eq!(method(&scene), (Some(second), "WriteRejected"));

        scene.preflight = None;
        for now in [after(1), after(26)] {
            scene.now = now;
            scene.apply(scene.plan_with(Some("denied"), Some(<_>::default())));
        }
        assert_eq!(method(&scene), (Some(second), "WriteRejected"));
        assert_eq!(scene.holds[0].status.reason, "Failed");
        assert!(!scene.victim().is_detached());
    }
}

#[test]
fn auto_continues_its_own_restart_if_that_rollout_stalls() {
    for static_choice in [Mode::Restart, Mode::Detach] {
        let mut scene = auto(Scene::starting()).with(|scene| scene.settings().mode = static_choice);
        scene.holds[0].status.method = Some(Mode::Restart);
        scene.deployment.has_failed_rollout = true;
        scene.settle();
        assert_eq!(
            (method(&scene).0, scene.holds[0].status.outcome),
            (Some(Mode::Restart), None)
        );
    }
}
