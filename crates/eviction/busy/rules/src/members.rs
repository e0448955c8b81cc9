//! Finds the member of a StatefulSet that a pod's eviction waits for.
//!
//! Availability is computed from the pods, because the StatefulSet's status lags behind an eviction.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;

use super::fields::Fields;
use super::objects::Owner;
use belay_holds::time::later;
use belay_holds::view::PodView;

/// The StatefulSet's field whose last write shows since when a member has been missing.
pub const POD_COUNT_FIELD: &str = "status.replicas";

/// The existing pods of one StatefulSet, by ordinal.
pub type Members = BTreeMap<u32, Member>;

/// A pod of a StatefulSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub condition: Condition,
    /// When the pod entered this condition.
    pub since: Timestamp,
}

impl From<&PodView> for Member {
    fn from(pod: &PodView) -> Self {
        let (condition, since) = match pod.ready_since {
            // A deletion starts a new recovery, even if the pod was down before.
            _ if pod.terminating => (Condition::Terminating, pod.shutdown.started_at()),
            Some(since) => (Condition::Ready, since),
            None if pod.node.is_none() => (Condition::Unscheduled, pod.created_at),
            None => (
                Condition::NotReady,
                pod.unready_since.unwrap_or(pod.created_at),
            ),
        };
        Self { condition, since }
    }
}

/// The ordinals of the other ready members that are being drained.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Departures {
    /// Their nodes have a hard removal signal.
    pub on_removed_nodes: BTreeSet<u32>,
    /// They are held, and their turn comes before the pod's. They can be evicted at any time.
    pub ahead: BTreeSet<u32>,
}

/// The progress of a member's recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Available, but [ahead](Departures::ahead) of the pod.
    Leaving,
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
            Self::Leaving
            | Self::Terminating
            | Self::Missing
            | Self::Unscheduled
            | Self::NotReady => max_busy,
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
            Condition::Leaving => f.write_str("is evicted first"),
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
    /// No member is awaited, because this one has been unavailable for too long.
    Overdue(Unavailable),
}

/// What determines which members a StatefulSet should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSet {
    pub name: Box<str>,
    /// The desired ordinals. A pod outside this range is being removed by a scale-down, and does not return.
    pub ordinals: Range<u32>,
    pub min_ready_seconds: i64,
    /// `podManagementPolicy` is `Parallel`.
    pub is_parallel: bool,
    pub is_terminating: bool,
    /// `status.replicas` and when it was written, unless the status is older than the spec.
    pub pod_count: Option<(usize, Timestamp)>,
}

impl StatefulSet {
    /// Returns `None` if the object cannot be parsed.
    pub(super) fn from_owner(owner: &Owner) -> Option<Self> {
        let Object {
            metadata,
            spec,
            status,
        } = Object::deserialize(&owner.object).ok()?;
        let counted_at = owner.written.get(POD_COUNT_FIELD);
        let is_observed = status.observed_generation == metadata.generation;
        let start = spec.ordinals.start;

        Some(Self {
            name: owner.name.clone(),
            ordinals: start..start.saturating_add(spec.replicas),
            min_ready_seconds: spec.min_ready_seconds,
            is_parallel: spec.pod_management_policy == "Parallel",
            is_terminating: owner.terminating,
            pod_count: counted_at.and_then(|at| is_observed.then_some((status.replicas, *at))),
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    metadata: Metadata,
    spec: Spec,
    status: Status,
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

/// Returns whether a member waits for the held pod's node. The pod then waits for no turn, because the members that are
/// ahead of it wait for that member.
pub(super) fn needs_same_node(members: &Members) -> bool {
    members
        .values()
        .any(|member| member.condition == Condition::NeedsSameNode)
}

/// The check of the members other than `pod_name`.
pub(super) struct MemberCheck<'a> {
    pub(super) pod_name: &'a str,
    pub(super) set: &'a StatefulSet,
    pub(super) members: &'a Members,
    pub(super) departures: &'a Departures,
    /// How long a member must be ready before it is available.
    pub(super) min_ready_seconds: i64,
    pub(super) now: Timestamp,
}

impl MemberCheck<'_> {
    /// Returns the ordinals of the members that are available, and not about to leave.
    pub(super) fn available(&self) -> impl Iterator<Item = u32> {
        self.others()
            .filter(|(ordinal, member)| {
                self.is_available(*member) && !self.departures.ahead.contains(ordinal)
            })
            .map(|(ordinal, _)| ordinal)
    }

    /// Waits for the first unavailable member that is not *stuck*. A member is stuck if it needs this pod's node, or from the
    /// time that `overdue_at` returns for it.
    pub(super) fn wait(&self, overdue_at: impl Fn(u32, Member) -> Timestamp) -> MemberWait {
        if self.set.is_terminating {
            return MemberWait::None;
        }

        let mut overdue = Vec::new();
        let mut first_stuck = None;
        for (ordinal, member) in self.others() {
            if self.is_available(member) {
                continue;
            }

            if member.condition != Condition::NeedsSameNode {
                let limit = overdue_at(ordinal, member);
                if self.now < limit {
                    let until = self.available_at(member).map_or(limit, |at| at.min(limit));
                    return MemberWait::For(self.unavailable(
                        ordinal,
                        member.condition,
                        Some(until),
                    ));
                }
                overdue.push(self.unavailable(ordinal, member.condition, Some(limit)));
            }
            first_stuck.get_or_insert(ordinal);
        }

        if let Some(ordinal) = self.first_missing(first_stuck) {
            let condition = Condition::Missing;
            let since = self.missing_since();
            let until = since.map(|since| overdue_at(ordinal, Member { condition, since }));
            let missing = self.unavailable(ordinal, condition, until);
            if until.is_none_or(|until| self.now < until) {
                return MemberWait::For(missing);
            }
            overdue.push(missing);
        }

        if let Some(ordinal) = self.departures.ahead.first()
            && !needs_same_node(self.members)
        {
            return MemberWait::For(self.unavailable(*ordinal, Condition::Leaving, None));
        }
        let last_overdue = overdue.into_iter().max_by_key(|member| member.until);
        last_overdue.map_or(MemberWait::None, MemberWait::Overdue)
    }

    fn others(&self) -> impl Iterator<Item = (u32, Member)> {
        let own = ordinal(self.pod_name);
        self.members
            .range(self.set.ordinals.clone())
            .map(|(ordinal, member)| (*ordinal, *member))
            .filter(move |(ordinal, _)| Some(*ordinal) != own)
    }

    /// Returns `None` unless the member is ready.
    fn available_at(&self, member: Member) -> Option<Timestamp> {
        let min_ready = Condition::Ready.longest_wait(self.min_ready_seconds, SignedDuration::MAX);
        (member.condition == Condition::Ready).then(|| later(member.since, min_ready))
    }

    /// Without `minReadySeconds`, a node's clock that is ahead does not delay a member.
    fn is_available(&self, member: Member) -> bool {
        self.available_at(member)
            .is_some_and(|at| self.min_ready_seconds == 0 || self.now >= at)
    }

    /// Returns the first other member that does not exist, but can be created.
    fn first_missing(&self, first_stuck: Option<u32>) -> Option<u32> {
        // With `OrderedReady`, a pod is created only after all lower ordinals are available.
        let mut expected = self.set.ordinals.clone();
        if !self.set.is_parallel
            && let Some(stuck) = first_stuck
        {
            expected.end = stuck;
        }

        let own = ordinal(self.pod_name);
        expected.find(|ordinal| Some(*ordinal) != own && !self.members.contains_key(ordinal))
    }

    /// A missing pod has no timestamp, but a status that counts the current pods was written after its deletion.
    fn missing_since(&self) -> Option<Timestamp> {
        let (count, counted_at) = self.set.pod_count?;
        (count == self.members.len()).then_some(counted_at)
    }

    fn unavailable(
        &self,
        ordinal: u32,
        condition: Condition,
        until: Option<Timestamp>,
    ) -> Unavailable {
        Unavailable {
            name: format!("{}-{ordinal}", self.set.name),
            condition,
            min_ready_seconds: self.min_ready_seconds,
            until,
        }
    }
}
