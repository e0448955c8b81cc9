//! The invariants that are checked after every step and at the end of a history.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::World;
use super::controller::WriteOutcome;
use crate::busy::hints::{self, BUSY_SINCE, HintState, desired};
use crate::busy::{BusyPod, State};
use crate::ownership::{Holder, Key, MANAGED_ANNOTATION, Record, holder};
use crate::testing::after;

/// The window in which removals are counted together, in seconds.
const HOUR: i64 = 3600;

/// The observations needed to check the invariants.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each field is an independent condition")]
pub(super) struct Invariants {
    /// Keys whose value another client wrote.
    foreign: BTreeSet<Key>,
    /// How often users removed each recorded key from the current pod.
    removed: BTreeMap<Key, usize>,
    /// When each controller process restored each key on the current pod.
    restored: BTreeMap<(u32, Key), Vec<i64>>,
    /// When each controller process gave up each key on the current pod.
    given_up: BTreeMap<(u32, Key), Vec<i64>>,
    /// Number of lost responses. Each can cost one more attempt.
    lost: usize,
    /// The situations that occurred, to check the coverage of the histories.
    pub(super) covered: BTreeSet<&'static str>,
    /// The current protected period, as the pod's UID and whether it is busy rather than starting. `None` if the pod
    /// can be removed.
    pub(super) period: Option<(String, bool)>,
    /// When any replica first held the pod in this period, in true time.
    pub(super) held: Option<i64>,
    /// When each replica process first held the pod in this period, and the pod's busy-since at that time.
    pub(super) held_by: BTreeMap<(usize, u32), (i64, Option<i64>)>,
    /// No hold was lost in this period.
    pub(super) recorded: bool,
    /// No user modified the pod's hints in this period.
    pub(super) hints_untouched: bool,
    /// All wall clocks were correct in this period.
    pub(super) clocks: bool,
    /// The controller's cache did not lag in this period.
    pub(super) fresh: bool,
}

fn record(pod: &BusyPod) -> Record {
    Record::parse(pod.managed.as_deref())
}

fn present<'a>(pod: &'a BusyPod, key: &Key) -> Option<&'a str> {
    pod.marks.get(key).map(String::as_str)
}

impl Invariants {
    /// Returns the times at which this controller process restored or gave up `key`.
    fn answers(&self, life: u32, key: &Key) -> Vec<i64> {
        let of = (life, key.clone());
        [&self.restored, &self.given_up].into_iter().filter_map(|times| times.get(&of)).flatten().copied().collect()
    }

    /// Resets the per-pod state after the pod is recreated.
    pub(super) fn on_pod_created(&mut self, pod: &BusyPod) {
        let record = record(pod);
        self.foreign = pod.marks.keys().filter(|key| record.written(key).is_none()).cloned().collect();
        for (key, value) in &pod.marks {
            assert!(record.written(key).is_none_or(|written| written == value), "the record must match the value");
        }
        (self.removed, self.restored, self.given_up) = Default::default();
        self.covered.insert("a pod recreated");
    }
}

impl World {
    /// Checks a patch that Belay is about to apply to the pod.
    pub(super) fn check_patch(&mut self, changes: &BTreeMap<Key, Option<String>>, lost: bool) {
        let (before, mut then) = (record(&self.pod), self.pod.clone());
        crate::busy::testing::patch(&mut then, changes);
        let now = record(&then);
        let (time, life) = (self.time, self.leader.restarts);
        assert!(!changes.is_empty(), "an empty patch");
        let laws = &mut self.laws;
        laws.lost += usize::from(lost);
        for (key, value) in changes.iter().filter(|(key, _)| key.name() != MANAGED_ANNOTATION) {
            let there = present(&self.pod, key);
            assert!(!laws.foreign.contains(key), "{key}={there:?} belongs to another client and became {value:?}");
            assert!(!before.is_given_up(key), "{key} was given up");
            assert_ne!(there, value.as_deref(), "the patch does not change the value");
            assert_eq!(now.written(key), value.as_deref(), "the written value must be recorded");
            if there.is_none() && before.written(key).is_some() {
                laws.covered.insert("a key put back");
                let times = laws.restored.entry((life, key.clone())).or_default();
                times.push(time);
                let lately = times.iter().filter(|at| time - **at < HOUR).count();
                assert!(lately <= 2 + laws.lost, "{key} was restored {lately} times within an hour");
            }
        }
        // Keys that Belay no longer owns.
        for key in hints::keys().iter().filter(|key| before.written(key).is_some() && now.written(key).is_none()) {
            if now.is_given_up(key) {
                laws.covered.insert("a key given up");
                // Count the removals that were restored, or given up in a record that was later lost.
                let answers = laws.answers(life, key);
                let lately = answers.iter().filter(|at| time - **at < HOUR).count();
                assert!(lately >= 2, "{key} was given up after only {lately} earlier removals within an hour");
                let removals = laws.removed.get(key).copied().unwrap_or_default();
                assert!(removals > answers.len(), "{key} was removed only {removals} times");
                laws.given_up.entry((life, key.clone())).or_default().push(time);
            } else if present(&then, key).is_some() {
                laws.covered.insert("a key yielded");
                assert!(laws.foreign.contains(key), "{key} was yielded although no other client had changed it");
            }
        }
        // All other keys match the record.
        for key in now.keys().filter(|key| now.written(key).is_some()) {
            assert_eq!(present(&then, key), now.written(key), "{key} is not as recorded");
        }
        for name in ["false", "on-completion"] {
            if changes.values().flatten().any(|value| value == name) {
                laws.covered.insert(name);
            }
        }
    }

    /// Records a write to the pod by another client.
    pub(super) fn observe_external_write(&mut self, before: &BusyPod) {
        let (was, now) = (record(before), record(&self.pod));
        self.laws.hints_untouched = false;
        for key in hints::keys() {
            let (then, there) = (present(before, &key), present(&self.pod, &key));
            // Ownership follows the current record, even if that was restored or deleted.
            let is_foreign = there.is_some() && holder(&now, &key, there) == Holder::Other;
            if is_foreign {
                self.laws.foreign.insert(key.clone())
            } else {
                self.laws.foreign.remove(&key)
            };
            let missing = |record: &Record, present: Option<&str>| record.written(&key).is_some() && present.is_none();
            if missing(&now, there) && !missing(&was, then) {
                *self.laws.removed.entry(key.clone()).or_default() += 1;
            }
        }
    }

    /// Returns the pod's actual state, computed independently of the code under test.
    pub(super) fn truth(&self) -> State {
        let Some(owner) = &self.owner else {
            let is_young = after(self.time) < self.pod.created + jiff::SignedDuration::from_secs(30);
            return if is_young { State::Starting } else { State::Busy };
        };
        match owner.object["status"]["phase"].as_str() {
            Some("Done") => State::Done,
            _ if !self.linked.is_empty() => State::Busy,
            Some("Busy") => State::Busy,
            Some("Starting") => State::Starting,
            _ => State::Idle,
        }
    }

    /// Checks that every hint that no other client owns is correct, and that no further write is needed.
    pub(super) fn check_converged(&mut self) {
        let pod = &self.pod;
        let recorded = record(pod);
        let of = |key: &Key| holder(&recorded, key, present(pod, key));
        let key = Key::annotation(BUSY_SINCE);
        let now = after(self.time);
        let noted: Option<Timestamp> =
            recorded.written(&key).filter(|_| of(&key) == Holder::Belay).and_then(|since| since.parse().ok());
        let limit = jiff::SignedDuration::from_secs(self.config.max_busy);
        let possible: Vec<HintState> = match (self.truth(), noted) {
            (State::Busy, Some(since)) if now >= since + limit => vec![HintState::Overdue(since)],
            (State::Busy, Some(since)) => vec![HintState::Busy(since)],
            // Only the process knows when the job started: just now, a minute ago (for `on-completion`) or long ago.
            (State::Busy, None) => {
                assert_eq!(of(&key), Holder::Other, "a busy pod must have busy-since");
                let minute = now - jiff::SignedDuration::from_secs(60);
                vec![HintState::Busy(now), HintState::Busy(minute), HintState::Overdue(now)]
            }
            _ => vec![HintState::Free],
        };
        let is_true = |told: &HintState| {
            let (values, _) = desired(&self.rules[self.rule].spec.hints, *told, now);
            let ours = values.iter().filter(|(key, _)| of(key) != Holder::Other);
            ours.clone().all(|(key, value)| present(pod, key) == value.as_deref())
        };
        assert!(possible.iter().any(is_true), "{:?} {:?} is not {possible:?}", pod.marks, pod.managed);
        if let Some(since) = noted {
            assert!(since <= now && self.truth() == State::Busy);
        }

        // The state is stable across a restart, until the next timed change.
        let moments = if matches!(possible[..], [HintState::Busy(_)]) { [0, 1] } else { [0, 100] };
        for (index, moment) in moments.into_iter().enumerate() {
            self.time += moment;
            if index == 1 && noted.is_some() {
                self.restart();
            }
            let plan = self.reconcile_once([0; 3], WriteOutcome::Done);
            let soon = plan.wake_at.is_some_and(|at| at <= after(self.time));
            assert!(plan.sequences.is_empty() && !soon, "not converged: {plan:?}");
        }
    }
}
