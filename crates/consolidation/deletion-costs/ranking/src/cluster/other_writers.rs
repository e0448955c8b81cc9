//! Detects other controllers that write deletion costs, and pauses Belay's writes where they are active.
//!
//! When another client changes a pod's value, Belay gives up that pod, which is enough for a manual edit. A controller
//! that keeps rewriting values would compete with Belay for every new pod. For example, Karpenter writes every minute
//! with the `PodDeletionCostManagement` feature gate. After repeated writes to several pods, Belay therefore pauses
//! for that node or ReplicaSet: it removes its remaining values and writes no new ones. Belay resumes when the other
//! controller has been quiet for the pause length, which doubles each time Belay has to pause again.
//!
//! The clock can be set back. Timestamps far in the future are then ignored, and do not extend a pause.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

/// Writes to this many pods in one period indicate a controller, if they span several ReplicaSets or bursts.
const MIN_PODS: usize = 3;

/// This many bursts indicate a controller. `kubectl annotate --selector` rewrites any number of pods, but only once,
/// whereas Karpenter writes again a minute later.
const MIN_BURSTS: usize = 2;

/// Writes closer together than this belong to one burst. Even a throttled command writes many times per second.
const BURST_GAP: SignedDuration = SignedDuration::from_secs(10);

/// A one-off command such as `kubectl annotate` writes hundreds of pods in this time. Without the limit, a controller
/// that writes continuously would be treated as a single burst.
const MAX_BURST_LENGTH: SignedDuration = SignedDuration::from_mins(1);

/// Caps a ten-minute pause at about ten hours, so that Belay notices a disabled controller within a day.
const MAX_DOUBLINGS: u32 = 6;

/// The object that a pause applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// A node, by name.
    Node(Arc<str>),
    /// A ReplicaSet, by UID.
    Set(Arc<str>),
}

/// The start or end of a pause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PauseChange {
    pub scope: Scope,
    /// The earliest end of the pause. `None` if Belay has resumed.
    pub until: Option<Timestamp>,
}

/// Writes observed from other controllers, and the resulting pauses.
#[derive(Clone, Debug, Default)]
pub(super) struct OtherWriters {
    writes: BTreeMap<Scope, ForeignWrites>,
    pauses: BTreeMap<Scope, PauseState>,
}

/// Recent writes by other clients in one scope.
#[derive(Clone, Debug, Default)]
struct ForeignWrites {
    /// Pods on which Belay's value was replaced or removed, each with its ReplicaSet and the time.
    pods: BTreeMap<Box<str>, (Box<str>, Timestamp)>,
    bursts: Vec<WriteBurst>,
}

/// Writes that occurred in quick succession.
#[derive(Clone, Copy, Debug)]
struct WriteBurst {
    from: Timestamp,
    to: Timestamp,
}

impl ForeignWrites {
    fn record(&mut self, write: ForeignWrite<'_>, period: SignedDuration, now: Timestamp) {
        self.pods
            .retain(|_, (_, written_at)| is_within(*written_at, period, now));
        self.bursts.retain(|burst| is_within(burst.to, period, now));

        if write.replaced_ours {
            self.pods.insert(write.pod.into(), (write.set.into(), now));
        }

        // Several bursts must fit in even the shortest period.
        let max_gap = BURST_GAP.min(period / 4);
        let max_length = MAX_BURST_LENGTH.min(period / 2);
        match self.bursts.last_mut() {
            Some(last)
                if is_within(last.to, max_gap, now) && is_within(last.from, max_length, now) =>
            {
                last.to = now;
            }
            _ => self.bursts.push(WriteBurst { from: now, to: now }),
        }
    }

    fn indicate_a_controller(&self, scope: &Scope) -> bool {
        let sets: BTreeSet<_> = self.pods.values().map(|(set, _)| set).collect();
        let looks_automated = match scope {
            // A node-oriented controller touches several workloads, whereas a manual edit targets one.
            Scope::Node(_) => sets.len() > 1,
            Scope::Set(_) => self.bursts.len() >= MIN_BURSTS,
        };
        self.pods.len() >= MIN_PODS && looks_automated
    }

    fn are_recent(&self, period: SignedDuration, now: Timestamp) -> bool {
        self.pods
            .values()
            .any(|(_, written_at)| is_within(*written_at, period, now))
    }
}

/// Returns whether `time` is within `period` of `now` in either direction. Another thread's time can be slightly ahead.
fn is_within(time: Timestamp, period: SignedDuration, now: Timestamp) -> bool {
    now.duration_since(time).abs() < period
}

/// The state of a pause in one scope.
#[derive(Clone, Copy, Debug)]
struct PauseState {
    /// How often Belay has paused, including this time. It determines the length of the pause.
    count: u32,
    until: Timestamp,
    is_over: bool,
}

/// A write to a pod's deletion cost by another client.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForeignWrite<'a> {
    pub(super) pod: &'a str,
    pub(super) node: Option<&'a str>,
    pub(super) set: &'a str,
    /// True if Belay's value was replaced or removed, false if the client changed a value that was not Belay's.
    pub(super) replaced_ours: bool,
}

impl OtherWriters {
    /// Records a write, and returns the pauses that it starts.
    pub(super) fn note(
        &mut self,
        write: ForeignWrite<'_>,
        period: SignedDuration,
        now: Timestamp,
    ) -> Vec<PauseChange> {
        let mut started = Vec::new();
        if let Some(node) = write.node {
            started.extend(self.record_in_scope(Scope::Node(node.into()), write, period, now));
        }
        started.extend(self.record_in_scope(Scope::Set(write.set.into()), write, period, now));
        started
    }

    /// Records a write in one scope. Extends the scope's active pause, or returns the pause that the write starts.
    fn record_in_scope(
        &mut self,
        scope: Scope,
        write: ForeignWrite<'_>,
        period: SignedDuration,
        now: Timestamp,
    ) -> Option<PauseChange> {
        if let Some(pause) = self.pauses.get_mut(&scope)
            && !pause.is_over
        {
            pause.until = pause_end(pause.count, period, now);
            return None;
        }

        // A write to a value that is not Belay's counts only after one that replaced Belay's value in this scope.
        if !write.replaced_ours && !self.writes.contains_key(&scope) {
            return None;
        }

        let recent_writes = self.writes.entry(scope.clone()).or_default();
        recent_writes.record(write, period, now);
        if !recent_writes.indicate_a_controller(&scope) {
            return None;
        }

        self.writes.remove(&scope);
        Some(self.start_pause(scope, period, now))
    }

    fn start_pause(&mut self, scope: Scope, period: SignedDuration, now: Timestamp) -> PauseChange {
        let count = match self.pauses.get(&scope) {
            Some(previous) => (previous.count + 1).min(MAX_DOUBLINGS + 1),
            None => 1,
        };
        let until = pause_end(count, period, now);

        let pause = PauseState {
            count,
            until,
            is_over: false,
        };
        self.pauses.insert(scope.clone(), pause);
        PauseChange {
            scope,
            until: Some(until),
        }
    }

    /// Ends expired pauses and returns them. Resets a scope's pause length once the scope has gone without a pause for
    /// as long as its next pause would last.
    pub(super) fn expire(&mut self, period: SignedDuration, now: Timestamp) -> Vec<PauseChange> {
        // If the clock was set back, a pause would otherwise last too long.
        for pause in self.pauses.values_mut() {
            let latest = if pause.is_over {
                now
            } else {
                pause_end(pause.count, period, now)
            };
            pause.until = pause.until.min(latest);
        }

        self.pauses.retain(|_, pause| {
            !pause.is_over || now < pause_end(pause.count + 1, period, pause.until)
        });
        self.writes
            .retain(|_, writes| writes.are_recent(period, now));

        let mut ended = Vec::new();
        for (scope, pause) in &mut self.pauses {
            if !pause.is_over && pause.until <= now {
                pause.is_over = true;
                ended.push(PauseChange {
                    scope: scope.clone(),
                    until: None,
                });
            }
        }
        ended
    }

    /// Returns whether Belay is paused in `scope`.
    pub(super) fn is_paused(&self, scope: &Scope) -> bool {
        self.pauses.get(scope).is_some_and(|pause| !pause.is_over)
    }

    /// Returns the number of nodes and the number of ReplicaSets for which Belay is paused.
    pub(super) fn count(&self) -> (usize, usize) {
        let active = self.pauses.iter().filter(|(_, pause)| !pause.is_over);
        let (nodes, sets): (Vec<_>, Vec<_>) =
            active.partition(|(scope, _)| matches!(scope, Scope::Node(_)));
        (nodes.len(), sets.len())
    }

    /// Returns when the next pause expires.
    pub(super) fn next_expiry(&self) -> Option<Timestamp> {
        self.pauses
            .values()
            .filter(|pause| !pause.is_over)
            .map(|pause| pause.until)
            .min()
    }
}

/// Returns when a pause that starts at `from` ends. The first pause lasts one `period`. Each later pause doubles the
/// length, up to [`MAX_DOUBLINGS`] times.
fn pause_end(pause_count: u32, period: SignedDuration, from: Timestamp) -> Timestamp {
    let doublings = pause_count.saturating_sub(1).min(MAX_DOUBLINGS);
    let length = period.saturating_mul(1 << doublings);
    from.saturating_add(length).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests;
