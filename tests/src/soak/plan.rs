//! What a soak does, from its seed alone: the workloads of every scene, whom each drain is for, and the faults in between.
//!
//! The plan is the same for the same seed on any machine. When things happen in it is not: that is the machine's.

use std::fmt;
use std::time::Duration;

use belay_testing::chance::Chance;

/// Drains on one set of workloads before they make room for new ones: enough that handovers follow each other on the
/// same Deployment, and few enough that many kinds of workloads are met.
pub(super) const DRAINS_A_SCENE: usize = 5;

/// Keeps the faults' numbers apart from the scenes', so that a longer plan has the same faults.
const OF_FAULTS: u64 = 0x000f_a017;

/// Seconds that pods serve on after they were asked to go. Endpoints follow pods within a second or two; more, on a
/// machine that is busy.
const PRE_STOP: [i64; 4] = [4, 5, 6, 7];

/// Milliseconds that pods take to become Ready.
const READY: [u64; 5] = [300, 1000, 2000, 3500, 6000];

/// Seconds of work that a busy pod has before it.
const JOBS: [u64; 4] = [2, 4, 7, 11];

/// Seconds that the API server is away.
const AWAY: [u64; 4] = [0, 2, 5, 9];

/// Seconds of a pause that outlasts the lease of the leader.
const PAUSES: [u64; 3] = [7, 9, 12];

/// Seconds from one fault's end to the next fault.
const BETWEEN: [u64; 5] = [1, 3, 5, 8, 12];

/// One namespace's workloads, and the drains that they go through.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Scene {
    /// Which one, from 1.
    pub(super) number: usize,
    /// The Deployment of one replica, handed over by a restart.
    pub(super) single: Pods,
    /// The Deployment of two or three, handed over by a replica more.
    pub(super) set: Pods,
    /// Whether there is one that never makes its deadline.
    pub(super) late: bool,
    pub(super) drains: Vec<Drain>,
}

/// What the pods of a Deployment are like.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pods {
    pub(super) replicas: usize,
    pub(super) ready_after: Duration,
    pub(super) pre_stop: i64,
}

/// One drain: of a node with a pod of the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Drain {
    pub(super) target: Target,
    /// Chooses among the target's pods.
    pub(super) pick: usize,
    /// How long a busy pod works on.
    pub(super) job: Duration,
    pub(super) setback: Option<Setback>,
}

/// What goes wrong in a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setback {
    /// There is no room, the drainer gives up, and comes back at once.
    GivenUp,
    /// The same, and it comes back after `abandonAfter`.
    Abandoned,
    Undo,
    Pause,
    Quota,
    Refused,
}

impl Setback {
    /// What a table counts it as.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::GivenUp => "given up, and begun again at once",
            Self::Abandoned => "given up, and begun again after `abandonAfter`",
            Self::Undo => "`rollout undo` in mid-handover",
            Self::Pause => "`rollout pause` in mid-handover",
            Self::Quota => "a quota that allows no replacement",
            Self::Refused => "a restart that the API server refuses",
        }
    }
}

/// Whom a drain is for. Whoever else is on the node goes too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Target {
    Single,
    Set,
    Busy,
    Late,
    Blocked,
}

impl Target {
    pub(super) const ALL: [Self; 5] = [Self::Single, Self::Set, Self::Busy, Self::Late, Self::Blocked];
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Single => "for a single pod",
            Self::Set => "for one of two or three",
            Self::Busy => "for a busy pod",
            Self::Late => "for one whose replacement comes too late",
            Self::Blocked => "for one that can have no replacement",
        })
    }
}

/// A fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    /// From the end of the one before to this one.
    pub(super) after: Duration,
    pub(super) kind: Kind,
}

/// What is broken. "Killed" is by SIGKILL; the node agent starts a killed program again, as a kubelet does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// The leading controller is killed.
    Leader,
    /// It is killed, and so is the next one as soon as it leads.
    LeaderTwice,
    /// Its pod is gone with its machine: nothing is given up in order.
    LeaderLost,
    /// It is stopped for longer than its lease, and goes on.
    LeaderPaused(Duration),
    /// One webhook replica is killed.
    Replica,
    /// Both are killed at once.
    Replicas,
    /// All of Belay is killed at once.
    Everything,
    /// The API server is killed, with the controllers and the scheduler beside it, and comes back so much later.
    ApiServer(Duration),
    /// The same, and the leader is killed while it is away.
    ApiServerAndLeader(Duration),
}

impl Kind {
    /// What a table counts it as.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Leader => "leader killed",
            Self::LeaderTwice => "leader killed, and its successor",
            Self::LeaderLost => "leader's machine lost",
            Self::LeaderPaused(_) => "leader paused past its lease",
            Self::Replica => "webhook replica killed",
            Self::Replicas => "both webhook replicas killed",
            Self::Everything => "all of Belay killed",
            Self::ApiServer(_) => "API server killed",
            Self::ApiServerAndLeader(_) => "API server and leader killed",
        }
    }
}

/// The scenes of so many drains.
pub(super) fn scenes(seed: u64, drains: usize) -> Vec<Scene> {
    let mut chance = Chance::of_seed(seed);
    let count = drains.div_ceil(DRAINS_A_SCENE);
    let mut scenes: Vec<Scene> = (1..=count).map(|number| scene(number, &mut chance)).collect();
    if let Some(last) = scenes.last_mut() {
        last.drains.truncate(drains - (count - 1) * DRAINS_A_SCENE);
    }
    scenes
}

fn scene(number: usize, chance: &mut Chance) -> Scene {
    let single = pods(1, chance);
    let replicas = 2 + chance.below(2);
    let set = pods(replicas, chance);
    let late = chance.one_in(4);
    let drains = (0..DRAINS_A_SCENE).map(|turn| drain(number, turn, late, chance)).collect();
    Scene { number, single, set, late, drains }
}

fn pods(replicas: usize, chance: &mut Chance) -> Pods {
    Pods { replicas, ready_after: Duration::from_millis(chance.of(&READY)), pre_stop: chance.of(&PRE_STOP) }
}

fn drain(scene: usize, turn: usize, late: bool, chance: &mut Chance) -> Drain {
    let target = match chance.below(10) {
        0..4 => Target::Single,
        4..8 => Target::Set,
        _ => Target::Busy,
    };
    // Once in a scene, and early, so that what it leaves behind is met by the drains after it.
    let target = if late && turn == 1 { Target::Late } else { target };
    let (target, setback) = match (target, chance.below(20)) {
        // It takes minutes, which a short soak does not have.
        (Target::Single | Target::Set, _) if turn == 0 && scene % 20 == 5 => (target, Some(Setback::Abandoned)),
        (Target::Single | Target::Set, 0..2) => (target, Some(Setback::GivenUp)),
        (Target::Single, 2..5) => (target, Some(Setback::Undo)),
        (Target::Single | Target::Set, 5..7) => (target, Some(Setback::Pause)),
        (Target::Single, 7) => (Target::Blocked, Some(Setback::Quota)),
        (Target::Set, 7) => (Target::Blocked, Some(Setback::Refused)),
        _ => (target, None),
    };
    Drain { target, setback, pick: chance.below(6), job: Duration::from_secs(chance.of(&JOBS)) }
}

/// The faults, without end.
#[derive(Debug)]
pub(super) struct Faults(Chance);

impl Faults {
    pub(super) fn of_seed(seed: u64) -> Self {
        Self(Chance::of_seed(seed ^ OF_FAULTS))
    }
}

impl Iterator for Faults {
    type Item = Fault;

    fn next(&mut self) -> Option<Fault> {
        let after = Duration::from_secs(self.0.of(&BETWEEN));
        let away = Duration::from_secs(self.0.of(&AWAY));
        let pause = Duration::from_secs(self.0.of(&PAUSES));
        let kind = match self.0.below(20) {
            0..4 => Kind::Leader,
            4 => Kind::LeaderTwice,
            5..7 => Kind::LeaderLost,
            7..9 => Kind::LeaderPaused(pause),
            9..14 => Kind::Replica,
            14..16 => Kind::Replicas,
            16 => Kind::Everything,
            17..19 => Kind::ApiServer(away),
            _ => Kind::ApiServerAndLeader(away),
        };
        Some(Fault { after, kind })
    }
}

#[cfg(test)]
mod tests;
