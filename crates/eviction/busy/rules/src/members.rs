//! Finds the member of a StatefulSet that a pod's eviction waits for.
//!
//! Availability is computed from the pods, because the StatefulSet's status lags behind an eviction.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

use super::fields::Fields;
use super::objects::Owner;
use belay_holds::time::later;

/// The StatefulSet's field whose last write shows since when a member has been missing.
pub(super) const POD_COUNT_FIELD: &str = "status.replicas";

/// The existing pods of one StatefulSet, by ordinal.
pub type Members = BTreeMap<u32, Member>;

/// A pod of a StatefulSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub condition: Condition,
    /// When the pod entered this condition.
    pub since: Timestamp,
}

/// The progress of a member's recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Terminating,
    Missing,
    Unscheduled,
    /// Unscheduled, and able to run only on the node of the pod being evicted. Only a live read shows this.
    NeedsSameNode,
    NotReady,
    Ready,
}

impl Condition {
    /// Returns how long other members wait for a member that remains in this condition.
    pub fn longest_wait(self, min_ready_seconds: i64, max_busy: SignedDuration) -> SignedDuration {
        match self {
            // The time of the Ready condition is truncated to a whole second.
            Self::Ready if min_ready_seconds > 0 => {
                SignedDuration::from_secs(min_ready_seconds.saturating_add(1)).min(max_busy)
            }
            Self::Ready | Self::NeedsSameNode => SignedDuration::ZERO,
            Self::Terminating | Self::Missing | Self::Unscheduled | Self::NotReady => max_busy,
        }
    }
}

/// A member that is not available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unavailable {
    pub name: String,
    pub condition: Condition,
    min_ready_seconds: i64,
    /// When the wait for the member ends unless an object changes. `None` if only the hold's deadline ends it.
    pub until: Option<Timestamp>,
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StatefulSet member {}, which ", self.name)?;
        match self.condition {
            Condition::Terminating => f.write_str("is terminating"),
            Condition::Missing => f.write_str("is missing"),
            Condition::Unscheduled | Condition::NeedsSameNode => {
                f.write_str("is not ready and has no node")
            }
            Condition::NotReady => f.write_str("is not ready"),
            Condition::Ready => write!(
                f,
                "has not been ready for minReadySeconds ({}s)",
                self.min_ready_seconds
            ),
        }
    }
}

/// The result of checking the other members.
pub(super) enum MemberWait {
    /// The StatefulSet is being deleted, or every other member is available or cannot recover before the pod's node is
    /// drained.
    None,
    For(Unavailable),
    /// No member is awaited, because this one has been unavailable for longer than `maxBusy`.
    Overdue(Unavailable),
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StatefulSet {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

impl StatefulSet {
    /// Returns the desired ordinals. A pod outside this range is being removed by a scale-down, and does not return.
    fn desired_ordinals(&self) -> Range<u32> {
        let start = self.spec.ordinals.start;
        start..start.saturating_add(self.spec.replicas)
    }

    /// Returns whether the status is up to date, and counts exactly these pods.
    fn has_counted(&self, members: &Members) -> bool {
        self.status.replicas == members.len()
            && self.status.observed_generation == self.metadata.generation
    }
}

#[derive(Default, Deserialize)]
struct Metadata {
    generation: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    replicas: u32,
    min_ready_seconds: i64,
    ordinals: Ordinals,
    pod_management_policy: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Ordinals {
    start: u32,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Status {
    replicas: usize,
    observed_generation: Option<i64>,
}

/// Selects the StatefulSet's fields that this module and the live read of members need.
pub(super) fn keep_owner_fields(fields: &mut Fields) {
    fields.keep(&["metadata", "generation"]);
    fields.keep(&["spec", "replicas"]);
    fields.keep(&["spec", "minReadySeconds"]);
    fields.keep(&["spec", "ordinals"]);
    fields.keep(&["spec", "podManagementPolicy"]);
    fields.keep(&["spec", "selector"]);
    fields.keep(&["status", "replicas"]);
    fields.keep(&["status", "observedGeneration"]);
}

/// Returns the ordinal in the name of a StatefulSet's pod.
pub fn ordinal(pod_name: &str) -> Option<u32> {
    let (_, suffix) = pod_name.rsplit_once('-')?;
    suffix.parse().ok()
}

/// Checks the members other than `pod_name`. Returns `None` if the StatefulSet cannot be parsed.
pub(super) fn check(
    pod_name: &str,
    owner: &Owner,
    members: &Members,
    max_busy: SignedDuration,
    now: Timestamp,
) -> Option<MemberWait> {
    let set = StatefulSet::deserialize(&owner.object).ok()?;
    if owner.terminating {
        return Some(MemberWait::None);
    }

    let own_ordinal = ordinal(pod_name);
    let min_ready_seconds = set.spec.min_ready_seconds;
    let min_ready = Condition::Ready.longest_wait(min_ready_seconds, SignedDuration::MAX);
    let unavailable = |ordinal: u32, condition, until| Unavailable {
        name: format!("{}-{ordinal}", owner.name),
        condition,
        min_ready_seconds,
        until,
    };

    // Wait for the first unavailable member that is not *stuck*. A member is stuck if it needs this pod's node, or has
    // been in its condition for `maxBusy`.
    let mut overdue = Vec::new();
    let mut first_stuck = None;
    for (&ordinal, &Member { condition, since }) in members.range(set.desired_ordinals()) {
        let is_available = condition == Condition::Ready
            && (min_ready_seconds == 0 || now >= later(since, min_ready));
        if Some(ordinal) == own_ordinal || is_available {
            continue;
        }

        if condition != Condition::NeedsSameNode {
            let overdue_at = later(since, max_busy);
            if now < overdue_at {
                let until = later(since, condition.longest_wait(min_ready_seconds, max_busy));
                return Some(MemberWait::For(unavailable(
                    ordinal,
                    condition,
                    Some(until),
                )));
            }
            overdue.push(unavailable(ordinal, condition, Some(overdue_at)));
        }
        first_stuck.get_or_insert(ordinal);
    }

    // With `OrderedReady`, a pod is created only after all lower ordinals are available.
    let mut expected = set.desired_ordinals();
    if set.spec.pod_management_policy != "Parallel"
        && let Some(stuck) = first_stuck
    {
        expected.end = stuck;
    }

    let first_missing =
        expected.find(|ordinal| Some(*ordinal) != own_ordinal && !members.contains_key(ordinal));
    if let Some(ordinal) = first_missing {
        // A missing pod has no timestamp, but a status that counts the current pods was written after its deletion.
        let until = match owner.written.get(POD_COUNT_FIELD) {
            Some(&counted_at) if set.has_counted(members) => Some(later(counted_at, max_busy)),
            _ => None,
        };
        let missing = unavailable(ordinal, Condition::Missing, until);
        if until.is_none_or(|until| now < until) {
            return Some(MemberWait::For(missing));
        }
        overdue.push(missing);
    }

    let last_overdue = overdue.into_iter().max_by_key(|member| member.until);
    Some(last_overdue.map_or(MemberWait::None, MemberWait::Overdue))
}
