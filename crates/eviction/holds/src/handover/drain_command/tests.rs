use super::*;
use crate::testing::{Scene, describe_plan};
use crate::view::{HoldMark, Spread, Strategy};
use belay_testing::after;

fn drained() -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, 1);
    scene.holds = vec![hold(&scene.deployment, &scene.pods[0], scene.now)];
    scene
}

fn step(scene: &mut Scene, second: i64) {
    scene.now = after(second);
    for _ in 0..3 {
        let plan = reconcile(&scene.workload(), &mut scene.holds.clone(), &[], scene.now);
        scene.apply(plan);
    }
}

#[test]
fn workload_is_skipped_if_an_additional_pod_is_unwanted_or_skews_its_spread() {
    let spread = |replicas| {
        Scene::crowded(Mode::Detach, replicas)
            .with(|scene| scene.deployment.template.spread = Some(Spread::Required))
    };
    let table = [
        (drained(), Ok(())),
        (
            drained().with(|scene| scene.deployment.handover = Some("Off".into())),
            Err(Skip::OptedOut),
        ),
        (
            drained().with(|scene| scene.deployment.handover = Some("false".into())),
            Err(Skip::OptedOut),
        ),
        (
            drained().with(|scene| scene.deployment.strategy = Strategy::Recreate),
            Err(Skip::Unsupported(Unsupported::NoSurge)),
        ),
        (
            drained().with(|scene| scene.deployment.template.is_data_store = true),
            Err(Skip::Unsupported(policy::Unsupported::DataStore)),
        ),
        (
            drained().with(|scene| {
                scene.deployment.template.is_data_store = true;
                scene.deployment.handover = Some("Auto".into());
            }),
            Ok(()),
        ),
        (spread(1), Ok(())),
        (
            spread(2),
            Err(Skip::Unsupported(Unsupported::RequiredSpread)),
        ),
    ];
    for (scene, expected) in table {
        assert_eq!(check(&scene.workload()), expected);
    }
}

#[test]
fn pod_is_evicted_only_if_its_replacement_becomes_available() {
    for is_ready in [true, false] {
        let mut scene = drained();
        step(&mut scene, 0);
        scene.add_pod("new");
        step(&mut scene, 1);
        assert!(scene.pods[0].is_detached() && !scene.pods[0].terminating);
        scene.named("new").ready_since = is_ready.then(|| after(2));
        scene.named("new").problem = (!is_ready).then(|| "CrashLoopBackOff".into());
        step(&mut scene, 30);
        step(&mut scene, 90);
        assert_eq!(
            (
                scene.holds[0].status.phase.is_released(),
                scene.pods[0].terminating
            ),
            (is_ready, is_ready)
        );
    }
}

#[test]
fn handover_finishes_if_a_scale_down_leaves_one_writer() {
    let mut scene = drained();
    let is_paused = |scene: &Scene| {
        let writer = scene
            .clone()
            .with(|scene| scene.deployment.template.has_writable_volume = true);
        check_ongoing(&writer.workload()).is_err()
    };
    assert!(is_paused(&scene));

    step(&mut scene, 0);
    assert!(!is_paused(&scene));

    scene.deployment.template.has_writable_volume = true;
    scene.add_pod("new").ready_since = Some(after(2));
    step(&mut scene, 30);
    step(&mut scene, 90);
    assert!(scene.pods[0].terminating);
}

#[test]
fn controller_does_not_return_a_pod_of_belay_drain_for_an_old_hold() {
    for (mark, is_returned) in [
        (HoldMark::Detached { since: 0 }, true),
        (HoldMark::Drained { since: 0 }, false),
    ] {
        let mut scene = Scene::crowded(Mode::Detach, 1);
        scene.now = after(900);
        scene.settle();
        scene.now = after(1000);
        scene.victim().hold_mark = Some(mark);
        assert_eq!(
            describe_plan(&scene.plan())
                .concat()
                .contains(&"a: unmark".to_owned()),
            is_returned
        );
    }
}
