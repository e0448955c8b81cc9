//! Tests the guarantee: Belay keeps a protected workload's last available pod until a replacement is available, the
//! timeout ends, or the node's deadline comes.

use proptest::prelude::*;

use super::belay::EvictionAttempt;
use super::users::UserAction;
use super::{Config, World};
use crate::evictors::{CLUSTER_AUTOSCALER, Evictor, KARPENTER};
use crate::handover::plan::Outlook;
use crate::node_removal::NodeRemoval;
use crate::policy::OnFailure;
use crate::view::{PodPhase, Starting, Startup};
use belay_testing::{after, runner};

/// An exception releases the pod after a minute. The rest is for the controllers' steps.
const EXCEPTION_APPLIES_WITHIN: i64 = 70;

/// What delays the replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Crashes,
    PullFails,
    StartsSlowly,
    NoCapacity,
    OwnAntiAffinity,
    Rejected,
}

/// A drain of `node-1`, which runs the only pod.
#[derive(Clone, Debug)]
struct BadNight {
    trouble: Trouble,
    trouble_seconds: i64,
    timeout: u32,
    /// The autoscaler that is removing the node.
    autoscaler: Option<&'static Evictor>,
    /// The seconds until the node's deadline.
    node_deadline: Option<i64>,
    /// A pod that was evicted from the node is unschedulable.
    has_stranded_neighbor: bool,
    has_leader: bool,
}

fn bad_nights() -> impl Strategy<Value = BadNight> {
    let trouble = prop::sample::select(vec![
        Trouble::Crashes,
        Trouble::PullFails,
        Trouble::StartsSlowly,
        Trouble::NoCapacity,
        Trouble::OwnAntiAffinity,
        Trouble::Rejected,
    ]);
    let autoscaler = prop::sample::select(vec![None, Some(&KARPENTER), Some(&CLUSTER_AUTOSCALER)]);
    let node = (autoscaler, prop::option::weighted(0.3, 30..250_i64));
    let others = (prop::bool::weighted(0.3), prop::bool::weighted(0.8));

    (trouble, 0..250_i64, 120..200_u32, node, others).prop_map(
        |(trouble, trouble_seconds, timeout, node, others)| BadNight {
            trouble,
            trouble_seconds,
            timeout,
            autoscaler: node.0,
            node_deadline: node.1,
            has_stranded_neighbor: others.0,
            has_leader: others.1,
        },
    )
}

impl BadNight {
    /// Returns whether the wait cannot end well, or harms another pod.
    fn is_exception(&self) -> bool {
        let node_returns = self.autoscaler.is_none() && self.node_deadline.is_none();
        let is_hopeless = match self.trouble {
            Trouble::Rejected | Trouble::OwnAntiAffinity => true,
            Trouble::NoCapacity => self.autoscaler.is_none(),
            Trouble::Crashes | Trouble::PullFails | Trouble::StartsSlowly => false,
        };
        is_hopeless || (self.has_stranded_neighbor && node_returns)
    }

    fn start(&self) -> World {
        let config = Config {
            recreate: false,
            min_ready: 0,
            deadline_seconds: self.timeout,
            on_failure: OnFailure::Release,
            termination_seconds: 2,
            records_immediately: true,
        };
        let mut world = World::new(config, None);
        world.api.pods[0].view.startup = Startup::Took(10);
        world.apply_user_action(UserAction::Cordon(0));

        let signals = NodeRemoval {
            tainted_by: self.autoscaler,
            deadline: self
                .node_deadline
                .map(|seconds| after(world.time + seconds)),
            ..NodeRemoval::default()
        };
        world.api.removal = Some(NodeRemoval::observe(None, signals, after(world.time)));
        world.outlook = Outlook {
            is_excluded_by_own_pods: self.trouble == Trouble::OwnAntiAffinity,
            stranded_since: self.has_stranded_neighbor.then(|| after(world.time)),
            ..Outlook::default()
        };
        world.record_state();
        world
    }

    /// Runs Kubernetes for one second, with or without the trouble.
    fn run_kubernetes(&self, world: &mut World, has_trouble: bool) {
        let is = |troubles: &[Trouble]| has_trouble && troubles.contains(&self.trouble);

        world.api.cordoned.retain(|node| *node == "node-1");
        if is(&[Trouble::NoCapacity, Trouble::OwnAntiAffinity]) {
            world.api.cordoned.extend(["node-2", "node-3"]);
        }
        world.api.pod_quota = is(&[Trouble::Rejected]).then_some(0);
        for pod in &mut world.api.pods[1..] {
            pod.startup = (!has_trouble).then_some(0);
        }
        world.round();

        for pod in &mut world.api.pods[1..] {
            if pod.view.node.is_some() && is(&[Trouble::PullFails]) {
                pod.view.phase = PodPhase::Pending;
            }
            pod.view.startup = Startup::Underway(Box::new(Starting {
                since: pod.view.created_at,
                is_failing: is(&[Trouble::Crashes, Trouble::PullFails]),
                ..Starting::default()
            }));
        }
        world.record_state();
    }

    /// Returns after how many seconds the pod is removed, and whether another pod is available then.
    fn run(&self) -> (i64, bool) {
        let mut world = self.start();
        let victim = world.api.pods[0].view.clone();

        for second in 0.. {
            world.request_eviction(EvictionAttempt {
                replica: usize::from(second % 2 == 0),
                pod: 0,
                lag: [0; 5],
                dry_run: false,
                refused_later: false,
            });
            if world.api.pods[0].view.terminating {
                let now = after(world.time);
                return (second, world.api.has_available_replacement(&victim, now));
            }

            // A leader that is lost has started the handover.
            if self.has_leader || second < 3 {
                world.run_controller(0, [0; 5], None);
            }
            self.run_kubernetes(&mut world, second < self.trouble_seconds);
        }
        unreachable!("every hold ends")
    }
}

proptest! {
    #![proptest_config(runner(300))]

    #[test]
    fn last_pod_is_kept_unless_the_wait_cannot_end_well_or_harms_a_neighbor(night in bad_nights()) {
        let (removed_at, is_replaced) = night.run();

        let limit = night.node_deadline.unwrap_or(i64::MAX).min(night.timeout.into());
        prop_assert!(removed_at <= limit, "held for {removed_at} s");
        if !night.is_exception() {
            prop_assert!(is_replaced || removed_at == limit, "outage after {removed_at} s");
        } else if night.has_leader {
            let has_recovered = is_replaced && night.trouble_seconds <= EXCEPTION_APPLIES_WITHIN;
            prop_assert!(has_recovered || removed_at <= EXCEPTION_APPLIES_WITHIN, "held for {removed_at} s");
        }
    }
}
