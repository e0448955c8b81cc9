//! Owns the order in which pods leave a node. [`nodes`] owns the order in which nodes start.
//!
//! `belay drain` and its forecast send the evictions, so they call [`next_steps`] after every change. Other clients
//! choose their own order ([`ClientOrder`]), and the webhook can only delay a pod ([`crate::pinned`]). All of them use
//! [`LastPod::waits_for`] for the pods that leave last.
//!
//! Pods leave in four stages. A pod waits only for an earlier stage, or for the replacements of its workload or its
//! [`application`]. So no pods wait for each other.
//!
//! 1. Handovers start.
//! 2. Pods whose eviction causes no outage leave when the handovers' replacements are scheduled.
//! 3. The other pods leave when the handed-over pods, which may need them, are gone.
//! 4. Pinned pods leave when all others are gone, because they are down until their node returns. Before a
//!    maintenance, they also wait for the [`load_balancers`].

pub mod application;
mod last;
pub mod load_balancers;
pub mod nodes;
pub mod recheck;
mod recovery;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use belay_core::quorum;

pub use self::last::{Activity, Cause, LastPod, Neighbor};
pub use self::recovery::{Observation, Patience, Prospect, RecoveryWatch, Shortage};
pub use self::state::{
    Consent, Handover, Peers, Pod, PodRules, Readiness, Recovery, State, Workload,
};
pub use crate::client_order::{ClientOrder, Group, GroupGracePeriods};

/// What to do with a pod now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Start or continue the pod's handover.
    HandOver,
    Evict,
    Wait(Wait),
    /// Stop the drain, because the eviction would cause harm that was not accepted, and waiting does not help.
    Stop(Harm),
}

/// What a pod waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Its own termination.
    Termination,
    /// The end of its task.
    Completion,
    /// It was ready a moment ago, and can be ready again.
    Readiness,
    /// A handover's replacement has no node yet, and this pod's replacement could take its capacity.
    Scheduling,
    /// A pod that is handed over is still on the node.
    Handovers,
    /// The pod is pinned, and the pod at this position is still on the node.
    Neighbor(usize),
    /// Its workload must recover first.
    Recovery(Harm),
    /// Another StatefulSet of its application must recover first.
    Peer,
}

/// What an eviction would do to the pod's workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    NoReadyPod,
    NoMajority,
    /// Another member of the StatefulSet is already unavailable.
    SecondMember,
}

/// Returns the next step for each of a node's pods. If only one of several pods can leave, the first one does.
pub fn next_steps(pods: &[Pod], workloads: &[Workload]) -> Vec<Step> {
    let mut counts: Vec<Counts<'_>> = workloads.iter().map(Counts::new).collect();
    for pod in pods {
        counts[pod.workload].add(pod);
    }
    let started: Vec<Option<Step>> = pods
        .iter()
        .map(|pod| own_step(pod, &counts[pod.workload]))
        .collect();
    let mut node = Node {
        awaited_neighbor: awaited_neighbor(pods).or_else(|| awaits_peer(pods, workloads)),
        disrupted: BTreeMap::new(),
        has_handover: false,
        has_unscheduled_handover: false,
    };
    for (pod, step) in pods.iter().zip(&started) {
        let (is_handed_over, is_scheduled) = match pod.state {
            State::Running => (
                step.is_some() && pod.rules.handover != Handover::Never,
                false,
            ),
            State::HandingOver { is_scheduled } | State::Held { is_scheduled } => {
                (true, is_scheduled)
            }
            State::Replaced => (true, true),
            State::Terminating { was_handed_over } => (was_handed_over, true),
            State::Finishing | State::Overdue => (false, true),
        };
        node.has_handover |= is_handed_over;
        node.has_unscheduled_handover |= is_handed_over && !is_scheduled;
    }
    let steps = pods.iter().zip(started);
    steps
        .map(|(pod, step)| step.unwrap_or_else(|| node.plain_step(pod, &mut counts[pod.workload])))
        .collect()
}

/// Returns the step of a pod that does not depend on its neighbors. `None` means that it needs a plain eviction.
fn own_step(pod: &Pod, counts: &Counts<'_>) -> Option<Step> {
    let is_last = counts.recovery.ready == 0;
    let needs_handover = match pod.rules.handover {
        Handover::Never => false,
        Handover::IfLast => is_last,
        Handover::Always | Handover::ByWebhook => true,
    };
    match (pod.state, pod.readiness) {
        (State::Terminating { .. } | State::Overdue, _) => Some(Step::Wait(Wait::Termination)),
        (State::Finishing, _) => Some(Step::Wait(Wait::Completion)),
        // The webhook would also allow the next request if its handover had failed.
        (State::Held { .. }, _) if is_last => Some(counts.wait_or_stop(Harm::NoReadyPod)),
        (State::Held { .. } | State::Replaced, _) if !is_last => Some(Step::Evict),
        (State::Running, Readiness::Ready) => needs_handover.then_some(Step::HandOver),
        (State::Running, Readiness::Interrupted) => {
            let is_only_pod = needs_handover && is_last && counts.ready_here == 0;
            (is_only_pod || counts.workload.members > 1).then_some(Step::Wait(Wait::Readiness))
        }
        (State::Running, Readiness::Unready | Readiness::Working) => None,
        (State::HandingOver { .. } | State::Held { .. } | State::Replaced, _) => {
            Some(Step::HandOver)
        }
    }
}

struct Node {
    awaited_neighbor: Option<usize>,
    /// For each application that loses a movable pod in these steps, the position of that pod's workload.
    disrupted: BTreeMap<usize, usize>,
    has_handover: bool,
    has_unscheduled_handover: bool,
}

impl Node {
    /// Decides the eviction of a pod without a handover, and counts it if it is due.
    fn plain_step(&mut self, pod: &Pod, counts: &mut Counts<'_>) -> Step {
        let is_harmless = match pod.readiness {
            Readiness::Ready => {
                !counts.loses_last_pod(pod.rules) && !counts.loses_majority(pod.rules)
            }
            Readiness::Working => false,
            Readiness::Interrupted => counts.ready_here + counts.recovery.ready > 0,
            Readiness::Unready => true,
        };
        if self.has_handover && !is_harmless {
            return Step::Wait(Wait::Handovers);
        }
        if self.has_unscheduled_handover {
            return Step::Wait(Wait::Scheduling);
        }

        let peers = counts.workload.peers;
        if matches!(pod.readiness, Readiness::Ready | Readiness::Interrupted) {
            if peers.is_some_and(|peers| self.has_recovering_peer(pod, peers)) {
                return Step::Wait(Wait::Peer);
            }
            if pod.rules.is_pinned
                && let Some(neighbor) = self.awaited_neighbor
            {
                return Step::Wait(Wait::Neighbor(neighbor));
            }
        }
        if pod.readiness != Readiness::Ready {
            return Step::Evict;
        }

        let step = counts.check(pod.rules);
        if step == Step::Evict {
            counts.evict(pod.rules);
            if !pod.rules.is_pinned
                && let Some(peers) = peers
            {
                self.disrupted.insert(peers.application, pod.workload);
            }
        }
        step
    }

    fn has_recovering_peer(&self, pod: &Pod, peers: Peers) -> bool {
        let disrupted = self.disrupted.get(&peers.application);
        peers.are_recovering || disrupted.is_some_and(|workload| *workload != pod.workload)
    }
}

/// Returns the position of a pod that waits for its application. A pinned pod that left now would be down for that wait.
fn awaits_peer(pods: &[Pod], workloads: &[Workload]) -> Option<usize> {
    pods.iter().position(|pod| {
        let peers = workloads[pod.workload].peers;
        pod.is_serving() && peers.is_some_and(|peers| peers.are_recovering)
    })
}

/// Returns the position of a pod that the pinned pods wait for.
fn awaited_neighbor(pods: &[Pod]) -> Option<usize> {
    pods.iter().position(|pod| {
        let activity = match pod.state {
            State::Running | State::Replaced => Activity::Queued(None),
            State::HandingOver { .. } | State::Held { .. } => Activity::Held(Cause::Handover),
            State::Finishing => Activity::Held(Cause::Busy),
            State::Terminating { .. } => Activity::Terminating,
            State::Overdue => return false,
        };
        let neighbor = Neighbor {
            activity,
            group: Group::Regular,
            is_pinned: pod.rules.is_pinned,
        };
        LastPod::default().waits_for(neighbor, ClientOrder::WithoutDaemons)
    })
}

/// A workload after the evictions that were decided so far.
struct Counts<'a> {
    workload: &'a Workload,
    recovery: Recovery,
    ready_here: u32,
    /// Those of them that are pinned.
    pinned_here: u32,
}

impl<'a> Counts<'a> {
    fn new(workload: &'a Workload) -> Self {
        Self {
            workload,
            recovery: workload.recovery,
            ready_here: 0,
            pinned_here: 0,
        }
    }

    fn add(&mut self, pod: &Pod) {
        if pod.is_serving() {
            self.ready_here += 1;
            self.pinned_here += u32::from(pod.rules.is_pinned);
        } else if (pod.state, pod.readiness) == (State::Running, Readiness::Interrupted)
            && self.workload.members > 1
        {
            self.recovery.missing = self.recovery.missing.max(1);
        }
    }

    fn evict(&mut self, rules: PodRules) {
        self.ready_here -= 1;
        if rules.is_pinned {
            self.pinned_here -= 1;
        } else if self.workload.members > 1 {
            self.recovery.missing += 1;
            self.recovery.is_stalled = false;
        }
    }

    /// Returns how many ready pods leave together with this one, including itself. The first needs the consent for all.
    fn leaving(&self, rules: PodRules) -> u32 {
        match self.workload.members {
            // The pods can share a volume or a lock, so that no replacement starts before all are gone.
            0 if rules.needs_ready_pod => self.ready_here,
            _ if rules.is_pinned => self.pinned_here,
            _ => 1,
        }
    }

    fn loses_last_pod(&self, rules: PodRules) -> bool {
        self.ready_here + self.recovery.ready <= self.leaving(rules)
    }

    fn loses_majority(&self, rules: PodRules) -> bool {
        let ready = (self.ready_here + self.recovery.ready - self.leaving(rules)) as usize;
        quorum::majority(self.workload.members as usize).is_some_and(|majority| ready < majority)
    }

    /// Decides whether the workload can lose a ready pod now.
    fn check(&self, rules: PodRules) -> Step {
        let Workload {
            members, consent, ..
        } = *self.workload;
        let Recovery {
            available,
            missing,
            is_stalled,
            ..
        } = self.recovery;
        let can_overlap = missing < rules.allowed_by_budget
            && self.ready_here + available - self.leaving(rules) > members / 2;
        let (harm, required) = if rules.needs_ready_pod && self.loses_last_pod(rules) {
            (Harm::NoReadyPod, Consent::Outage)
        } else if self.loses_majority(rules) {
            (Harm::NoMajority, Consent::LostMajority)
        } else if members > 1 && missing > 0 && !can_overlap {
            (Harm::SecondMember, Consent::MissingMember)
        } else {
            return Step::Evict;
        };
        let is_unavoidable = missing == 0 || is_stalled;
        if is_unavoidable && consent >= required {
            Step::Evict
        } else {
            self.wait_or_stop(harm)
        }
    }

    fn wait_or_stop(&self, harm: Harm) -> Step {
        if self.recovery.is_stalled {
            Step::Stop(harm)
        } else {
            Step::Wait(Wait::Recovery(harm))
        }
    }
}
