use crate::handover::plan::TrialResult;
use crate::policy::Mode;
use crate::testing::{Scene, describe_plan};
use belay_testing::after;

const UNREADY: &str = "AwaitingEndpointRemoval unready";
const DONE: &str = "HandedOver evicted";

/// The pods have no hook, and are detached. The first replacement, `x`, is available at second 10.
fn replaced(replicas: i32) -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, replicas);
    scene.deployment.template.lacks_pre_stop_hook = true;
    scene.trial_result = Some(TrialResult::Passed);
    scene.settle();

    scene.now = after(1);
    for name in ["x", "y"].into_iter().take(scene.holds.len()) {
        scene.add_pod(name);
    }
    scene.settle();
    scene.named("x").ready_since = Some(after(7));
    scene.now = after(10);
    scene
}

fn summary_at(scene: &mut Scene, second: i64) -> String {
    scene.now = after(second);
    scene.settle();
    scene.summary().remove(0)
}

fn restore_condition(scene: &mut Scene) {
    scene.victim().shutdown.made_unready_second = 0;
}

#[test]
fn pod_is_evicted_after_three_whole_seconds_without_readiness() {
    let mut scene = replaced(1);
    assert_eq!(
        describe_plan(&scene.plan()),
        [["a: Active AwaitingEndpointRemoval", "a: ready false"]]
    );

    assert_eq!(summary_at(&mut scene, 10), UNREADY);
    assert_eq!(scene.plan().wake_at, Some(after(14)));
    assert_eq!(summary_at(&mut scene, 13), UNREADY);
    assert_eq!(summary_at(&mut scene, 14), DONE);
}

#[test]
fn restored_condition_is_written_again_for_fifteen_seconds() {
    let mut scene = replaced(1);
    for second in 10..25 {
        restore_condition(&mut scene);
        assert_eq!(summary_at(&mut scene, second), UNREADY, "{second}");
    }
    assert_eq!(summary_at(&mut scene, 25), DONE);
}

#[test]
fn each_write_needs_a_trial() {
    let mut scene = replaced(1);
    scene.settle();
    restore_condition(&mut scene);

    scene.trial_result = None;
    let plan = scene.plan();
    assert_eq!(plan.needs_trials[0].pod, scene.pods[0].object());
    assert!(plan.sequences.is_empty(), "{plan:?}");
}

#[test]
fn pod_is_evicted_immediately_if_the_removal_cannot_help() {
    type Change = fn(&mut Scene);
    let table: [(&str, Change); 6] = [
        ("the trial skips the pod", |scene| {
            scene.trial_result = Some(TrialResult::Skipped);
        }),
        ("the template has a sleep", |scene| {
            scene.deployment.template.lacks_pre_stop_hook = false;
        }),
        ("Belay added a sleep", |scene| {
            scene.victim().shutdown.has_added_sleep = true;
        }),
        ("the pod is not ready", |scene| {
            scene.victim().ready_since = None;
        }),
        ("the pod is busy", |scene| scene.victim().is_busy = true),
        ("the deadline is near", |scene| {
            scene.holds[0].spec.deadline = after(24);
        }),
    ];
    for (name, change) in table {
        assert_eq!(
            summary_at(&mut replaced(1).with(change), 10),
            DONE,
            "{name}"
        );
    }
}

#[test]
fn only_a_pod_with_its_own_replacement_is_made_unready() {
    let mut scene = replaced(2);
    scene.settle();
    assert_eq!(scene.summary(), [UNREADY, "ReplacementNotReady detached"]);

    scene.now = after(14);
    scene.settle();
    assert_eq!(scene.summary(), [DONE, "ReplacementNotReady detached"]);
}

#[test]
fn pod_returns_to_its_services_if_its_replacement_fails() {
    let mut scene = replaced(1);
    scene.settle();

    scene.named("x").ready_since = None;
    assert_eq!(summary_at(&mut scene, 11), "ReplacementNotReady detached");

    scene.named("x").ready_since = Some(after(27));
    assert_eq!(summary_at(&mut scene, 30), UNREADY);
}

#[test]
fn pod_returns_to_its_services_if_its_eviction_is_denied() {
    let mut scene = replaced(1).with(|scene| scene.denies_evictions = true);
    scene.settle();
    assert_eq!(summary_at(&mut scene, 14), "HandedOver unready");
    assert_eq!(summary_at(&mut scene, 17), "HandedOver detached");
}

#[test]
fn denied_trial_is_repeated() {
    let mut scene = replaced(1).with(|scene| scene.trial_result = Some(TrialResult::Denied));
    assert_eq!(
        summary_at(&mut scene, 10),
        "AwaitingEndpointRemoval detached"
    );
    assert_eq!(scene.plan().wake_at, Some(after(11)));

    scene.trial_result = Some(TrialResult::Passed);
    assert_eq!(summary_at(&mut scene, 11), UNREADY);
}

#[test]
fn pods_leave_concurrently_only_if_all_replicas_remain_ready() {
    for (has_broken_replica, second) in
        [(false, UNREADY), (true, "AwaitingEndpointRemoval detached")]
    {
        let mut scene = replaced(2);
        scene.named("y").ready_since = Some(after(7));
        if has_broken_replica {
            scene.add_pod("broken");
            scene.scale_to(3);
        }

        scene.settle();
        assert_eq!(scene.summary(), [UNREADY, second]);
        for second in [14, 18] {
            scene.now = after(second);
            scene.settle();
        }
        assert_eq!(scene.summary(), [DONE, DONE]);
    }
}
