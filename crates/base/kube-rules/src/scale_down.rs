//! Reimplements the order in which Kubernetes deletes a ReplicaSet's pods.
//!
//! Source: Kubernetes 1.37, `pkg/controller/controller_utils.go` (`ActivePodsWithRanks`) and
//! `pkg/controller/replicaset/replica_set.go` (`getPodsRankedByRelatedPodsOnSameNode`). `tests/oracles` compares this
//! module with that code.
//!
//! The upstream comparison is not transitive. Among pods whose ages have the same magnitude, those that became ready at
//! exactly the same time are compared by restarts and age, and all others by UID, so three pods can form a cycle. The
//! result then depends on the input order, so such pods are returned as one unordered [batch](order).

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::PodPhase;

/// What the order depends on.
#[derive(Clone, Copy, Debug)]
pub struct Pod<'a> {
    pub uid: &'a str,
    /// `None` until the pod is bound.
    pub node: Option<&'a str>,
    pub phase: PodPhase,
    pub is_terminating: bool,
    pub readiness: Readiness,
    /// The deletion cost.
    pub cost: i32,
    /// The highest restart count of the pod's containers.
    pub restarts: i32,
    /// The highest restart count of the pod's sidecars.
    pub sidecar_restarts: i32,
    pub created: Timestamp,
}

impl Pod<'_> {
    /// Returns whether the ReplicaSet controller counts the pod (`pkg/controller`, `IsPodActive`).
    fn is_active(&self) -> bool {
        !self.is_terminating && !self.phase.is_finished()
    }
}

/// The `Ready` condition, with its last transition time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready(Option<Timestamp>),
    /// The condition is false or missing. If it is missing, the time is when the pod was bound.
    NotReady(Option<Timestamp>),
}

/// Parses a cost like Kubernetes (`pkg/apis/core/helper`, `GetDeletionCostFromPodAnnotations`): 32 bits, and no plus
/// sign or padding zero as the first character. Returns `None` for anything else, which Kubernetes treats as 0.
pub fn parse_cost(text: &str) -> Option<i32> {
    let is_canonical = match text.as_bytes() {
        [b'0'] | [b'1'..=b'9', ..] => true,
        [b'-', rest @ ..] => rest.first().is_some_and(u8::is_ascii_digit),
        _ => false,
    };
    if is_canonical {
        text.parse().ok()
    } else {
        None
    }
}

/// Returns indexes into `pods` in the order in which a scale-down deletes them, in batches. The order within a batch is
/// undefined. Inactive pods are omitted, because a scale-down does not count them.
///
/// `pods` belong to one ReplicaSet, and `related` to the other ReplicaSets of its Deployment.
pub fn order(pods: &[Pod<'_>], related: &[Pod<'_>], now: Timestamp) -> Vec<Vec<usize>> {
    let mut pods_per_node: BTreeMap<Option<&str>, usize> = BTreeMap::new();
    for pod in pods.iter().chain(related).filter(|pod| pod.is_active()) {
        *pods_per_node.entry(pod.node).or_default() += 1;
    }

    let mut entries: Vec<SortEntry<'_>> = pods
        .iter()
        .enumerate()
        .filter(|(_, pod)| pod.is_active())
        .map(|(index, pod)| {
            let colocated = pods_per_node.get(&pod.node).copied().unwrap_or_default();
            SortEntry::new(index, Class::new(pod, colocated), pod, now)
        })
        .collect();
    entries.sort_by(|one, other| {
        one.magnitudes()
            .cmp(&other.magnitudes())
            .then_with(|| one.pod.uid.cmp(other.pod.uid))
    });

    entries
        .chunk_by(|one, other| one.magnitudes() == other.magnitudes())
        .flat_map(split_into_batches)
        .collect()
}

/// The criteria that are compared before any time, in order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Class {
    is_bound: bool,
    phase: u8,
    is_ready: bool,
    cost: i32,
    /// The number of the workload's pods on the same node.
    colocated: Reverse<usize>,
}

impl Class {
    fn new(pod: &Pod<'_>, colocated: usize) -> Self {
        Self {
            is_bound: pod.node.is_some(),
            phase: phase_order(pod.phase),
            is_ready: matches!(pod.readiness, Readiness::Ready(_)),
            cost: pod.cost,
            colocated: Reverse(colocated),
        }
    }
}

fn phase_order(phase: PodPhase) -> u8 {
    match phase {
        PodPhase::Pending | PodPhase::Succeeded | PodPhase::Failed => 0,
        PodPhase::Unknown => 1,
        PodPhase::Running => 2,
    }
}

/// A pod with its sort keys.
struct SortEntry<'a> {
    index: usize,
    class: Class,
    pod: &'a Pod<'a>,
    /// When the pod became ready, and the magnitude of that age. `None` if the pod is not ready.
    ready: Option<(Option<Timestamp>, Magnitude)>,
    created: Magnitude,
}

/// The magnitude of an age. A missing time sorts first, then younger before older.
type Magnitude = Option<i64>;

/// See [`SortEntry::magnitudes`].
type Magnitudes = (
    Class,
    Option<Magnitude>,
    Option<(Reverse<i32>, Reverse<i32>, Magnitude)>,
);

impl<'a> SortEntry<'a> {
    fn new(index: usize, class: Class, pod: &'a Pod<'a>, now: Timestamp) -> Self {
        let ready = match pod.readiness {
            Readiness::Ready(since) => Some((since, since.map(|since| magnitude(since, now)))),
            Readiness::NotReady(_) => None,
        };
        Self {
            index,
            class,
            pod,
            ready,
            created: Some(magnitude(pod.created, now)),
        }
    }

    /// Returns the transitive part of the sort key. Cycles occur only among pods for which it is equal.
    fn magnitudes(&self) -> Magnitudes {
        match self.ready {
            Some((_, ready)) => (self.class, Some(ready), None),
            None => {
                let (restarts, sidecar_restarts) = self.restarts();
                (
                    self.class,
                    None,
                    Some((restarts, sidecar_restarts, self.created)),
                )
            }
        }
    }

    fn restarts(&self) -> (Reverse<i32>, Reverse<i32>) {
        (
            Reverse(self.pod.restarts),
            Reverse(self.pod.sidecar_restarts),
        )
    }

    /// Returns the time that is compared first. If it differs, the UID decides.
    fn time(&self) -> Option<Timestamp> {
        match self.ready {
            Some((since, _)) => since,
            None => Some(self.pod.created),
        }
    }

    /// Compares two pods with equal magnitudes. Returns `Equal` if neither sorts before the other.
    fn compare(&self, other: &Self) -> Ordering {
        if self.time() != other.time() {
            return self.pod.uid.cmp(other.pod.uid);
        }

        let by_restarts = self.restarts().cmp(&other.restarts());
        if by_restarts.is_ne() || self.pod.created == other.pod.created {
            return by_restarts;
        }

        self.created
            .cmp(&other.created)
            .then_with(|| self.pod.uid.cmp(other.pod.uid))
    }
}

/// Returns the base-2 logarithm of an age in nanoseconds, rounded down, or -1 if the age is not positive.
///
/// Kubernetes uses a floating-point logarithm, which rounds up within a few nanoseconds below a power of two.
fn magnitude(since: Timestamp, now: Timestamp) -> i64 {
    let age = now.duration_since(since).as_nanos();
    u128::try_from(age)
        .ok()
        .and_then(u128::checked_ilog2)
        .map_or(-1, i64::from)
}

/// Splits pods with equal magnitudes, sorted by UID, wherever all pods on one side sort before all on the other.
fn split_into_batches(tied: &[SortEntry<'_>]) -> Vec<Vec<usize>> {
    let mut times: Vec<_> = tied.iter().map(SortEntry::time).collect();
    times.sort_unstable();
    if times.windows(2).all(|pair| pair[0] != pair[1]) {
        // All times differ, so the UID alone decides.
        return tied.iter().map(|entry| vec![entry.index]).collect();
    }

    let sorts_before = |one: usize, other: usize| tied[one].compare(&tied[other]) == Ordering::Less;
    let indexes = || 0..tied.len();
    // A pod that sorts before all pods of a later batch wins more comparisons than any of them.
    let wins: Vec<_> = indexes()
        .map(|one| indexes().filter(|&other| sorts_before(one, other)).count())
        .collect();
    let mut by_wins: Vec<_> = indexes().collect();
    by_wins.sort_by_key(|&one| Reverse(wins[one]));

    let mut batches = Vec::new();
    let mut current = Vec::new();
    // The number of pairs in which a visited pod sorts before an unvisited one.
    let mut ordered_pairs = 0;
    for (count, &one) in by_wins.iter().enumerate() {
        let before = &by_wins[..count];
        let after = &by_wins[count + 1..];
        ordered_pairs -= before
            .iter()
            .filter(|&&other| sorts_before(other, one))
            .count();
        ordered_pairs += after
            .iter()
            .filter(|&&other| sorts_before(one, other))
            .count();

        current.push(tied[one].index);
        let all_pairs = (count + 1) * after.len();
        if ordered_pairs == all_pairs {
            batches.push(std::mem::take(&mut current));
        }
    }
    batches
}
