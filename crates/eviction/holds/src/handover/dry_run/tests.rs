use super::*;
use crate::testing::Scene;
use crate::view::hold::Phase;
use crate::view::{AutoscalerView, HoldMark, ScalerKind, Strategy};
use belay_testing::START;

#[test]
fn only_auto_has_a_second_method_and_only_if_it_can_work() {
    let auto = |mode| Settings {
        mode,
        is_auto: true,
        ..Settings::default()
    };
    let (one, three) = (
        Scene::quiet(),
        Scene::quiet().with(|scene| scene.deployment.replicas = 3),
    );
    let recreate = Scene::quiet().with(|scene| scene.deployment.strategy = Strategy::Recreate);
    let table = [
        (&one, Settings::default(), vec![Mode::Restart]),
        (&three, Settings::default(), vec![]),
        (&one, auto(Mode::Detach), vec![Mode::Detach, Mode::Restart]),
        (&three, auto(Mode::Detach), vec![Mode::Detach, Mode::Scale]),
        (
            &one,
            Settings {
                disabled: vec![Mode::Restart],
                ..auto(Mode::Detach)
            },
            vec![Mode::Detach],
        ),
        (&recreate, auto(Mode::Restart), vec![Mode::Restart]),
    ];
    for (scene, settings, expected) in table {
        assert_eq!(
            methods(&scene.workload(), &settings),
            expected,
            "{settings:?}"
        );
    }
}

#[test]
fn restart_changes_the_same_fields_as_a_real_one() {
    let scene =
        Scene::requested().with(|scene| scene.deployment.template.lacks_pre_stop_hook = true);
    let without_records = |action| match action {
        Action::PatchTemplate {
            deployment,
            slot,
            records,
            raise_min_ready_from,
        } => Some((deployment, slot, records.len(), raise_min_ready_from)),
        _ => None,
    };
    let real = scene
        .plan()
        .sequences
        .into_iter()
        .flatten()
        .find_map(without_records)
        .unwrap();
    let tried = first_write(
        &scene.workload(),
        &Settings::default(),
        Mode::Restart,
        START,
    )
    .unwrap();
    assert_eq!(without_records(tried), Some(real));
}

#[test]
fn surge_raises_the_object_that_controls_the_replicas() {
    let scene = Scene::quiet().with(|scene| scene.deployment.replicas = 3);
    let autoscaler = AutoscalerView {
        scaler_kind: ScalerKind::HorizontalPodAutoscaler,
        object: crate::testing::pod("hpa", "", "").object(),
        target: "web".into(),
        minimum: Some(2),
        generated_minimum: None,
        maximum: 9,
        paused: false,
        surge: None,
    };
    for (autoscaler, expected) in [(None, "web"), (Some(&autoscaler), "hpa")] {
        let workload = Workload {
            autoscaler,
            ..scene.workload()
        };
        let write = first_write(&workload, &Settings::default(), Mode::Scale, START);
        let Some(Action::Surge { object, number, .. }) = write else {
            panic!("{write:?}")
        };
        assert_eq!((&*object.name, number), (expected, Some(4)));
    }
}

#[test]
fn detach_needs_a_pod_that_is_still_attached() {
    let detach =
        |scene: &Scene| first_write(&scene.workload(), &Settings::default(), Mode::Detach, START);
    assert!(matches!(
        detach(&Scene::quiet()),
        Some(Action::MarkPod {
            detach: Some(_),
            ..
        })
    ));
    let detached = Scene::quiet()
        .with(|scene| scene.victim().hold_mark = Some(HoldMark::Detached { since: 0 }));
    assert_eq!(detach(&detached), None);
}

#[test]
fn open_hold_is_a_handover_in_progress() {
    let released = Scene::requested().with(|scene| scene.holds[0].status.phase = Phase::Released);
    for (scene, expected) in [
        (Scene::quiet(), false),
        (Scene::requested(), true),
        (released, false),
    ] {
        assert_eq!(
            is_in_handover(&scene.workload(), &scene.holds.iter().collect::<Vec<_>>()),
            expected
        );
    }
}
