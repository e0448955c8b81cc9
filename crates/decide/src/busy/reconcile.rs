//! The controller's step for one pod: its hints, and the holds on it.
//!
//! Looked at afresh on every change, from what stands in the objects; only the debounce and the count of removals are
//! remembered between looks, and losing them costs seconds or three writes.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};

use super::hints::{self, BUSY_SINCE, DELETION_COST, HintState};
use super::rule::{OnBusy, Rule, State};
use super::state::{BusyPod, StateInputs, Verdict, evaluate_state, later};
use crate::action::{Action, Event, Reference};
use crate::ownership::{self, Holder, Key, MANAGED_ANNOTATION, Record, Removals};
use crate::view::ObjectRef;
use crate::view::hold::HoldView;

mod holds;

/// A pod that has been idle for this long and is still there is not being evicted any more: any drainer would have
/// asked again meanwhile (kubectl after 5 s, Cluster Autoscaler after 10 s, the slowest known ones after 30 s), and met
/// it idle. Its next job gets a hold, and a deadline, of its own.
pub(super) const FORGOTTEN_AFTER: SignedDuration = SignedDuration::from_secs(60);

/// Everything that the step reads.
#[derive(Clone, Debug)]
pub struct Input<'a> {
    /// The pod with its rule and what its state is read from; absent where it is gone or governed by no rule.
    pub governed: Option<(&'a Rule, StateInputs<'a>)>,
    /// UID of the pod of this name that is known to be there, governed or not.
    pub living: Option<&'a str>,
    /// How many other unfinished pods have the same controller.
    pub siblings: usize,
    /// The holds of this pod, or of one of its name that is gone, for being busy or to be retired.
    pub holds: Vec<&'a HoldView>,
    /// What is being done with the pod's node.
    pub node: NodeDrain,
    /// How long a completed hold is kept.
    pub history_ttl: SignedDuration,
    /// The time.
    pub now: Timestamp,
}

/// What a node shows of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeDrain {
    /// Nothing.
    None,
    /// A cordon or another hard signal, which may or may not be a drain's.
    Cordoned,
    /// An autoscaler's taint. Karpenter then waits for the hints, and asks for no eviction.
    Removing,
    /// Nodes cannot be read. A drain that nobody sees has to end too.
    Unknown,
}

/// What the controller remembers of a pod between looks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// UID of the pod: a pod recreated under the same name is another pod.
    pub uid: Box<str>,
    /// Since when it has been seen not busy.
    pub idle_since: Option<Timestamp>,
    /// Since when it has been seen busy, where the pod cannot say so: the key is somebody else's, or not yet written.
    pub busy_since: Option<Timestamp>,
    /// What was found removed.
    pub removals: Removals,
}

impl Memory {
    /// What to remember where the pod's patch was not performed; `before` is what was remembered before. The keys that
    /// it was to put back are still missing, which is no further removal when they are found so again.
    pub fn unwritten(self, before: Option<&Self>) -> Option<Self> {
        let before = before.filter(|before| before.uid == self.uid);
        let removals = before.map(|before| before.removals.clone()).unwrap_or_default();
        let memory = Self { removals, ..self };
        memory.is_worth_keeping().then_some(memory)
    }

    fn is_worth_keeping(&self) -> bool {
        self.idle_since.or(self.busy_since).is_some() || !self.removals.is_empty()
    }
}

/// What is to be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Independent sequences; each is performed in order and abandoned at the first action that fails.
    pub sequences: Vec<Vec<Action>>,
    /// When to look again, if nothing changes before.
    pub wake_at: Option<Timestamp>,
    /// What to remember; absent where there is nothing. See [`Memory::unwritten`].
    pub memory: Option<Memory>,
    /// Keys given up to somebody else, to be counted.
    pub yielded: usize,
    /// Hints that the rule asks for, and that are somebody else's on this pod.
    pub foreign: Vec<Key>,
    /// The state that was read; absent where no rule governs the pod.
    pub state: Option<State>,
}

impl Plan {
    fn wake(&mut self, at: Option<Timestamp>) {
        self.wake_at = self.wake_at.into_iter().chain(at).min();
    }
}

/// Decides what to write for one pod.
pub fn reconcile(input: &Input<'_>, memory: Option<&Memory>) -> Plan {
    let mut plan = Plan::default();
    let now = input.now;
    if let Some((rule, seen)) = &input.governed {
        let memory = memory.filter(|memory| memory.uid == seen.pod.uid).cloned();
        let mut memory = memory.unwrap_or_else(|| Memory { uid: seen.pod.uid.clone(), ..Memory::default() });
        let verdict = evaluate_state(rule, seen, now);
        plan.wake(verdict.changes_at);
        plan.state = Some(verdict.state);
        // During a drain jobs count as one: else a worker whose queue is full would never let it end.
        let is_drained = is_drained(input, rule, seen.pod);
        if verdict.state == State::Busy && memory.idle_since.is_some() && !is_drained {
            memory.busy_since = Some(whole_seconds(now));
        }
        memory.idle_since = (verdict.state != State::Busy).then(|| memory.idle_since.unwrap_or(now));
        if is_told(seen.pod) {
            let hint_state = hint_state(rule, seen, &verdict, &mut memory, &mut plan, now);
            write(rule, seen, (hint_state, is_drained), &mut memory, &mut plan, now);
        }
        holds::reconcile(input, Some((rule, seen, &verdict, &memory)), &mut plan);
        // Without a trace of having been busy there is no debounce to remember.
        let was_busy = noted(seen, now).or(memory.busy_since).is_some() || !input.holds.is_empty();
        memory.idle_since = memory.idle_since.filter(|_| was_busy);
        plan.memory = memory.is_worth_keeping().then_some(memory);
    } else {
        holds::reconcile(input, None, &mut plan);
    }
    plan
}

/// Somebody waits for the pod to go. Where its rule holds nothing, a budget on the label may, and a cordon is all that shows.
fn is_drained(input: &Input<'_>, rule: &Rule, pod: &BusyPod) -> bool {
    matches!(input.node, NodeDrain::Removing | NodeDrain::Unknown)
        || (input.node == NodeDrain::Cordoned && rule.spec.on_busy == OnBusy::Allow)
        || input.holds.iter().any(|hold| *hold.spec.victim_uid == *pod.uid)
}

/// What is being deleted is left alone: nobody asks whether it may go. What has ended stays in lists, so it is written to
/// once more where it says that it is busy.
fn is_told(pod: &BusyPod) -> bool {
    !pod.terminating
        && !pod.mirror
        && (!pod.is_finished() || hints::record_says_busy(&Record::parse(pod.managed.as_deref())))
}

/// By how much the clock that told the beginning may be behind the one that told the pod's creation.
const CLOCKS_DIFFER_BY: SignedDuration = SignedDuration::from_secs(60);

/// When the pod was first seen busy, as far as that is our own word. The record says so also where the annotation was
/// stripped. What was busy before the pod was created was another, whose annotations it has: it was restored, or copied.
pub(super) fn since(seen: &StateInputs<'_>) -> Option<Timestamp> {
    let key = Key::annotation(BUSY_SINCE);
    let present = seen.pod.marks.get(&key).map(String::as_str);
    let record = Record::parse(seen.pod.managed.as_deref());
    if ownership::holder(&record, &key, present) != Holder::Belay {
        return None;
    }
    let since: Timestamp = record.written(&key)?.parse().ok()?;
    (later(since, CLOCKS_DIFFER_BY) >= seen.pod.created).then_some(since)
}

/// The same, where it can be: what is to begin later was written by somebody else, record and all. (A webhook whose
/// clock was set back must not take it so: it would hold the pod anew.)
fn noted(seen: &StateInputs<'_>, now: Timestamp) -> Option<Timestamp> {
    since(seen).filter(|since| *since <= later(now, CLOCKS_DIFFER_BY))
}

/// The beginning of a job that follows another is written at most so often in one `maxBusy`: 500 workers with jobs of 20 s
/// would take all the writes there are. A deadline is early by no more than this part.
const NOTES_IN_MAX_BUSY: i32 = 100;

/// What the pod is to be told as.
fn hint_state(
    rule: &Rule,
    seen: &StateInputs<'_>,
    verdict: &Verdict,
    memory: &mut Memory,
    plan: &mut Plan,
    now: Timestamp,
) -> HintState {
    let noted = noted(seen, now);
    let known = noted.max(memory.busy_since);
    let hint_state = match (verdict.state, known) {
        (State::Busy, None) => HintState::Busy(whole_seconds(now)),
        (State::Busy, Some(since)) => busy_or_overdue(rule, since, plan, now),
        (_, None) | (State::Done, Some(_)) => HintState::Free,
        // A pod between two jobs, or a status that flickers: only what lasts is told.
        (State::Idle | State::Starting, Some(since)) => {
            let idle_since = memory.idle_since.unwrap_or(now);
            let until = later(idle_since, rule.spec.idle_debounce);
            if now < until {
                plan.wake(Some(until));
                // The pause is no part of the job.
                if idle_since < later(since, rule.spec.max_busy) {
                    HintState::Busy(since)
                } else {
                    HintState::Overdue(since)
                }
            } else {
                HintState::Free
            }
        }
    };
    memory.busy_since = match hint_state {
        HintState::Busy(since) | HintState::Overdue(since) if noted != Some(since) => Some(since),
        _ => None,
    };
    // With a deletion cost each job is a write anyway.
    let Some(noted) = noted.filter(|_| memory.busy_since.is_some() && !rule.spec.hints.deletion_cost) else {
        return hint_state;
    };
    let due = later(noted, rule.spec.max_busy / NOTES_IN_MAX_BUSY);
    if now >= due {
        return hint_state;
    }
    plan.wake(Some(due));
    HintState::Busy(noted)
}

/// Plans what brings the pod's hints to what it is told as.
fn write(
    rule: &Rule,
    seen: &StateInputs<'_>,
    (hint_state, is_drained): (HintState, bool),
    memory: &mut Memory,
    plan: &mut Plan,
    now: Timestamp,
) {
    let pod = seen.pod;
    let (mut desired, changes_at) = hints::desired(&rule.spec.hints, hint_state, now);
    plan.wake(changes_at);
    let record = Record::parse(pod.managed.as_deref());
    // A scale-down follows a job's end within seconds, and takes one pod in any case: only autoscalers need the debounce.
    if memory.idle_since.is_some() {
        desired.entry(Key::annotation(DELETION_COST)).and_modify(|cost| *cost = None);
    }
    hints::keep_on_completion(rule.spec.hints, hint_state, &record, &mut desired);
    if !pod.is_finished() {
        plan.foreign = hints::foreign(&rule.spec.hints, &record, &pod.marks);
    }
    desired.retain(|key, _| !hints::is_victim_cost(key, &record));
    memory.removals.observe(&pod.resource_version);
    let outcome = ownership::reconcile(&record, &pod.marks, &desired, &mut memory.removals, now);
    plan.yielded += outcome.yielded.len();
    let changes = outcome.write_of_pod(&record);
    if changes.is_empty() {
        return;
    }
    let is_told = |key: &Key| key.name() != MANAGED_ANNOTATION && !outcome.restored.contains(key);
    let overdue = matches!(hint_state, HintState::Overdue(_)) && changes.keys().any(is_told);
    let object = ObjectRef {
        namespace: pod.namespace.to_string(),
        name: pod.name.to_string(),
        uid: pod.uid.to_string(),
        resource_version: pod.resource_version.to_string(),
    };
    let mut sequence = vec![Action::PatchPod { pod: object, changes }];
    for key in &outcome.yielded {
        let note = format!("Somebody else changed or keeps removing {}; Belay leaves it to them", key.name());
        let about = Reference::pod_mark(&pod.name, &pod.uid, key);
        sequence.push(event(seen, true, "HintConflict", "Yield", note, Some(about)));
    }
    if overdue {
        let jobs = if is_drained { "; during a drain jobs count as one" } else { "" };
        let note = format!(
            "Busy for longer than {:#} (rule {}, maxBusy{jobs}): it counts as idle from now on",
            rule.spec.max_busy, rule.spec.name
        );
        sequence.push(event(seen, true, "BusyTooLong", "Release", note, None));
    }
    plan.sequences.push(sequence);
}

fn busy_or_overdue(rule: &Rule, since: Timestamp, plan: &mut Plan, now: Timestamp) -> HintState {
    let until = later(since, rule.spec.max_busy);
    if now >= until {
        return HintState::Overdue(since);
    }
    plan.wake(Some(until));
    HintState::Busy(since)
}

/// Annotations tell times to people: a second is exact enough.
pub(super) fn whole_seconds(at: Timestamp) -> Timestamp {
    Timestamp::from_second(at.as_second()).unwrap_or(at)
}

fn event(
    seen: &StateInputs<'_>,
    warning: bool,
    reason: &'static str,
    action: &'static str,
    note: String,
    related: Option<Reference>,
) -> Action {
    Action::Event(Event {
        namespace: seen.pod.namespace.to_string(),
        regarding: Reference::pod(&seen.pod.name, &seen.pod.uid),
        related,
        warning,
        reason,
        action,
        note,
    })
}

/// Takes away everything that busy rules had Belay write on a pod that none governs any more.
pub fn forget(
    pod: &ObjectRef,
    managed: Option<&str>,
    marks: &BTreeMap<Key, String>,
    costs_are_ranked: bool,
) -> Option<Action> {
    let record = Record::parse(managed);
    let keys = hints::own_keys(costs_are_ranked).into_iter().filter(|key| !hints::is_victim_cost(key, &record));
    let desired: BTreeMap<_, _> = keys.map(|key| (key, None)).collect();
    let mut outcome = ownership::reconcile(&record, marks, &desired, &mut Removals::default(), Timestamp::UNIX_EPOCH);
    outcome.record.drop_given_up(&desired);
    let changes = outcome.write_of_pod(&record);
    (!changes.is_empty()).then(|| Action::PatchPod { pod: pod.clone(), changes })
}
