//! A StatefulSet without a budget keeps its majority, while its other members make progress.

use std::collections::{BTreeMap, BTreeSet};

use belay_holds::answer::Allowed;
use belay_holds::handover::wait::stall_wait;
use belay_holds::node_removal::NodeRemoval;
use belay_holds::policy::{MAX_MIN_READY_SECONDS, Skipped};
use belay_holds::time::{LONGEST_STARTUP, later};
use belay_holds::view::{PodView, expected_startup};
use belay_kube_rules::quorum::majority;
use jiff::Timestamp;

use super::{DefaultInputs, exempt};
use crate::members::{Condition, Departures, Member, MemberCheck, Members, StatefulSet, ordinal};
use crate::rule::State;
use crate::verdict::{StateReason, Verdict};

/// The StatefulSet of a pod.
#[derive(Clone, Debug)]
pub struct SetInputs<'a> {
    pub set: &'a StatefulSet,
    pub is_opted_out: bool,
    /// A PodDisruptionBudget selects its pods.
    pub has_budget: bool,
    /// How long the probes of its pod template allow a pod to start.
    pub declared_startup_seconds: u32,
    /// Its pods, by ordinal.
    pub pods: BTreeMap<u32, &'a PodView>,
    /// The members that are unschedulable, and whose last node is still being drained.
    pub stranded: BTreeSet<u32>,
}

/// Returns how many of a StatefulSet's members must remain available. Two members have no majority to spare, so they
/// keep one.
pub fn required_members(replicas: usize) -> usize {
    majority(replicas).unwrap_or(1)
}

pub(super) fn evaluate(
    inputs: &DefaultInputs<'_>,
    set_inputs: &SetInputs<'_>,
    departures: &Departures,
    now: Timestamp,
) -> Verdict {
    let set = set_inputs.set;
    let is_desired = ordinal(&inputs.pod.name).is_some_and(|own| set.ordinals.contains(&own));
    if !is_desired || set.is_terminating {
        return exempt(Allowed::NotProtected);
    }
    if set.ordinals.len() == 1 {
        return inputs.skip(Skipped::SingleMember);
    }
    if set_inputs.has_budget {
        return exempt(Allowed::LeftToBudget);
    }

    let members: Members = set_inputs
        .pods
        .iter()
        .map(|(ordinal, pod)| (*ordinal, Member::from(*pod)))
        .collect();
    let check = MemberCheck {
        pod_name: &inputs.pod.name,
        set,
        members: &members,
        departures,
        min_ready_seconds: set.min_ready_seconds.min(MAX_MIN_READY_SECONDS.into()),
        now,
    };
    let idle = |reason| Verdict {
        state: State::Idle,
        reason,
        changes_at: None,
    };

    let required = required_members(set.ordinals.len());
    let remaining = check
        .available()
        .filter(|ordinal| !departures.on_removed_nodes.contains(ordinal));
    if remaining.count() >= required {
        return idle(StateReason::MajorityRemains);
    }
    if check.available().count() >= required {
        return idle(StateReason::MajorityKept);
    }

    let progress = Progress {
        inputs,
        set_inputs,
        members: &members,
        now,
    };
    let wait = check.wait(|ordinal, member| progress.until(ordinal, member));
    Verdict::of_members(wait).unwrap_or_else(|| idle(StateReason::NoneTrue))
}

struct Progress<'a> {
    inputs: &'a DefaultInputs<'a>,
    set_inputs: &'a SetInputs<'a>,
    members: &'a Members,
    now: Timestamp,
}

impl Progress<'_> {
    /// Returns until when an unavailable member makes progress if nothing changes. The limits are those of a handover.
    fn until(&self, ordinal: u32, member: Member) -> Timestamp {
        let stall = stall_wait(self.inputs.stranded_since.is_some());
        let Some(pod) = self.set_inputs.pods.get(&ordinal) else {
            // The StatefulSet controller can create the pod only after another member's last step.
            let steps = self.members.values().map(|other| other.since);
            return later(steps.fold(member.since, Timestamp::max), stall);
        };

        match (member.condition, pod.startup.underway()) {
            (Condition::Ready, _) => Timestamp::MAX,
            (Condition::Terminating, _) => later(pod.shutdown.deadline(), stall),
            (Condition::Unscheduled, _) => self.awaits_node_until(ordinal, pod),
            (_, Some(starting)) if starting.is_failing => later(starting.since, stall),
            (_, starting) => {
                let since = starting.map_or(member.since, |it| it.since.max(member.since));
                let observed = self.inputs.pod.startup.duration();
                let expected = expected_startup(observed, self.set_inputs.declared_startup_seconds);
                later(since, expected.max(stall))
            }
        }
    }

    fn awaits_node_until(&self, ordinal: u32, pod: &PodView) -> Timestamp {
        let removal = self.inputs.removal;
        let is_nominated = pod.startup.underway().is_some_and(|it| it.is_nominated);
        if is_nominated || removal.is_some_and(NodeRemoval::is_by_autoscaler) {
            return later(pod.created_at, LONGEST_STARTUP);
        }

        // A node group can add a node instead.
        let can_grow = removal.is_some_and(|removal| removal.traits.is_in_node_group);
        if self.set_inputs.stranded.contains(&ordinal) && !can_grow {
            return pod.created_at.min(self.now);
        }

        // The next drain usually starts as soon as the member's node has returned, before the scheduler binds the pod.
        let since = pod.created_at.max(self.inputs.wait_started_at(self.now));
        later(since, stall_wait(false))
    }
}
