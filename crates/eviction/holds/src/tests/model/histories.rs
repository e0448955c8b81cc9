//! Property tests over random histories in which anything can fail.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;

use super::belay::{EvictionAttempt, Fault, HISTORY};
use super::cluster::{Lag, NODES};
use super::users::UserAction;
use super::{Config, World};
use crate::policy::OnFailure;
use crate::view::handover::MAX_RECORDS;
use crate::view::hold::Outcome;
use belay_testing::runner;

/// One step of a history.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Round,
    RollOut,
    Replicate,
    RunPods,
    Advance(u8),
    /// Advances time past the history TTL.
    ExpireHistory,
    /// Starts a handover: a client requests eviction of the oldest pod, the hold is recorded, and a leader reconciles it.
    Begin,
    Evict(EvictionAttempt),
    Flush {
        replica: usize,
        lost: bool,
    },
    Restart(usize),
    /// Sets an actor's wall clock. Indexes 0 and 1 are the replicas, 2 and 3 the leaders.
    Clock {
        whose: usize,
        ahead: i16,
    },
    Reconcile {
        who: usize,
        lag: Lag,
        fault: Option<Fault>,
    },
    User(UserAction),
}

impl World {
    pub(super) fn step(&mut self, step: Step) {
        match step {
            Step::Round => self.round(),
            Step::RollOut => self.roll_out(),
            Step::Replicate => self.replicate(),
            Step::RunPods => self.run_pods(),
            Step::Advance(seconds) => self.advance(i64::from(seconds)),
            Step::ExpireHistory => {
                self.advance(HISTORY.as_secs() + 1);
                self.invariants.end_drains();
            }
            Step::Begin => {
                self.request_eviction(EvictionAttempt {
                    replica: 0,
                    pod: 0,
                    lag: [0; 5],
                    dry_run: false,
                    refused_later: true,
                });
                self.flush(0, false);
                self.run_controller(0, [0; 5], None);
            }
            Step::Evict(attempt) => drop(self.request_eviction(attempt)),
            Step::Flush { replica, lost } => self.flush(replica, lost),
            Step::Restart(replica) => self.restart(replica),
            Step::Clock { whose, ahead } => {
                self.invariants.clocks_correct &= ahead == 0;
                match whose {
                    0 | 1 => self.replicas[whose].offset = i64::from(ahead),
                    _ => self.leaders[whose - 2].offset = i64::from(ahead),
                }
            }
            Step::Reconcile { who, lag, fault } => drop(self.run_controller(who, lag, fault)),
            Step::User(action) => self.apply_user_action(action),
        }
    }

    /// Requests eviction of every held pod once per second, with no further failures, and checks that all are released
    /// within the limit.
    fn drain_to_the_end(&mut self, has_leader: bool) {
        let until = self.time + i64::from(self.config.deadline_seconds) + 1;
        loop {
            let victims: Vec<usize> = (0..self.api.pods.len())
                .filter(|pod| {
                    let view = &self.api.pods[*pod].view;
                    !view.terminating && self.invariants.held.contains_key(&*view.uid)
                })
                .collect();
            if victims.is_empty() {
                return;
            }
            assert!(
                self.time <= until,
                "still held after {} s of eviction requests",
                self.config.deadline_seconds
            );
            for pod in victims {
                let replica = usize::from(self.time % 2 == 0);
                self.request_eviction(EvictionAttempt {
                    replica,
                    pod,
                    lag: [0; 5],
                    dry_run: false,
                    refused_later: false,
                });
                self.flush(replica, false);
            }
            if has_leader {
                self.run_controller(0, [0; 5], None);
            }
            self.round();
        }
    }

    /// Corrects the leaders' clocks, and runs until neither Kubernetes nor Belay has work left.
    fn settle(&mut self) {
        for leader in &mut self.leaders {
            leader.offset = 0;
        }
        // Long enough for a release stamped by a clock that was an hour ahead to time out, and for history to expire.
        for pause in [0, 3_600, 3_600, HISTORY.as_secs(), 3_600] {
            self.advance(pause);
            for _ in 0..12 {
                self.run_controller(0, [0; 5], None);
                self.round();
            }
        }
    }
}

pub(super) fn configs() -> impl Strategy<Value = Config> {
    let limits = prop_oneof![Just(20), Just(45), Just(90)];
    let failures = prop_oneof![Just(OnFailure::Release), Just(OnFailure::RollBack)];
    let settings = (
        any::<bool>(),
        prop_oneof![Just(0), Just(5)],
        limits,
        failures,
    );
    (settings, 0..12_i64, any::<bool>()).prop_map(
        |((recreate, min_ready, limit, on_failure), grace, prompt_records)| Config {
            recreate,
            min_ready,
            deadline_seconds: limit,
            on_failure,
            termination_seconds: grace,
            records_immediately: prompt_records,
        },
    )
}

pub(super) fn lags() -> impl Strategy<Value = Lag> {
    let lag = || prop_oneof![3 => Just(0_u8), 1 => 0..20_u8];
    prop_oneof![2 => Just([0; 5]), 1 => [lag(), lag(), lag(), lag(), lag()]]
}

fn eviction_attempts() -> impl Strategy<Value = EvictionAttempt> {
    (
        0..2_usize,
        0..3_usize,
        lags(),
        prop::bool::weighted(0.1),
        prop::bool::weighted(0.3),
    )
        .prop_map(
            |(replica, pod, lag, dry_run, refused_later)| EvictionAttempt {
                replica,
                pod,
                lag,
                dry_run,
                refused_later,
            },
        )
}

fn faults() -> impl Strategy<Value = Option<Fault>> {
    let fault =
        (0..3_usize, any::<bool>()).prop_map(|(write, performed)| Some(Fault { write, performed }));
    prop_oneof![3 => Just(None), 1 => fault]
}

fn startups() -> impl Strategy<Value = Option<u8>> {
    prop_oneof![1 => Just(None), 3 => (0..15_u8).prop_map(Some)]
}

fn user_actions() -> impl Strategy<Value = UserAction> {
    prop_oneof![
        2 => any::<bool>().prop_map(|strips| UserAction::Deploy { strips }),
        2 => Just(UserAction::Undo),
        2 => Just(UserAction::StripSlot),
        1 => Just(UserAction::StripRecord),
        2 => Just(UserAction::StripBoth),
        1 => any::<bool>().prop_map(UserAction::Pause),
        1 => (0..3_i32).prop_map(UserAction::Scale),
        1 => Just(UserAction::Scale(1)),
        1 => Just(UserAction::Pause(false)),
        1 => (0..2_usize).prop_map(UserAction::DeleteHold),
        4 => (0..NODES.len()).prop_map(UserAction::Cordon),
        2 => (0..NODES.len()).prop_map(UserAction::Uncordon),
        1 => (0..3_usize).prop_map(UserAction::DeletePod),
        1 => startups().prop_map(UserAction::Startup),
    ]
}

/// Generates any step, weighted so that handovers make progress.
fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => Just(Step::Round),
        2 => Just(Step::RollOut),
        2 => Just(Step::Replicate),
        2 => Just(Step::RunPods),
        2 => (1..30_u8).prop_map(Step::Advance),
        1 => Just(Step::ExpireHistory),
        3 => Just(Step::Begin),
        9 => eviction_attempts().prop_map(Step::Evict),
        3 => (0..2_usize, prop::bool::weighted(0.2)).prop_map(|(replica, lost)| Step::Flush { replica, lost }),
        1 => (0..2_usize).prop_map(Step::Restart),
        1 => (0..4_usize, -3600..=3600_i16).prop_map(|(whose, ahead)| Step::Clock { whose, ahead }),
        9 => (0..2_usize, lags(), faults()).prop_map(|(who, lag, fault)| Step::Reconcile { who, lag, fault }),
        4 => user_actions().prop_map(Step::User),
    ]
}

proptest! {
    #![proptest_config(runner(1000))]

    /// Covers both strategies, stale caches, two concurrent leaders, lost writes and responses, clocks that are off by
    /// an hour, restarts, and arbitrary user changes. Checks after each step (see [`super::invariants`]):
    /// - A drain causes one restart per held pod, plus one if a user reverts it. A restart is rolled back at most once.
    ///   This does not apply if a clock is so wrong that the drain appears to have ended, or if users removed every trace
    ///   of the restart: both the hold and the record, or the record and the template change before the Deployment
    ///   controller observed it.
    /// - The pod template only changes while the hold is open.
    /// - One replica process never holds a pod for longer than the limit, regardless of clocks. It never holds a pod
    ///   past a recorded deadline by its own clock, beyond the grace period without a record, after releasing it, or
    ///   while it sees the hold released. With correct clocks, no lost records and up-to-date caches, the first hold
    ///   sets the deadline for all processes. A clock that is behind by D adds at most D to a recorded deadline.
    /// - A ReplicaSet is not deleted if it has replicas or is the last one of its application version.
    /// - A dry run stores no state.
    /// - The order of objects in caches does not affect any response or plan.
    ///
    /// Afterward, with clients that keep retrying, every pod is released within the limit, with or without a leader.
    /// Once the cluster has settled, nothing is written and no holds remain for deleted pods.
    #[test]
    fn whatever_happens_every_hold_ends_and_a_drain_costs_one_restart(
        config in configs(),
        startup in startups(),
        history in vec(steps(), 10..90),
        has_leader in any::<bool>(),
    ) {
        let mut world = World::new(config, startup.map(i64::from));
        for step in history {
            world.step(step);
        }
        world.drain_to_the_end(has_leader);
        world.settle();
        for who in 0..2 {
            prop_assert_eq!(world.run_controller(who, [0; 5], None), 0, "a settled cluster needs no writes");
        }
        for hold in &world.api.holds {
            prop_assert!(world.api.pod(&hold.spec.victim_uid).is_some(), "hold was never deleted: {hold:?}");
        }
        prop_assert!(world.api.deployment.records.len() <= MAX_RECORDS);
    }
}

/// An invariant is only tested if the random histories reach the states that it applies to.
#[test]
fn histories_reach_every_outcome_and_response() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let strategy = (configs(), startups(), vec(steps(), 60..150));
    let (mut outcomes, mut answers, mut restarts) = (BTreeSet::new(), BTreeSet::new(), 0);
    for _ in 0..600 {
        let (config, startup, history) =
            strategy.new_tree(&mut runner).expect("a history").current();
        let mut world = World::new(config, startup.map(i64::from));
        for step in history {
            world.step(step);
            outcomes.extend(
                world
                    .api
                    .holds
                    .iter()
                    .filter_map(|hold| hold.status.outcome)
                    .map(Outcome::as_str),
            );
        }
        answers.extend(world.invariants.answers.iter().copied());
        restarts += world.invariants.restarts.values().sum::<u32>();
    }
    let assert_reached = |expected: &[&'static str], reached: &BTreeSet<&'static str>| {
        let missing: Vec<_> = expected
            .iter()
            .copied()
            .filter(|name| !reached.contains(name))
            .collect();
        assert_eq!(missing, [""; 0], "reached: {reached:?}");
    };
    assert_reached(
        &[
            "HandedOver",
            "NotNeeded",
            "VictimGone",
            "Expired",
            "Reverted",
        ],
        &outcomes,
    );
    assert_reached(
        &[
            "DryRun",
            "UnknownPod",
            "Terminating",
            "Pending",
            "NotReady",
            "Paused",
            "ZeroReplicas",
            "MoreThanOneReplica",
            "Released",
            "DeadlinePassed",
            "NotRecorded",
            "ReplacementAvailable",
            "HandoverBlocked",
            "AwaitingRestart",
            "RolloutNotObserved",
            "ReleaseUnderWay",
            "ReplacementNotCreated",
            "VictimTerminatesFirst",
            "ReplacementUnschedulable",
            "ReplacementStarting",
            "ReplacementNotReady",
            "ReplacementNotAvailable",
            "ReplacementOnDoomedNode",
        ],
        &answers,
    );
    assert!(restarts > 100, "{restarts} restarts");
}
