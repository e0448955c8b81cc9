//! Regression tests: shrunk versions of random histories that expose invariant violations.

use super::belay::EvictionAttempt;
use super::cluster::Lag;
use super::users::UserAction;
use super::{Config, World};
use crate::policy::OnFailure;
use crate::view::hold::{Outcome, Phase};

const FRESH: Lag = [0; 5];

/// Returns a cluster with a recorded hold, and the held pod's UID. The replacement takes `startup` seconds to start.
fn world_with_hold(on_failure: OnFailure, startup: Option<i64>) -> (World, String) {
    world_with_hold_and_strategy(false, on_failure, startup)
}

fn world_with_hold_and_strategy(
    recreate: bool,
    on_failure: OnFailure,
    startup: Option<i64>,
) -> (World, String) {
    let config = Config {
        recreate,
        min_ready: 0,
        deadline_seconds: 20,
        on_failure,
        termination_seconds: 5,
        records_immediately: true,
    };
    let mut world = World::new(config, startup);
    let victim = world.api.pods[0].view.uid.to_string();
    world.request_eviction(EvictionAttempt {
        replica: 0,
        pod: 0,
        lag: FRESH,
        dry_run: false,
        refused_later: true,
    });
    (world, victim)
}

/// Returns a lag of `steps` for holds only.
fn holds_behind(steps: usize) -> Lag {
    [
        0,
        0,
        0,
        0,
        u8::try_from(steps).expect("the lag fits in a u8"),
    ]
}

#[test]
fn stale_hold_and_reverted_template_cause_no_second_restart() {
    let (mut world, victim) = world_with_hold(OnFailure::Release, None);
    world.run_controller(0, FRESH, None);
    let restarted = world.history.len();
    // The hold records the restart. A user then replaces the Deployment before its controller observes the restart.
    world.run_controller(0, FRESH, None);
    world.apply_user_action(UserAction::StripBoth);
    world.round();
    // The other leader sees all of this, except that its copy of the hold does not record the restart.
    let behind = holds_behind(world.history.len() - restarted);
    world.run_controller(1, behind, None);
    assert_eq!(world.invariants.restarts.get(&victim), Some(&1));
}

#[test]
fn stale_hold_does_not_roll_back_a_finished_handover() {
    let (mut world, victim) = world_with_hold(OnFailure::RollBack, Some(2));
    world.run_controller(0, FRESH, None);
    let before = world.history.len();
    for _ in 0..4 {
        world.run_controller(0, FRESH, None);
        world.round();
    }
    let outcome = world
        .api
        .hold_of(&victim)
        .and_then(|hold| hold.status.outcome);
    assert_eq!(outcome, Some(Outcome::HandedOver));
    let slot = world.api.deployment.slot.clone();
    // The deadline passes while the other leader has stale pods, nodes and holds.
    world.advance(20);
    let behind = u8::try_from(world.history.len() - before).expect("the lag fits in a u8");
    world.run_controller(1, [0, 0, behind, behind, behind], None);
    assert_eq!(
        world.api.deployment.slot, slot,
        "the pod template must not be reverted"
    );
}

#[test]
fn stale_deployment_is_not_reported_as_reverted() {
    let (mut world, victim) = world_with_hold(OnFailure::Release, Some(5));
    let before = world.history.len() - 1;
    world.run_controller(0, FRESH, None);
    world.round();
    world.run_controller(0, FRESH, None);
    let behind = u8::try_from(world.history.len() - 1 - before).expect("the lag fits in a u8");
    world.run_controller(1, [behind, 0, 0, 0, 0], None);
    assert_eq!(
        world.api.hold_of(&victim).map(|hold| hold.status.phase),
        Some(Phase::Active)
    );
}

#[test]
fn an_undo_to_the_failed_revision_is_not_rolled_back_again() {
    let (mut world, victim) = world_with_hold(OnFailure::RollBack, None);
    world.run_controller(0, FRESH, None);
    world.round();
    world.advance(20);
    // The first reconcile releases the hold.
    world.run_controller(0, FRESH, None);
    world.run_controller(0, FRESH, None);
    world.round();
    assert_eq!(
        world.api.deployment.slot, None,
        "the restart should have been rolled back"
    );
    // `undo` restores the failed revision's records with its template, and those do not include the rollback.
    world.apply_user_action(UserAction::StripBoth);
    world.apply_user_action(UserAction::Undo);
    let before = (
        world.api.deployment.slot.clone(),
        world.api.deployment.record_of(&victim).cloned(),
    );
    assert!(
        matches!(&before, (Some(_), Some(record)) if !record.rolled_back),
        "{before:?}"
    );
    world.run_controller(0, FRESH, None);
    assert_eq!(world.api.deployment.slot, before.0);
}

#[test]
fn an_undo_while_the_rollback_is_under_way_is_not_rolled_back_again() {
    let (mut world, victim) = world_with_hold(OnFailure::RollBack, None);
    world.run_controller(0, FRESH, None);
    world.round();
    world.advance(20);
    world.run_controller(0, FRESH, None);
    world.run_controller(0, FRESH, None);
    world.roll_out();
    world.apply_user_action(UserAction::Undo);
    world.roll_out();
    assert!(
        world
            .api
            .deployment
            .record_of(&victim)
            .is_some_and(|record| !record.rolled_back)
    );
    let slot = world.api.deployment.slot.clone();
    assert!(slot.is_some());
    world.run_controller(0, FRESH, None);
    assert_eq!(world.api.deployment.slot, slot);
}

#[test]
fn rollout_during_recreate_restart_is_not_reported_as_reverted() {
    let (mut world, victim) = world_with_hold_and_strategy(true, OnFailure::Release, Some(2));
    let before = world.history.len() - 1;
    world.run_controller(0, FRESH, None);
    world.round();
    // The rollout removes the slot, so the template's slot matches the old ReplicaSet again. No newer one is created.
    world.apply_user_action(UserAction::Deploy { strips: true });
    world.roll_out();
    let behind = u8::try_from(world.history.len() - 1 - before).expect("the lag fits in a u8");
    world.run_controller(1, [0, 0, behind, 0, 0], None);
    assert_eq!(
        world
            .api
            .hold_of(&victim)
            .and_then(|hold| hold.status.outcome),
        None
    );
}
