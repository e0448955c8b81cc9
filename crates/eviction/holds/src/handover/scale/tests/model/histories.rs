//! Randomly generated histories, and the properties that must hold for all of them.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;

use super::belay::{Fault, HISTORY};
use super::{Config, NODES, REPLICAS, World};
use crate::handover::HandoverRules;
use crate::testing::cluster::Lag;
use crate::view::hold::HoldView;
use belay_testing::runner;

/// One step of a history.
#[derive(Clone, Copy, Debug)]
enum Step {
    Round,
    RollOut,
    Replicate,
    RunPods,
    Autoscale,
    Advance(u8),
    /// Advances time by `abandonAfter`, so that holds can expire or be abandoned.
    Pause,
    /// Advances time beyond the history TTL.
    Night,
    /// Requests a pod's eviction and runs a controller.
    Begin(usize),
    /// Sends one eviction request to a webhook replica.
    Ask {
        replica: usize,
        pod: usize,
        lag: Lag,
        refused_later: bool,
    },
    /// Requests the eviction of every pod on a node.
    Drain(usize),
    Restart(usize),
    /// Runs one reconcile in one of the two controllers.
    Lead {
        leader: usize,
        lag: Lag,
        fault: Option<Fault>,
    },
    Cordon(usize, bool),
    /// A user sets the replica count. `Apply` sets the user's last value again, as a GitOps sync does.
    Scale(i32),
    Apply,
    Load(i32),
    /// Enables or disables protection.
    Protect(bool),
    DeletePod(usize),
    /// Sets how long new pods take to become ready. With `None`, they never do.
    Startup(Option<u8>),
    /// A user gives a pod a deletion cost.
    Cost(usize, i32),
}

impl World {
    fn step(&mut self, step: Step) {
        match step {
            Step::Round => self.round(),
            Step::RollOut => self.roll_out(),
            Step::Replicate => self.replicate(),
            Step::RunPods => self.run_pods(),
            Step::Autoscale => self.autoscale(),
            Step::Advance(seconds) => self.advance(i64::from(seconds)),
            Step::Pause => self.advance(HandoverRules::default().abandon_after.as_secs()),
            Step::Night => self.advance(HISTORY.as_secs() + 1),
            Step::Begin(pod) => {
                self.request_eviction(0, pod, [0; 5], true);
                self.run_controller(0, [0; 5], None);
            }
            Step::Ask {
                replica,
                pod,
                lag,
                refused_later,
            } => self.request_eviction(replica, pod, lag, refused_later),
            Step::Drain(node) => {
                for index in (0..self.cluster.pods.len()).rev() {
                    if self.cluster.pods[index].view.node.as_deref() == Some(NODES[node]) {
                        self.request_eviction(0, index, [0; 5], false);
                    }
                }
            }
            Step::Restart(replica) => self.restart(replica),
            Step::Lead {
                leader: who,
                lag,
                fault,
            } => drop(self.run_controller(who, lag, fault)),
            Step::Cordon(node, true) => drop(self.cluster.cordoned.insert(NODES[node])),
            Step::Cordon(node, false) => drop(self.cluster.cordoned.remove(NODES[node])),
            Step::Scale(number) => self.set_as_user(number),
            Step::Apply => self.set_as_user(self.invariants.wanted.unwrap_or(REPLICAS)),
            Step::Load(load) => {
                self.invariants.disrupted = true;
                self.load = load;
            }
            Step::Protect(on) => {
                self.invariants.disrupted |= !on;
                self.unprotected = !on;
            }
            Step::DeletePod(index) => {
                self.invariants.disrupted = true;
                if index < self.cluster.pods.len() {
                    self.cluster.terminate(index, self.time);
                }
            }
            Step::Startup(startup) => {
                self.invariants.disrupted |= startup.is_none();
                self.startup = startup.map(i64::from);
            }
            Step::Cost(index, value) => {
                self.invariants.costs = true;
                if let Some(pod) = self.cluster.pods.get_mut(index) {
                    pod.deletion_cost = Some(value.to_string().into());
                    self.cluster.pod_written(index);
                }
            }
        }
        self.check_hold_timeouts();
        self.checkpoint();
    }

    fn advance(&mut self, seconds: i64) {
        self.time += seconds;
        self.check_hold_timeouts();
    }

    /// Suspends the availability invariants if a hold is about to expire or be abandoned.
    fn check_hold_timeouts(&mut self) {
        let abandon_after = HandoverRules::default().abandon_after;
        let is_about_to_end = |hold: &HoldView| {
            let requested_at = hold
                .status
                .last_requested_at
                .unwrap_or(hold.spec.requested_at);
            let soon = self.now() + jiff::SignedDuration::from_secs(30);
            soon >= hold.spec.deadline || soon >= requested_at + abandon_after
        };
        let any_about_to_end = self
            .cluster
            .holds
            .iter()
            .filter(|hold| !hold.status.phase.is_released())
            .any(is_about_to_end);
        self.invariants.disrupted |= any_about_to_end;
    }

    fn set_as_user(&mut self, value: i32) {
        // Setting the current value is not observable. Neither is changing back to the value that Belay wrote.
        if self.cluster.scaled_field() != Some(value) {
            let matching_surge = self
                .cluster
                .surge_record()
                .as_ref()
                .filter(|record| record.field_value() == Some(value));
            self.invariants.wanted = matching_surge.map_or(Some(value), |record| record.original);
            self.invariants.disrupted = true;
            self.cluster.set_scaled_field(Some(value));
        }
    }

    /// Requests the eviction of every pod that was ever held, once per second, and asserts that all are allowed in time.
    fn drain_to_the_end(&mut self, with_controller: bool) {
        self.invariants.disrupted = true;
        let start = self.time;
        loop {
            let held = |at: &usize| {
                let view = &self.cluster.pods[*at].view;
                !view.terminating && self.invariants.held.contains(&*view.uid)
            };
            let victims: Vec<usize> = (0..self.cluster.pods.len()).filter(held).collect();
            if victims.is_empty() {
                return;
            }
            let until = self.turn_start(start) + i64::from(self.config.deadline_seconds) + 1;
            assert!(
                self.time <= until,
                "still held after {} s of eviction requests",
                self.config.deadline_seconds
            );
            for index in victims {
                self.request_eviction(usize::from(self.time % 2 == 0), index, [0; 5], false);
            }
            if with_controller {
                self.run_controller(0, [0; 5], None);
            }
            self.round();
        }
    }

    /// Runs until the cluster is stable, and then enables all invariants again.
    fn start_over(&mut self) {
        self.unprotected = false;
        self.run_until_stable();
        assert_eq!(
            self.run_controller(0, [0; 5], None),
            0,
            "a stable cluster needs no writes"
        );
        self.invariants.reset();
    }

    /// Runs until neither Kubernetes nor Belay has anything left to do.
    fn run_until_stable(&mut self) {
        self.invariants.disrupted = true;
        self.startup = Some(2);
        for pause in [0, 3_600, 3_600, HISTORY.as_secs(), 3_600] {
            self.time += pause;
            self.settle();
            for _ in 0..12 {
                self.run_controller(0, [0; 5], None);
                self.round();
            }
        }
    }
}

fn configs() -> impl Strategy<Value = Config> {
    let limits = prop_oneof![Just(60), Just(600), Just(3600)];
    let maximum = prop_oneof![2 => Just(None), 1 => (3..7_i32).prop_map(Some)];
    (1..4_i32, prop_oneof![Just(0), Just(5)], limits, maximum).prop_map(
        |(max_surge, min_ready, limit, maximum)| Config {
            max_surge,
            min_ready,
            deadline_seconds: limit,
            maximum,
            starts_on_node_removal: false,
        },
    )
}

/// Generates configs with enough time for every handover and enough capacity for a surge pod.
fn generous_configs() -> impl Strategy<Value = Config> {
    configs().prop_map(|config| Config {
        deadline_seconds: 3600,
        maximum: config.maximum.map(|max| max.max(4)),
        ..config
    })
}

fn lags() -> impl Strategy<Value = Lag> {
    let watch_lag = || prop_oneof![3 => Just(0_u8), 1 => 0..20_u8];
    prop_oneof![2 => Just([0; 5]), 1 => proptest::array::uniform5(watch_lag())]
}

fn faults() -> impl Strategy<Value = Option<Fault>> {
    let fault =
        (0..3_usize, any::<bool>()).prop_map(|(write, performed)| Some(Fault { write, performed }));
    prop_oneof![3 => Just(None), 1 => fault]
}

/// Generates controller steps without eviction requests.
fn controller_steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        2 => Just(Step::Round),
        1 => Just(Step::RollOut),
        1 => Just(Step::Replicate),
        1 => Just(Step::RunPods),
        1 => Just(Step::Autoscale),
        4 => (0..2_usize, lags(), faults()).prop_map(|(who, lag, fault)| Step::Lead { leader: who, lag, fault }),
    ]
}

/// Generates the steps of ordinary drains, in which writes can fail but pods always become ready.
fn drains() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => Just(Step::Round),
        2 => Just(Step::RollOut),
        2 => Just(Step::Replicate),
        2 => Just(Step::RunPods),
        1 => Just(Step::Autoscale),
        3 => (0..4_usize).prop_map(Step::Begin),
        8 => (0..2_usize, 0..5_usize, lags(), prop::bool::weighted(0.2))
            .prop_map(|(replica, pod, lag, refused_later)| Step::Ask { replica, pod, lag, refused_later }),
        3 => (0..NODES.len()).prop_map(Step::Drain),
        1 => (0..2_usize).prop_map(Step::Restart),
        10 => (0..2_usize, lags(), faults()).prop_map(|(who, lag, fault)| Step::Lead { leader: who, lag, fault }),
        3 => (0..NODES.len(), any::<bool>()).prop_map(|(node, on)| Step::Cordon(node, on)),
        1 => (0..8_u8).prop_map(|startup| Step::Startup(Some(startup))),
    ]
}

/// Generates any step.
fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        40 => drains(),
        2 => (1..30_u8).prop_map(Step::Advance),
        1 => Just(Step::Pause),
        1 => Just(Step::Night),
        1 => (1..4_i32).prop_map(Step::Scale),
        2 => Just(Step::Apply),
        1 => (1..6_i32).prop_map(Step::Load),
        1 => prop::bool::weighted(0.7).prop_map(Step::Protect),
        1 => (0..5_usize).prop_map(Step::DeletePod),
        1 => prop::option::of(0..15_u8).prop_map(Step::Startup),
        1 => (0..5_usize, prop_oneof![Just(-5), Just(5), Just(i32::MIN)]).prop_map(|(at, cost)| Step::Cost(at, cost)),
    ]
}

proptest! {
    #![proptest_config(runner(400))]

    /// Checks every history, with and without an autoscaler, and with stale caches, two concurrent controllers, lost
    /// writes and responses, and arbitrary user changes. After each step (see [`super::laws`]):
    /// - The replica count never exceeds its base plus `surgeReplicas`, or the autoscaler's maximum. Each surge is
    ///   restored once, to the original value, and renewed at most once.
    /// - No pod is held beyond its deadline, and no release is revoked.
    /// - The order of objects in the caches does not affect any response or plan.
    ///
    /// Then, while clients keep retrying, every hold is released in time, with or without a controller. Finally, in the
    /// stable cluster, the replica count is the user's last value, no object has leftover state, and nothing is written.
    #[test]
    fn replicas_are_restored_once_and_every_hold_ends(
        config in configs(),
        startup in prop_oneof![1 => Just(None), 4 => (0..10_i64).prop_map(Some)],
        history in vec(any_step(), 10..90),
        led in any::<bool>(),
    ) {
        let mut world = World::new(config, startup);
        world.invariants.disrupted = startup.is_none();
        for step in history {
            world.step(step);
        }
        world.unprotected = false;
        world.drain_to_the_end(led);
        world.run_until_stable();
        for who in 0..2 {
            prop_assert_eq!(world.run_controller(who, [0; 5], None), 0, "a stable cluster needs no writes");
        }
        prop_assert_eq!(world.cluster.scaled_field(), world.invariants.wanted.or(Some(REPLICAS)), "user's value was lost");
        prop_assert_eq!(&*world.cluster.surge_record(), &None);
        prop_assert!(!world.cluster.pods.iter().any(super::Pod::is_marked), "a pod still has Belay's deletion cost");
        let holds = world.cluster.holds.iter().filter(|hold| world.cluster.find(&hold.spec.victim_uid).is_none());
        prop_assert_eq!(holds.count(), 0, "the hold of a deleted pod was never deleted");
    }

    /// Checks histories that contain only drains of pods that become ready. Availability never drops below its level at
    /// the start of the surge, and a scale-down never removes another pod while a held pod is running.
    #[test]
    fn drains_never_reduce_availability(
        config in generous_configs(),
        startup in 0..8_i64,
        history in vec(drains(), 10..120),
    ) {
        let mut world = World::new(config, Some(startup));
        for step in history {
            world.step(step);
        }
    }
}

proptest! {
    // Fewer cases, because each stabilizes twice or runs many rounds.
    #![proptest_config(runner(80))]

    /// Checks that drains preserve availability after any earlier history, once the cluster is stable. Abandoned holds
    /// must have no effect, even if their pods are still running.
    #[test]
    fn abandoned_drain_does_not_affect_later_surge(
        config in generous_configs(),
        startup in prop_oneof![1 => Just(None), 1 => (0..10_i64).prop_map(Some)],
        before in vec(any_step(), 5..30),
        history in vec(drains(), 10..60),
    ) {
        let mut world = World::new(config, startup);
        world.invariants.disrupted = true;
        // End with an eviction that is requested once and abandoned, as Cluster Autoscaler does.
        for step in before.into_iter().chain([Step::Begin(1), Step::Round, Step::Lead { leader: 0, lag: [0; 5], fault: None }]) {
            world.step(step);
        }
        world.start_over();
        for step in history {
            world.step(step);
        }
    }

    /// Drains a node that runs all pods. Each replacement starts within the timeout, but together they take longer.
    /// Every pod must be handed over without reducing availability, even if a PodDisruptionBudget denies every eviction
    /// or the client asks only once.
    #[test]
    fn any_number_of_pods_leave_one_node_without_reducing_availability(
        config in configs(),
        replicas in 2..9_i32,
        startup in 0..=100_i64,
        (asks_once, is_denied_by_budget, lacks_pre_stop_hook) in any::<(bool, bool, bool)>(),
    ) {
        let deadline_seconds = u32::try_from(startup + i64::from(config.min_ready) + 5).unwrap();
        let maximum = config.maximum.map(|_| replicas + 1);
        let mut world = World::new(Config { deadline_seconds, maximum, ..config }, Some(0));
        world.cluster.deployment.template.lacks_pre_stop_hook = lacks_pre_stop_hook;
        world.cluster.set_scaled_field(Some(replicas));
        world.cluster.deployment.replicas = replicas;
        world.cluster.cordoned.extend(&NODES[1..]);
        world.cluster.pods.clear();
        (0..20).for_each(|_| world.round());
        world.cluster.cordoned = [NODES[0]].into();
        world.startup = Some(startup);
        world.checkpoint();
        let on_drained_node = |world: &World| -> Vec<usize> {
            let is_on_node = |at: &usize| world.cluster.pods[*at].view.node.as_deref() == Some(NODES[0]);
            world.cluster.active().into_iter().filter(is_on_node).collect()
        };
        prop_assert_eq!(on_drained_node(&world).len() as i32, replicas);
        for second in 0..(deadline_seconds + 5) * replicas.unsigned_abs() + 20 {
            if second == 0 || !asks_once && second % 5 == 0 {
                for index in on_drained_node(&world) {
                    world.request_eviction(usize::from(second % 2 == 0), index, [0; 5], is_denied_by_budget);
                }
            }
            // The controller reconciles again after each of its writes.
            prop_assert!((0..30).any(|_| world.run_controller(0, [0; 5], None) == 0), "the writes do not stop");
            world.round();
            world.checkpoint();
            prop_assert!(world.cluster.available(world.now()) >= replicas, "availability dropped at {}", second);
        }
        prop_assert_eq!(on_drained_node(&world), [0; 0]);
        prop_assert!(!world.invariants.reasons.contains("Expired"));
        prop_assert_eq!((world.cluster.scaled_field(), world.cluster.deployment.replicas), (Some(replicas), replicas));
    }

    /// Checks that proactive handovers move every pod off the cordoned nodes, without evictions and without reducing
    /// availability.
    #[test]
    fn cordons_alone_move_every_pod(
        config in generous_configs().prop_map(|config| Config { starts_on_node_removal: true, ..config }),
        startup in 0..8_i64,
        cordoned in prop::sample::subsequence(vec![0_usize, 1, 2], 1..=3),
        history in vec(controller_steps(), 0..60),
    ) {
        let mut world = World::new(config, Some(startup));
        for node in &cordoned {
            world.step(Step::Cordon(*node, true));
        }
        for step in history {
            world.step(step);
        }
        for _ in 0..90 {
            world.step(Step::Lead { leader: 0, lag: [0; 5], fault: None });
            world.step(Step::Round);
        }
        let is_left = |pod: &super::Pod| pod.view.node.as_deref().is_some_and(|node| world.cluster.cordoned.contains(node));
        prop_assert!(!world.cluster.pods.iter().any(is_left), "a pod is left on a cordoned node");
        prop_assert_eq!(world.cluster.scaled_field(), Some(REPLICAS));
        prop_assert!(!world.invariants.disrupted);
    }
}

/// Guards against invariants that pass only because no history exercises them.
#[test]
fn histories_cover_every_outcome_and_response() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let strategy = (
        configs(),
        prop::option::weighted(0.9, 0..10_i64),
        vec(any_step(), 60..150),
    );
    let mut reasons = std::collections::BTreeSet::new();
    let mut counts = [0; 3];
    for _ in 0..400 {
        let (config, startup, history) =
            strategy.new_tree(&mut runner).expect("a history").current();
        let mut world = World::new(config, startup);
        world.invariants.disrupted = startup.is_none();
        for step in history {
            world.step(step);
        }
        reasons.extend(std::mem::take(&mut world.invariants.reasons));
        for (total, count) in counts.iter_mut().zip(world.invariants.counts) {
            *total += count;
        }
    }
    let expected = [
        "Abandoned",
        "AutoscalerAtMaximum",
        "AwaitingSurge",
        "AwaitingTurn",
        "DeadlinePassed",
        "Expired",
        "HandedOver",
        "NotNeeded",
        "Released",
        "ReplacementNotAvailable",
        "ReplacementNotCreated",
        "ReplacementNotReady",
        "ReplacementOnDoomedNode",
        "ReplacementStarting",
        "Reverted",
        "VictimGone",
    ];
    let missing: Vec<_> = expected
        .iter()
        .filter(|reason| !reasons.contains(**reason))
        .collect();
    assert_eq!(missing, [&""; 0], "reached: {reasons:?}");
    assert!(
        counts.iter().all(|count| *count > 20),
        "raised, restored, renewed: {counts:?}"
    );
}
