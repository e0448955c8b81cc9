use crate::handover::plan::Outlook;
use crate::policy::{Consent, Mode};
use crate::testing::{Scene, cordoned_long_ago, describe_plan};
use belay_testing::after;

use jiff::SignedDuration;

use super::*;

/// The default policy has detached the only pod, and its ReplicaSet creates none.
fn frozen() -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, 1);
    scene.settings().consent = Consent::Default;
    scene.removals.insert("node-1", cordoned_long_ago());
    scene.settle();
    scene
}

fn count_wakes(scene: &mut Scene, until_second: i64) -> usize {
    let mut wakes = 0;
    while scene.now < after(until_second) {
        scene.now += SignedDuration::from_secs(1);
        let others = scene.apply(scene.plan_with(None, Some(Outlook::default())));
        let is_wake = |action: &&Action| matches!(action, Action::WakeReplicaSet { .. });
        wakes += others.iter().filter(is_wake).count();
    }
    wakes
}

#[test]
fn last_pod_is_kept_while_its_replica_set_is_woken() {
    let mut scene = frozen();
    assert_eq!(count_wakes(&mut scene, 345), 11);
    assert_eq!(scene.summary(), ["ReplacementNotCreated detached"]);
}

#[test]
fn replica_set_is_also_woken_after_the_pod_is_gone() {
    let mut scene = frozen().with(|scene| scene.pods.clear());
    scene.deployment.status.available = 0;
    assert_eq!(count_wakes(&mut scene, 345), 11);
}

#[test]
fn replica_set_that_creates_a_pod_or_reports_a_failure_is_not_woken() {
    let mut starting = frozen();
    starting.add_pod("x");
    let rejected = frozen().with(|scene| scene.sets[0].failure = Some("exceeded quota".into()));
    for mut scene in [starting, rejected] {
        assert_eq!(count_wakes(&mut scene, 100), 0);
    }
}

#[test]
fn detached_pod_that_is_deleted_without_an_eviction_is_returned_first() {
    for (is_evicted, expected) in [(false, "a: unmark"), (true, "a: Released VictimGone")] {
        let mut scene = frozen();
        scene.victim().terminating = true;
        scene.victim().shutdown.is_evicted = is_evicted;
        assert_eq!(describe_plan(&scene.plan())[0][0], expected);
    }
}
