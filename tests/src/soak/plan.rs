//! Generates a soak's plan from its seed: each scene's workloads, each drain's target, and the faults. A scene is one
//! namespace whose workloads are drained repeatedly.
//!
//! The same seed gives the same plan on any machine. The timing of events still depends on the machine.

use std::fmt;
use std::time::Duration;

use belay_testing::chance::SeededRng;

/// Number of drains per set of workloads. It is high enough for consecutive handovers on the same Deployment, and low
/// enough to cover many kinds of workloads.
pub(super) const DRAINS_PER_SCENE: usize = 5;

/// Gives the faults a separate random sequence, so that a longer plan has the same faults.
const FAULT_SEED_MASK: u64 = 0x000f_a017;

/// Seconds that terminating pods keep serving. Endpoints lag behind pods by a second or two, or more on a busy machine.
const PRE_STOP: [i64; 4] = [4, 5, 6, 7];

/// Milliseconds that pods take to become Ready.
const READY: [u64; 5] = [300, 1000, 2000, 3500, 6000];

/// Seconds that a busy pod's job runs.
const JOBS: [u64; 4] = [2, 4, 7, 11];

/// Seconds that the API server is down.
const OUTAGES: [u64; 4] = [0, 2, 5, 9];

/// Seconds that the leader is paused. All values exceed its lease duration.
const PAUSES: [u64; 3] = [7, 9, 12];

/// Seconds from one fault's end to the next fault.
const FAULT_GAPS: [u64; 5] = [1, 3, 5, 8, 12];

/// One namespace's workloads and their drains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Scene {
    /// The scene's number, starting at 1.
    pub(super) number: usize,
    /// The one-replica Deployment, which uses a Restart handover.
    pub(super) single: Pods,
    /// The Deployment with two or three replicas, which uses Detach in even scenes and Scale in odd ones.
    pub(super) set: Pods,
    /// Whether the scene has a Deployment whose replacement pod always misses the deadline.
    pub(super) late: bool,
    /// An additional workload with the same method as `set`, whose pods all start on one node: [`Target::Crowded`] or [`Target::Budgeted`].
    pub(super) colocated: Option<Target>,
    pub(super) drains: Vec<Drain>,
}

/// The replica count and pod timing of a Deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pods {
    pub(super) replicas: usize,
    pub(super) ready_after: Duration,
    pub(super) pre_stop: i64,
}

/// One drain of a node that runs a pod of the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Drain {
    pub(super) target: Target,
    /// Index of the pod among the target's pods.
    pub(super) pick: usize,
    /// How long a busy pod's job continues.
    pub(super) job: Duration,
    pub(super) setback: Option<Setback>,
}

/// A problem that is injected into a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setback {
    /// There is no capacity, and the eviction client gives up and retries immediately.
    GivenUp,
    /// Like `GivenUp`, but the client retries after `abandonAfter`.
    Abandoned,
    Undo,
    Pause,
    Quota,
    Refused,
}

impl Setback {
    /// Returns the label for the results table.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::GivenUp => "drain canceled and retried immediately",
            Self::Abandoned => "drain canceled and retried after `abandonAfter`",
            Self::Undo => "`rollout undo` during the handover",
            Self::Pause => "`rollout pause` during the handover",
            Self::Quota => "a quota that allows no replacement",
            Self::Refused => "a restart that the API server rejects",
        }
    }
}

/// The workload whose node is drained. Other pods on that node are evicted too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, strum::EnumIter)]
pub(super) enum Target {
    Single,
    Set,
    Busy,
    Late,
    Blocked,
    /// Replicas on one node whose replacements together take longer than the deadline.
    Crowded,
    /// Replicas on one node, behind a PodDisruptionBudget that allows no eviction.
    Budgeted,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Single => "of a single-replica pod",
            Self::Set => "of one of two or three replicas",
            Self::Busy => "of a busy pod",
            Self::Late => "of a pod whose replacement misses the deadline",
            Self::Blocked => "of a pod whose replacement cannot be created",
            Self::Crowded => "of four replicas that together outlast the deadline",
            Self::Budgeted => "of replicas whose PodDisruptionBudget allows no eviction",
        })
    }
}

/// A planned fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    /// Delay after recovery from the previous fault.
    pub(super) after: Duration,
    pub(super) kind: FaultKind,
}

/// The kind of fault. Processes are killed with SIGKILL, and the node agent restarts them as a kubelet would.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// The leader is killed.
    Leader,
    /// The leader is killed, and so is the next leader as soon as it is elected.
    LeaderTwice,
    /// The leader's machine is lost, so it does not release its Lease.
    LeaderLost,
    /// The leader is suspended for longer than its lease duration, then resumed.
    LeaderPaused(Duration),
    /// One webhook replica is killed.
    Replica,
    /// Both webhook replicas are killed at the same time.
    Replicas,
    /// All of Belay's pods are killed at the same time.
    Everything,
    /// The open connections from all of Belay's pods to the API server drop packets without a reset.
    Silence,
    /// The API server, controller-manager and scheduler are killed, and restarted after this delay.
    ApiServer(Duration),
    /// Like `ApiServer`, and the leader is killed during the outage.
    ApiServerAndLeader(Duration),
}

impl FaultKind {
    /// Returns the label for the results table.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Leader => "leader killed",
            Self::LeaderTwice => "two consecutive leaders killed",
            Self::LeaderLost => "leader's machine lost",
            Self::LeaderPaused(_) => "leader paused past its lease",
            Self::Replica => "webhook replica killed",
            Self::Replicas => "both webhook replicas killed",
            Self::Everything => "all of Belay killed",
            Self::Silence => "connections to the API server silenced",
            Self::ApiServer(_) => "API server killed",
            Self::ApiServerAndLeader(_) => "API server and leader killed",
        }
    }
}

/// Generates the scenes for this number of drains.
pub(super) fn scenes(seed: u64, drains: usize) -> Vec<Scene> {
    let mut rng = SeededRng::from_seed(seed);
    let count = drains.div_ceil(DRAINS_PER_SCENE);
    let mut scenes: Vec<Scene> = (1..=count).map(|number| scene(number, &mut rng)).collect();
    if let Some(last) = scenes.last_mut() {
        last.drains
            .truncate(drains - (count - 1) * DRAINS_PER_SCENE);
    }
    scenes
}

fn scene(number: usize, rng: &mut SeededRng) -> Scene {
    let single = pods(1, rng);
    let replicas = 2 + rng.below(2);
    let set = pods(replicas, rng);
    let late = rng.one_in(4);
    let mut drains: Vec<_> = (0..DRAINS_PER_SCENE)
        .map(|turn| drain(number, turn, late, rng))
        .collect();
    // These drains take minutes, so short soaks omit them.
    let colocated = match number % 10 {
        7 => Some(Target::Crowded),
        6 | 9 => Some(Target::Budgeted),
        _ => None,
    };
    if let Some(target) = colocated {
        // The pods share a node only until the first drain.
        drains[0] = Drain {
            target,
            setback: None,
            ..drains[0]
        };
    }
    if colocated == Some(Target::Crowded) {
        // A setback that removes all capacity would outlast this workload's short deadline.
        for drain in drains
            .iter_mut()
            .filter(|drain| drain.target != Target::Blocked)
        {
            drain.setback = None;
        }
    }
    Scene {
        number,
        single,
        set,
        late,
        colocated,
        drains,
    }
}

fn pods(replicas: usize, rng: &mut SeededRng) -> Pods {
    Pods {
        replicas,
        ready_after: Duration::from_millis(rng.choose(&READY)),
        pre_stop: rng.choose(&PRE_STOP),
    }
}

fn drain(scene: usize, turn: usize, late: bool, rng: &mut SeededRng) -> Drain {
    let target = match rng.below(10) {
        0..4 => Target::Single,
        4..8 => Target::Set,
        _ => Target::Busy,
    };
    // Once per scene, and early, so that later drains encounter anything it leaves behind.
    let target = if late && turn == 1 {
        Target::Late
    } else {
        target
    };
    let (target, setback) = match (target, rng.below(20)) {
        // This setback takes minutes, so short soaks omit it.
        (Target::Single | Target::Set, _) if turn == 0 && scene % 20 == 5 => {
            (target, Some(Setback::Abandoned))
        }
        (Target::Single | Target::Set, 0..2) => (target, Some(Setback::GivenUp)),
        (Target::Single, 2..5) => (target, Some(Setback::Undo)),
        (Target::Single | Target::Set, 5..7) => (target, Some(Setback::Pause)),
        (Target::Single, 7) => (Target::Blocked, Some(Setback::Quota)),
        (Target::Set, 7) => (Target::Blocked, Some(Setback::Refused)),
        _ => (target, None),
    };
    Drain {
        target,
        setback,
        pick: rng.below(6),
        job: Duration::from_secs(rng.choose(&JOBS)),
    }
}

/// An infinite sequence of faults.
#[derive(Debug)]
pub(super) struct Faults(SeededRng);

impl Faults {
    pub(super) fn from_seed(seed: u64) -> Self {
        Self(SeededRng::from_seed(seed ^ FAULT_SEED_MASK))
    }
}

impl Iterator for Faults {
    type Item = Fault;

    fn next(&mut self) -> Option<Fault> {
        let after = Duration::from_secs(self.0.choose(&FAULT_GAPS));
        let outage = Duration::from_secs(self.0.choose(&OUTAGES));
        let pause = Duration::from_secs(self.0.choose(&PAUSES));
        let kind = match self.0.below(22) {
            0..4 => FaultKind::Leader,
            4 => FaultKind::LeaderTwice,
            5..7 => FaultKind::LeaderLost,
            7..9 => FaultKind::LeaderPaused(pause),
            9..14 => FaultKind::Replica,
            14..16 => FaultKind::Replicas,
            16 => FaultKind::Everything,
            17..19 => FaultKind::ApiServer(outage),
            19 => FaultKind::ApiServerAndLeader(outage),
            _ => FaultKind::Silence,
        };
        Some(Fault { after, kind })
    }
}

#[cfg(test)]
mod tests;
