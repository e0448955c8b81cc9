//! Random histories and the properties that hold for all of them.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use serde_json::json;

use super::controller::WriteOutcome;
use super::people::UserAction;
use super::{Config, Lag, World};
use crate::hints;
use belay_testing::runner;

/// One step of a history.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// The owner's phase changes, or the owner is deleted (`None`).
    Owner(Option<&'static str>),
    Linked(bool),
    Kubelet,
    /// The pod is recreated with this key and value in its create request.
    Recreate(Option<(usize, &'static str)>, Lag),
    /// The operator switches to the other version of the rule.
    Switch,
    /// The controller reconciles once.
    Look(Lag, WriteOutcome),
    /// The controller reconciles with up-to-date caches until it has nothing to write.
    Settle,
    Restart,
    Person(UserAction),
    /// A user removes a key, and the controller reconciles.
    Feud(usize),
    Advance(i64),
    /// A client requests the eviction from a replica. The write of the hold may be lost.
    Ask(usize, Lag, bool),
    RestartReplica(usize),
    Clock(usize, i64),
    LoseHolds,
}

impl World {
    fn step(&mut self, step: Step) {
        match step {
            Step::Owner(phase) => self.set_owner_phase(phase),
            Step::Linked(linked) => self.linked = if linked { vec![json!({})] } else { Vec::new() },
            Step::Kubelet => self.kubelet_update(),
            Step::Recreate(user_hint, lag) => {
                self.recreate(
                    user_hint.map(|(key, value)| (hints::keys()[key].clone(), value)),
                    lag,
                );
            }
            Step::Switch => self.rule = 1 - self.rule,
            Step::Look(lag, write_outcome) => drop(self.reconcile_once(lag, write_outcome)),
            Step::Settle => {
                for _ in 0..4 {
                    self.reconcile_once([0; 3], WriteOutcome::Done);
                }
            }
            Step::Restart => self.restart(),
            Step::Person(action) => self.apply_user_action(action),
            Step::Feud(key) => {
                self.apply_user_action(UserAction::Remove(key));
                self.record_snapshot();
                self.reconcile_once([0; 3], WriteOutcome::Done);
            }
            Step::Advance(seconds) => self.time += seconds,
            Step::Ask(replica, lag, lost) => drop(self.request_eviction(replica, lag, lost)),
            Step::RestartReplica(replica) => self.restart_replica(replica),
            Step::Clock(replica, ahead) => self.clock(replica, ahead),
            Step::LoseHolds => self.lose_holds(),
        }
        self.record_snapshot();
    }
}

fn configs() -> impl Strategy<Value = Config> {
    (
        prop_oneof![Just(300), Just(1000), Just(20_000)],
        any::<bool>(),
    )
        .prop_map(|(max_busy, on_completion)| Config {
            max_busy,
            on_completion,
        })
}

fn lags() -> impl Strategy<Value = Lag> {
    let watch_lag = || prop_oneof![3 => Just(0_u8), 1 => 0..6_u8];
    prop_oneof![2 => Just([0; 3]), 1 => [watch_lag(), watch_lag(), watch_lag()]]
}

fn write_outcomes() -> impl Strategy<Value = WriteOutcome> {
    prop_oneof![6 => Just(WriteOutcome::Done), 1 => Just(WriteOutcome::Lost), 2 => Just(WriteOutcome::Raced)]
}

/// Generates key indexes, mostly that of `safe-to-evict`, which is always set.
fn keys() -> impl Strategy<Value = usize> {
    let safe_to_evict = hints::keys()
        .iter()
        .position(|key| key.name() == hints::SAFE_TO_EVICT);
    prop_oneof![1 => Just(safe_to_evict.expect("safe-to-evict is a hint key")), 1 => 0..hints::keys().len()]
}

fn owner_steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => prop::sample::select(vec!["Idle", "Busy", "Starting", "Done"]).prop_map(|phase| Step::Owner(Some(phase))),
        1 => Just(Step::Owner(None)),
        1 => any::<bool>().prop_map(Step::Linked),
        1 => Just(Step::Kubelet),
    ]
}

fn user_steps() -> impl Strategy<Value = Step> {
    let values = prop::sample::select(vec!["true", "false", "theirs", "1048576"]);
    let action = prop_oneof![
        3 => (keys(), values).prop_map(|(key, value)| UserAction::Set(key, value)),
        5 => keys().prop_map(UserAction::Remove),
        1 => Just(UserAction::Strip),
        1 => Just(UserAction::StripRecord),
        1 => Just(UserAction::Prune),
        1 => prop::sample::select(vec!["junk", "{}", "[1]"]).prop_map(UserAction::Junk),
        1 => (1..12_u8).prop_map(UserAction::Restore),
    ];
    action.prop_map(Step::Person)
}

fn time_steps() -> impl Strategy<Value = Step> {
    prop_oneof![4 => 1..20_i64, 2 => Just(60), 1 => Just(900), 1 => Just(1801), 1 => Just(3600)]
        .prop_map(Step::Advance)
}

/// Generates steps that affect hints.
fn steps() -> impl Strategy<Value = Step> {
    let user_hint = prop::option::of((keys(), prop::sample::select(vec!["true", "theirs"])));
    prop_oneof![
        4 => owner_steps(),
        4 => user_steps(),
        2 => keys().prop_map(Step::Feud),
        3 => time_steps(),
        4 => (lags(), write_outcomes()).prop_map(|(lag, fate)| Step::Look(lag, fate)),
        3 => Just(Step::Settle),
        1 => Just(Step::Restart),
        1 => prop_oneof![3 => (user_hint, lags()).prop_map(|(own, lag)| Step::Recreate(own, lag)), 1 => Just(Step::Switch)],
    ]
}

/// Generates steps that affect holds.
fn drains() -> impl Strategy<Value = Step> {
    let requests = (0..2_usize, lags(), prop::bool::weighted(0.2));
    prop_oneof![
        3 => owner_steps(),
        1 => user_steps(),
        4 => prop_oneof![3 => 1..40_i64, 1 => Just(100), 1 => Just(290)].prop_map(Step::Advance),
        2 => (lags(), write_outcomes()).prop_map(|(lag, fate)| Step::Look(lag, fate)),
        3 => Just(Step::Settle),
        8 => requests.prop_map(|(who, lag, lost)| Step::Ask(who, lag, lost)),
        1 => prop_oneof![
            2 => (0..2_usize).prop_map(Step::RestartReplica),
            2 => (0..2_usize, prop_oneof![Just(0_i64), -400..400_i64]).prop_map(|(who, ahead)| Step::Clock(who, ahead)),
            1 => Just(Step::LoseHolds),
            1 => Just(Step::Restart),
        ],
    ]
}

fn hints_history() -> impl Strategy<Value = (Config, Vec<Step>)> {
    (configs(), vec(steps(), 1..60))
}

fn holds_history() -> impl Strategy<Value = (Config, Vec<Step>, bool)> {
    let config = any::<bool>().prop_map(|on_completion| Config {
        max_busy: 300,
        on_completion,
    });
    // Start with a busy pod.
    (config, vec(drains(), 1..60), any::<bool>()).prop_map(|(config, steps, with_controller)| {
        let setup = [Step::Owner(Some("Busy")), Step::Settle];
        (
            config,
            setup.into_iter().chain(steps).collect(),
            with_controller,
        )
    })
}

proptest! {
    #![proptest_config(runner(500))]

    /// Belay never overwrites or removes another client's value. One process restores a key at most twice per hour, and
    /// gives it up only after three removals. Once external changes stop, every hint that no other client owns is
    /// correct and there are no more writes, even after a restart.
    #[test]
    fn hints_converge_and_foreign_values_are_untouched((config, steps) in hints_history()) {
        let mut world = World::new(config);
        for step in steps {
            world.step(step);
        }
        world.converge();
        world.check_converged();
    }

    /// A hold on a pod that stays busy always ends. The EvictionHold, the busy-since annotation and each replica's
    /// uptime all bound it, so it is extended only if all three are lost.
    #[test]
    fn every_hold_on_a_busy_pod_ends((config, steps, led) in holds_history()) {
        let mut world = World::new(config);
        for step in steps {
            world.step(step);
        }
        world.drain_to_the_end(led);
    }
}

/// Checks that the generated histories reach every situation that the invariants cover.
#[test]
fn histories_cover_all_invariants() {
    let mut runner = proptest::test_runner::TestRunner::new(runner(1));
    let mut covered = BTreeSet::new();
    for _ in 0..200 {
        let (config, steps) = hints_history().new_tree(&mut runner).unwrap().current();
        let mut world = World::new(config);
        for step in steps {
            world.step(step);
        }
        covered.extend(world.invariants.covered);
        let (config, steps, _) = holds_history().new_tree(&mut runner).unwrap().current();
        let mut world = World::new(config);
        for step in steps {
            world.step(step);
        }
        covered.extend(world.invariants.covered);
    }
    let expected = BTreeSet::from([
        "DeadlinePassed",
        "NotRecorded",
        "Released",
        "a key given up",
        "a key put back",
        "a key yielded",
        "a pod recreated",
        "false",
        "held",
        "on-completion",
    ]);
    assert_eq!(covered, expected);
}
