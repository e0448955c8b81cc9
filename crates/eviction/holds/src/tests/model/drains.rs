//! Tests the guarantees for drains in which nothing fails.

use proptest::collection::vec;
use proptest::prelude::*;

use super::belay::EvictionAttempt;
use super::cluster::NODES;
use super::histories::{Step, configs, lags};
use super::users::UserAction;
use super::{Config, World};
use crate::answer::{Allowed, Answer};
use crate::policy::OnFailure;
use crate::view::PodView;
use crate::view::handover::MAX_RECORDS;
use crate::view::hold::{Outcome, Phase};
use belay_testing::{after, runner};

/// Generates one second of activity without failures: controllers run in any order, repeatedly, with stale caches.
fn activity() -> impl Strategy<Value = Vec<Step>> {
    let reconcile = (0..2_usize, lags()).prop_map(|(who, lag)| Step::Reconcile {
        who,
        lag,
        fault: None,
    });
    let evict = (0..2_usize, lags(), prop::bool::weighted(0.3)).prop_map(
        |(replica, lag, refused_later)| {
            Step::Evict(EvictionAttempt {
                replica,
                pod: 0,
                lag,
                dry_run: false,
                refused_later,
            })
        },
    );
    let step = prop_oneof![
        1 => Just(Step::RollOut), 1 => Just(Step::Replicate), 1 => Just(Step::RunPods), 2 => reconcile, 2 => evict,
    ];
    vec(step, 0..6)
}

/// A drain of `node-1` in which nothing fails and the replacement becomes ready in time.
///
/// During a concurrent rollout, the Deployment controller can delete the replacement as surplus just after the held pod
/// is released, because it counts from ReplicaSet statuses that do not show the eviction yet. A release is final even if
/// its reason disappears. The guarantee in that case is limited to what a replica can know: an up-to-date cache showed
/// another available pod at the time of the release.
#[derive(Clone, Debug)]
struct Drain {
    config: Config,
    startup: u8,
    /// The second in which a user rolls out a new image, and whether that removes the restart annotation.
    rollout: Option<(usize, bool)>,
    /// The steps for each second. Repeats if the drain takes longer.
    seconds: Vec<Vec<Step>>,
}

fn drains() -> impl Strategy<Value = Drain> {
    let rollout = prop::option::weighted(0.4, (0..12_usize, any::<bool>()));
    (configs(), 0..15_u8, rollout, vec(activity(), 1..25)).prop_map(
        |(config, startup, release, seconds)| {
            // Allows for two slow replacements, because a rollout can supersede the restart just before it finishes.
            let config = Config {
                deadline_seconds: 90,
                records_immediately: true,
                ..config
            };
            Drain {
                config,
                startup,
                rollout: release,
                seconds,
            }
        },
    )
}

impl Drain {
    /// Runs the drain and checks availability after every step.
    fn run(self) {
        let no_rollout = self.rollout.is_none();
        let mut world = World::new(self.config, Some(i64::from(self.startup)));
        let victim = world.api.pods[0].view.uid.to_string();
        world.apply_user_action(UserAction::Cordon(0));
        let first = world.request_eviction(EvictionAttempt {
            replica: 0,
            pod: 0,
            lag: [0; 5],
            dry_run: false,
            refused_later: false,
        });
        assert!(matches!(first, Some(Answer::Hold(_))), "{first:?}");

        let mut second = 0;
        while world.api.pod(&victim).is_some() {
            assert!(
                second < usize::try_from(world.config.deadline_seconds).unwrap(),
                "the held pod outlived the deadline"
            );
            if let Some((_, strips)) = self.rollout.filter(|(at, _)| *at == second) {
                world.apply_user_action(UserAction::Deploy { strips });
            }
            for step in &self.seconds[second % self.seconds.len()] {
                match step {
                    Step::Evict(_)
                        if world
                            .api
                            .pods
                            .first()
                            .is_none_or(|pod| *pod.view.uid != *victim) => {}
                    Step::Evict(attempt) if no_rollout => {
                        world.request_eviction_checked(*attempt, true);
                    }
                    Step::Evict(attempt) => {
                        world.request_eviction_checked(
                            EvictionAttempt {
                                lag: [0; 5],
                                ..*attempt
                            },
                            false,
                        );
                    }
                    step => world.step(*step),
                }
                world.check_service(no_rollout);
            }
            world.run_controller(second % 2, [0; 5], None);
            for step in [
                Step::RollOut,
                Step::Replicate,
                Step::RunPods,
                Step::Replicate,
                Step::RollOut,
            ] {
                world.step(step);
                world.check_service(no_rollout);
            }
            world.advance(1);
            second += 1;
        }
        for _ in 0..60 {
            world.run_controller(0, [0; 5], None);
            world.round();
            world.check_service(no_rollout);
        }
        let status = &world.api.hold_of(&victim).expect("history is kept").status;
        // With Recreate, a rollout deletes the held pod before the new ReplicaSet exists, so the cause is unknown.
        let is_cause_unknown = world.config.recreate
            && self.rollout.is_some()
            && status.outcome == Some(Outcome::VictimGone);
        assert!(
            status.outcome == Some(Outcome::HandedOver) || is_cause_unknown,
            "{status:?}"
        );
        assert_eq!(status.phase, Phase::Completed, "{status:?}");
        let restarts = world.invariants.restarts.get(&victim).copied().unwrap_or(0);
        assert!(
            restarts == 1 || self.rollout.is_some(),
            "{restarts} restarts"
        );
    }
}

impl World {
    /// Requests an eviction, and checks that it is only allowed if a replacement is available. `no_rollout` means that
    /// no user rolls out the Deployment during the drain.
    fn request_eviction_checked(&mut self, attempt: EvictionAttempt, no_rollout: bool) {
        let victim = self.api.pods[attempt.pod].view.clone();
        let has_replacement = self
            .api
            .has_available_replacement(&victim, after(self.time));
        let answer = self.request_eviction(attempt);
        let allowed = matches!(answer, Some(Answer::Allow(_)));
        if allowed && !victim.terminating {
            assert!(
                !self.config.recreate,
                "with Recreate, only the Deployment may delete the pod: {answer:?}"
            );
            let is_guaranteed = no_rollout || answer != Some(Answer::Allow(Allowed::Released));
            assert!(
                has_replacement || !is_guaranteed,
                "released before the replacement was available: {answer:?}"
            );
        }
    }

    /// Checks that a pod is available (RollingUpdate, if `no_rollout`), or that at most one pod is running (Recreate).
    fn check_service(&self, no_rollout: bool) {
        let now = after(self.time);
        if self.config.recreate {
            assert!(
                self.api.running() <= 1,
                "{} pods are running concurrently with Recreate",
                self.api.running()
            );
        } else if no_rollout {
            let serves =
                |pod: &PodView| !pod.terminating && pod.is_available(self.config.min_ready, now);
            assert!(
                self.api.pods.iter().any(|pod| serves(&pod.view)),
                "no pod is available"
            );
        }
    }
}

proptest! {
    #![proptest_config(runner(400))]

    /// With RollingUpdate, the held pod is released only after another pod is available on a node that is not being
    /// removed. Without a concurrent rollout, a pod is available at every step. With Recreate, the pod is never released
    /// before its Deployment deletes it, and two pods never run concurrently. Uses two leaders and stale caches.
    #[test]
    fn a_drain_without_failures_is_a_handover(drain in drains()) {
        drain.run();
    }
}

/// Requests eviction of the only pod until it is deleted, with no failures.
fn hand_over(world: &mut World, request_count: &mut usize) {
    let victim = world.api.pods[0].view.clone();
    let node = NODES
        .iter()
        .position(|node| victim.node.as_deref() == Some(*node))
        .expect("the pod is bound");
    world.apply_user_action(UserAction::Cordon(node));
    while world.api.pod(&victim.uid).is_some() {
        *request_count += 1;
        world.request_eviction_checked(
            EvictionAttempt {
                replica: *request_count % 2,
                pod: 0,
                lag: [0; 5],
                dry_run: false,
                refused_later: false,
            },
            true,
        );
        world.run_controller(0, [0; 5], None);
        world.round();
        world.check_service(true);
    }
    for _ in 0..20 {
        world.run_controller(1, [0; 5], None);
        world.round();
    }
    world.apply_user_action(UserAction::Uncordon(node));
    let status = &world
        .api
        .hold_of(&victim.uid)
        .expect("history is kept")
        .status;
    assert_eq!(
        (status.phase, status.outcome),
        (Phase::Completed, Some(Outcome::HandedOver)),
        "{status:?}"
    );
    assert_eq!(world.invariants.restarts.get(&*victim.uid), Some(&1));
}

#[test]
fn twenty_handovers_leave_one_replica_set_per_app_version() {
    for recreate in [false, true] {
        let config = Config {
            recreate,
            min_ready: 2,
            deadline_seconds: 600,
            on_failure: OnFailure::Release,
            termination_seconds: 3,
            records_immediately: true,
        };
        let mut world = World::new(config, Some(4));
        let mut request_count = 0;
        for handover in 0..20 {
            hand_over(&mut world, &mut request_count);
            if handover == 9 {
                world.apply_user_action(UserAction::Deploy { strips: false });
                for _ in 0..20 {
                    world.round();
                }
            }
        }
        let app_versions: Vec<_> = world.api.sets.iter().map(|set| set.release).collect();
        assert_eq!(app_versions, [1, 2], "recreate {recreate}");
        assert_eq!(world.api.deployment.records.len(), MAX_RECORDS);
        assert_eq!(world.invariants.restarts.values().sum::<u32>(), 20);
    }
}
