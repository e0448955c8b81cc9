//! Other controllers that write deletion costs, and where Belay leaves the field to them.
//!
//! A value that somebody changes is theirs, pod by pod; that is all that an edit by hand needs. A controller that
//! rewrites values as often as they are written (Karpenter's own, behind its gate `PodDeletionCostManagement`, writes
//! each minute) would turn that into a fight over every new pod. So where it is seen at work on several pods, and again,
//! Belay stands down for that node, or that ReplicaSet, for a while: it takes its other values away and writes none. It
//! comes back when the other has been still for the length of that while, which doubles with each time that it was
//! wrong.
//!
//! The clock may be set back. A time that is far ahead then says nothing, and no while lasts longer for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

/// On so many pods within one period is no edit by hand, if they are of several ReplicaSets or it was not all at once.
const PODS: usize = 3;

/// At so many moments. `kubectl annotate --selector` rewrites any number of pods, but once; Karpenter comes again the
/// next minute.
const MOMENTS: usize = 2;

/// What follows within that time is of the same moment: a command's writes come many a second, even where they are
/// throttled.
const PAUSE: SignedDuration = SignedDuration::from_secs(10);

/// No moment is longer: by then a command has written hundreds of pods, and a controller may write without a pause.
const LONGEST_MOMENT: SignedDuration = SignedDuration::from_mins(1);

/// A while doubles at most so often: ten minutes become ten hours, and a controller that was switched off is noticed
/// within a day.
const MOST_DOUBLINGS: u32 = 6;

/// Where Belay stands down.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// A node, by name.
    Node(Arc<str>),
    /// A ReplicaSet, by UID.
    Set(Arc<str>),
}

/// Belay stands down somewhere, or is back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandDown {
    /// Where.
    pub scope: Scope,
    /// Until when at least, where it stands down; absent where it is back.
    pub until: Option<Timestamp>,
}

/// What was seen of other controllers.
#[derive(Clone, Debug, Default)]
pub(super) struct OtherWriters {
    signs: BTreeMap<Scope, ForeignWrites>,
    scopes: BTreeMap<Scope, StandDownPeriod>,
}

/// What was seen somewhere lately.
#[derive(Clone, Debug, Default)]
struct ForeignWrites {
    /// Pods on which a value of ours was replaced or taken away, of which ReplicaSet each is, and when.
    pods: BTreeMap<Box<str>, (Box<str>, Timestamp)>,
    moments: Vec<WriteBurst>,
}

/// Signs that came one right after the other.
#[derive(Clone, Copy, Debug)]
struct WriteBurst {
    from: Timestamp,
    to: Timestamp,
}

impl ForeignWrites {
    fn note(&mut self, sign: ForeignWrite<'_>, period: SignedDuration, now: Timestamp) {
        self.pods.retain(|_, (_, at)| is_within(*at, period, now));
        self.moments.retain(|moment| is_within(moment.to, period, now));
        if sign.replaced_ours {
            self.pods.insert(sign.pod.into(), (sign.set.into(), now));
        }
        // Several moments have to fit into the shortest of periods.
        let (pause, longest) = (PAUSE.min(period / 4), LONGEST_MOMENT.min(period / 2));
        match self.moments.last_mut() {
            Some(last) if is_within(last.to, pause, now) && is_within(last.from, longest, now) => last.to = now,
            _ => self.moments.push(WriteBurst { from: now, to: now }),
        }
    }

    fn indicate_a_controller(&self, scope: &Scope) -> bool {
        let sets: BTreeSet<_> = self.pods.values().map(|(set, _)| set).collect();
        let is_no_edit = match scope {
            // What goes by nodes is about nodes: an edit by hand is about a workload.
            Scope::Node(_) => sets.len() > 1,
            Scope::Set(_) => self.moments.len() >= MOMENTS,
        };
        self.pods.len() >= PODS && is_no_edit
    }

    fn are_recent(&self, period: SignedDuration, now: Timestamp) -> bool {
        self.pods.values().any(|(_, at)| is_within(*at, period, now))
    }
}

/// Not as long ago as that, nor as far ahead: one thread's time may be a moment ahead of another's.
fn is_within(at: Timestamp, period: SignedDuration, now: Timestamp) -> bool {
    now.duration_since(at).abs() < period
}

/// How long Belay stands down somewhere.
#[derive(Clone, Copy, Debug)]
struct StandDownPeriod {
    times: u32,
    until: Timestamp,
    is_over: bool,
}

/// A pod on which somebody else was seen at work.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForeignWrite<'a> {
    pub(super) pod: &'a str,
    pub(super) node: Option<&'a str>,
    pub(super) set: &'a str,
    /// A value of ours was replaced or taken away, rather than another one of theirs written.
    pub(super) replaced_ours: bool,
}

impl OtherWriters {
    /// Notes a sign; where Belay stands down for it from now on.
    pub(super) fn note(&mut self, sign: ForeignWrite<'_>, period: SignedDuration, now: Timestamp) -> Vec<StandDown> {
        let node = sign.node.map(|node| Scope::Node(node.into()));
        let scopes = node.into_iter().chain([Scope::Set(sign.set.into())]);
        scopes.filter_map(|scope| self.note_at(scope, sign, period, now)).collect()
    }

    fn note_at(
        &mut self,
        scope: Scope,
        sign: ForeignWrite<'_>,
        period: SignedDuration,
        now: Timestamp,
    ) -> Option<StandDown> {
        let known = self.scopes.get_mut(&scope);
        if let Some(known) = known.filter(|known| !known.is_over) {
            known.until = end(known.times, period, now);
            return None;
        }
        // Values that never were ours begin nothing, but say that whoever replaced ours is at it again.
        if !sign.replaced_ours && !self.signs.contains_key(&scope) {
            return None;
        }
        let signs = self.signs.entry(scope.clone()).or_default();
        signs.note(sign, period, now);
        if !signs.indicate_a_controller(&scope) {
            return None;
        }
        self.signs.remove(&scope);
        let times = self.scopes.get(&scope).map_or(1, |known| (known.times + 1).min(MOST_DOUBLINGS + 1));
        let until = end(times, period, now);
        self.scopes.insert(scope.clone(), StandDownPeriod { times, until, is_over: false });
        Some(StandDown { scope, until: Some(until) })
    }

    /// Where Belay is back from now on. What has been quiet for as long again is forgotten.
    pub(super) fn expire(&mut self, period: SignedDuration, now: Timestamp) -> Vec<StandDown> {
        for known in self.scopes.values_mut() {
            let latest = if known.is_over { now } else { end(known.times, period, now) };
            known.until = known.until.min(latest);
        }
        self.scopes.retain(|_, known| !known.is_over || now < end(known.times + 1, period, known.until));
        self.signs.retain(|_, signs| signs.are_recent(period, now));
        let over = self.scopes.iter_mut().filter(|(_, known)| !known.is_over && known.until <= now);
        over.map(|(scope, known)| {
            known.is_over = true;
            StandDown { scope: scope.clone(), until: None }
        })
        .collect()
    }

    /// Belay stands down there.
    pub(super) fn has(&self, scope: &Scope) -> bool {
        self.scopes.get(scope).is_some_and(|known| !known.is_over)
    }

    /// On how many nodes and for how many ReplicaSets Belay stands down.
    pub(super) fn count(&self) -> (usize, usize) {
        let down = self.scopes.iter().filter(|(_, known)| !known.is_over);
        let (nodes, sets): (Vec<_>, Vec<_>) = down.partition(|(scope, _)| matches!(scope, Scope::Node(_)));
        (nodes.len(), sets.len())
    }

    /// When something here changes by itself.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.scopes.values().filter(|known| !known.is_over).map(|known| known.until).min()
    }
}

fn end(times: u32, period: SignedDuration, from: Timestamp) -> Timestamp {
    let length = period.saturating_mul(1 << times.saturating_sub(1).min(MOST_DOUBLINGS));
    from.saturating_add(length).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests;
