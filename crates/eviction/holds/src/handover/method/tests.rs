use super::*;
use crate::testing::Scene;
use crate::view::surge::SurgeRecord;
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
fn auto_falls_back_once_if_its_write_is_rejected() {
    let table = [
        (Mode::Restart, 1, Mode::Detach),
        (Mode::Scale, 2, Mode::Detach),
        (Mode::Detach, 1, Mode::Restart),
    ];
    for (first, replicas, second) in table {
        let mut scene = auto(Scene::crowded(first, replicas));
        assert_eq!(scene.apply(scene.plan_with(Some("denied"), None)), []);
        assert_eq!(method(&scene), (Some(second), "WriteRejected"));
        for now in [after(1), after(26)] {
            scene.now = now;
            scene.apply(scene.plan_with(Some("denied"), None));
            scene.pods.iter_mut().for_each(|pod| pod.hold_mark = None);
        }
        assert_eq!(
            (method(&scene), &*scene.holds[0].status.reason),
            ((Some(second), "WriteRejected"), "Failed")
        );
    }
}

#[test]
fn auto_detaches_instead_of_repeating_a_reverted_restart() {
    let mut scene = auto(Scene::reverted());
    assert_eq!(scene.settle(), []);
    assert_eq!(method(&scene), (Some(Mode::Detach), "Reverted"));
    assert!(scene.victim().is_detached());

    let mut disabled =
        auto(Scene::reverted()).with(|scene| scene.settings().disabled = vec![Mode::Detach]);
    assert!(
        disabled
            .settle()
            .iter()
            .any(|action| matches!(action, Action::PatchTemplate { .. }))
    );
}

#[test]
fn auto_detaches_instead_of_repeating_a_reverted_surge() {
    let mut scene = auto(Scene::crowded(Mode::Scale, 2));
    let surge = |actions: Vec<Action>| -> Vec<Option<SurgeRecord>> {
        actions
            .into_iter()
            .filter_map(|it| {
                if let Action::Surge { record, .. } = it {
                    Some(record)
                } else {
                    None
                }
            })
            .collect()
    };
    // The record remains, but the replica count is the original one.
    scene.deployment.surge = surge(scene.apply(scene.plan())).remove(0);
    let actions = scene.settle();
    assert_eq!(method(&scene), (Some(Mode::Detach), "Reverted"));
    assert!(scene.named("a").is_detached());
    assert!(surge(actions).iter().all(Option::is_none));
}

#[test]
fn auto_reports_if_the_eviction_shortens_the_grace_period() {
    let table = [
        (None, Mode::Detach, "Preferred"),
        (Some(30), Mode::Detach, "Preferred"),
        (Some(10), Mode::Detach, "GracePeriod"),
    ];
    for (requested, mode, reason) in table {
        let mut scene = auto(Scene::crowded(Mode::Detach, 1));
        scene.settings().auto_reason = Some(AutoReason::Preferred);
        (
            scene.deployment.template.grace_period_seconds,
            scene.holds[0].spec.grace_period_seconds,
        ) = (Some(30), requested);
        scene.settle();
        assert_eq!(method(&scene), (Some(mode), reason), "{requested:?}");
    }
}

#[test]
fn auto_continues_its_own_restart_if_that_rollout_stalls() {
    for static_choice in [Mode::Restart, Mode::Detach] {
        let mut scene = auto(Scene::starting()).with(|scene| scene.settings().mode = static_choice);
        scene.deployment.has_failed_rollout = true;
        scene.settle();
        assert_eq!(
            (method(&scene).0, scene.holds[0].status.outcome),
            (Some(Mode::Restart), None)
        );
    }
}
