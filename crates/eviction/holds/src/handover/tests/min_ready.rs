//! The temporary `minReadySeconds` of a restart.

use crate::action::Action;
use crate::handover::min_ready::MIN_READY_LABEL;
use crate::testing::{Scene, describe_plan};
use belay_testing::after;

#[test]
fn restart_raises_min_ready_only_for_pods_without_a_pre_stop_hook() {
    let no_hook =
        Scene::requested().with(|scene| scene.deployment.template.lacks_pre_stop_hook = true);
    let table = [
        ("a hook", Scene::requested(), None),
        ("no hook", no_hook.clone(), Some(0)),
        (
            "a shorter value",
            no_hook
                .clone()
                .with(|scene| scene.deployment.min_ready_seconds = 1),
            Some(1),
        ),
        (
            "a sufficient value",
            no_hook
                .clone()
                .with(|scene| scene.deployment.min_ready_seconds = 3),
            None,
        ),
        (
            "a short progress deadline",
            no_hook
                .clone()
                .with(|scene| scene.deployment.progress_deadline_seconds = Some(3)),
            None,
        ),
        ("Recreate", no_hook.recreated(), None),
    ];
    for (name, scene, expected) in table {
        let raised = scene
            .plan()
            .sequences
            .concat()
            .into_iter()
            .find_map(|action| match action {
                Action::PatchTemplate {
                    raise_min_ready_from,
                    ..
                } => Some(raise_min_ready_from),
                _ => None,
            });
        assert_eq!(raised, Some(expected), "{name}");
    }
}

#[test]
fn min_ready_is_restored_when_no_hold_is_open() {
    let table = [
        ("the hold is open", Scene::starting(), "0", 3, None),
        (
            "the hold is about to expire",
            Scene::starting().with(|scene| scene.now = after(598)),
            "0",
            3,
            Some("minReadySeconds: 0"),
        ),
        (
            "no hold is left",
            Scene::quiet(),
            "1",
            3,
            Some("minReadySeconds: 1"),
        ),
        (
            "protection is off",
            Scene::quiet().with(|scene| scene.protection = None),
            "0",
            3,
            Some("minReadySeconds: 0"),
        ),
        (
            "a user changed the field",
            Scene::quiet(),
            "0",
            30,
            Some("minReadySeconds: 30"),
        ),
        (
            "a user changed the label",
            Scene::quiet(),
            "900",
            3,
            Some("minReadySeconds: 3"),
        ),
    ];
    for (name, mut scene, label, current, expected) in table {
        scene
            .deployment
            .labels
            .insert(MIN_READY_LABEL.into(), label.into());
        scene.deployment.min_ready_seconds = current;
        let actions = describe_plan(&scene.plan()).concat();
        let restore = actions
            .iter()
            .find(|action| action.starts_with("minReadySeconds"));
        assert_eq!(restore.map(String::as_str), expected, "{name}");
    }
}
