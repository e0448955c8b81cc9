//! A simulated cluster that runs complete handover histories.
//!
//! Table tests cover single decisions. Invariants apply to histories, which include stale caches, lost writes and
//! responses, clock jumps, and concurrent changes by users and Kubernetes controllers. The model covers everything that
//! decisions read:
//!
//! - [`cluster`]: the API server, the Deployment and ReplicaSet controllers, the scheduler and the kubelets.
//! - [`belay`]: Belay's webhook replicas and leaders.
//! - [`users`]: changes by users and their tools.
//! - [`invariants`]: the checks after every step.
//!
//! [`histories`] tests random histories, [`drains`] tests histories without failures, and [`last_pod`] tests those with a
//! failing replacement. [`regressions`] contains specific histories that random testing found. [`comparison`] runs whole
//! drains with and without Belay.
//!
//! Time is a counter of seconds that the history advances. Nothing sleeps or reads a clock.

mod belay;
mod comparison;
mod drains;
mod histories;
mod invariants;
mod last_pod;
mod regressions;
mod users;

use std::collections::BTreeMap;

use belay::{Leader, Replica};
use invariants::Invariants;

use crate::handover::plan::Outlook;
use crate::policy::OnFailure;
use crate::testing::cluster::{self, Api, ClusterState};
use crate::view::Strategy;
use crate::view::hold::HoldSpec;

/// Settings that are constant during one history.
#[derive(Clone, Debug)]
struct Config {
    recreate: bool,
    min_ready: i32,
    /// `readinessDeadlineSeconds`.
    deadline_seconds: u32,
    on_failure: OnFailure,
    /// How long a pod takes to terminate, in seconds.
    termination_seconds: i64,
    /// Holds are recorded immediately instead of waiting in the replica's queue.
    records_immediately: bool,
}

/// The complete state of the simulation.
struct World {
    config: Config,
    /// True time, in seconds since [`belay_testing::START`].
    time: i64,
    /// Seconds that a newly created pod takes to become ready. `None` if it never does.
    startup: Option<i64>,
    api: Api,
    /// What a leader reads about the rest of the cluster.
    outlook: Outlook,
    /// The objects after every step so far. A cache can show any of these states.
    history: Vec<ClusterState>,
    replicas: [Replica; 2],
    leaders: [Leader; 2],
    invariants: Invariants,
}

impl World {
    /// Creates a cluster with one stable Deployment, whose pod runs on `node-1`.
    fn new(config: Config, startup: Option<i64>) -> Self {
        let mut api = Api::new(config.min_ready, config.termination_seconds);
        if config.recreate {
            api.deployment.strategy = Strategy::Recreate;
        }

        let mut world = Self {
            api,
            config,
            time: 0,
            outlook: Outlook::default(),
            startup: Some(0),
            history: Vec::new(),
            replicas: Default::default(),
            leaders: Default::default(),
            invariants: Invariants::default(),
        };
        world.record_state();
        for _ in 0..6 {
            world.round();
        }
        world.startup = startup;
        world
    }

    /// Appends the current state to the history that caches read. Called after every step.
    fn record_state(&mut self) {
        self.history.push(self.api.state(self.history.last()));
        self.check();
    }

    fn advance(&mut self, seconds: i64) {
        self.time += seconds;
    }

    fn roll_out(&mut self) {
        self.api.roll_out();
        self.record_state();
    }

    fn replicate(&mut self) {
        self.api.replicate(self.time, self.startup);
        self.record_state();
    }

    fn run_pods(&mut self) {
        self.api.run_pods(self.time);
        self.record_state();
    }

    /// Simulates one second in which every Kubernetes controller runs.
    fn round(&mut self) {
        self.roll_out();
        self.replicate();
        self.run_pods();
        self.replicate();
        self.roll_out();
        self.advance(1);
    }
}

/// Holds that a replica has not recorded yet, oldest first.
type Queue = Vec<(Option<crate::view::ObjectRef>, HoldSpec)>;

type ByUid<T> = BTreeMap<String, T>;
