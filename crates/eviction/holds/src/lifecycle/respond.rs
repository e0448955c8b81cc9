//! Decides what the responder writes, given an Eviction and the holds of its pod.
//!
//! All state is stored in the objects. While the pod's handover is open, the Eviction mirrors the hold's message.
//! Otherwise the pod is evaluated as in the webhook, and either a hold is created or there is nothing to wait for.
//! Finally, Belay sets `completionTime` and the next responder is activated.
//!
//! # Events
//!
//! - `EvictionWithdrawn` (Normal, Release, workload): An EvictionRequest was withdrawn before its handover started, so
//!   Belay deleted the hold. No action is needed.

use jiff::{SignedDuration, Timestamp};

use super::{EvictionView, ResponderStatus};
use crate::action::{Action, Event, Reference, ResponderUpdate};
use crate::answer::{Allowed, Answer};
use crate::view::hold::{HoldReason, HoldSpec, HoldTrigger, HoldView, Outcome, Phase};

/// Minimum interval between reports: "responders should avoid heartbeats more frequent than 20 seconds"
/// (`k8s.io/api/lifecycle/v1alpha1`, `ResponderStatus`). Completion is reported immediately.
const MIN_REPORT_INTERVAL: SignedDuration = SignedDuration::from_secs(20);

/// Interval between unchanged reports. It is a tenth of the 20 minutes after which the next responder is activated, so
/// several attempts remain after a leader change or an API server outage. It is also shorter than any `abandonAfter`
/// (more than 3.5 minutes), after which a surge without eviction requests is removed.
const HEARTBEAT: SignedDuration = SignedDuration::from_mins(2);

/// How long after activation to wait for an unknown pod. A pod exists before its Eviction, but the pod watch can lag.
const UNKNOWN_POD_GRACE: SignedDuration = SignedDuration::from_secs(10);

/// The message for a hold that the controller has not processed yet.
const RECORDED: &str = "created an EvictionHold; waiting for the Belay controller to process it";

/// The completion message if the hold could not be created.
const NOT_RECORDED: &str = "NotRecorded: failed to create an EvictionHold; Belay's admission webhook will decide when the pod is evicted";

/// Delay before an unknown pod is checked again.
const REQUEUE_AFTER: SignedDuration = SignedDuration::from_secs(1);

/// How long to retry creating a hold before reporting completion. Nothing is reported until the hold is observed, which
/// normally takes moments, so requesters would otherwise never get a useful status. The last responder still calls the
/// webhook, which can deny the eviction without a write.
const CREATE_HOLD_TIMEOUT: SignedDuration = SignedDuration::from_secs(30);

/// Maximum length of a report's message, in characters (`k8s.io/api/lifecycle/v1alpha1`, `ResponderStatus`).
const MAX_MESSAGE_LENGTH: usize = 4000;

/// The decision that the webhook would make for the pod's eviction now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionAnswer {
    pub answer: Answer,
    /// The EvictionHold to create, if none was observed.
    pub record: Option<HoldSpec>,
}

/// The input of [`respond`].
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    pub eviction: &'a EvictionView,
    /// All holds of the Eviction's pod.
    pub holds: &'a [&'a HoldView],
    /// Whether the handover of the pod's workload has started ([`crate::handover::has_begun`]).
    pub begun: bool,
    /// The eviction decision for the pod, if the previous plan set [`Plan::needs_answer`].
    pub decision: Option<&'a EvictionAnswer>,
    pub now: Timestamp,
}

impl<'a> Input<'a> {
    /// Returns the holds whose pod has the UID that the Eviction specifies.
    fn pod_holds(&self) -> impl Iterator<Item = &'a HoldView> {
        self.holds
            .iter()
            .copied()
            .filter(|hold| hold.spec.victim_uid == self.eviction.pod_uid)
    }
}

/// The result of [`respond`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Independent action sequences. Each is executed in order and stops at the first failure.
    pub sequences: Vec<Vec<Action>>,
    /// The actions to execute if creating the hold fails. Empty until `CREATE_HOLD_TIMEOUT` has passed.
    pub fallback: Vec<Action>,
    /// When to reconcile again if nothing changes or fails first.
    pub wake_at: Option<Timestamp>,
    /// Whether the caller must call again with [`Input::decision`] set.
    pub needs_answer: bool,
}

impl Plan {
    fn wake(&mut self, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    fn wake_after(&mut self, since: Timestamp, delay: SignedDuration) {
        self.wake(saturating_add(since, delay));
    }
}

/// Decides what to write for one Eviction.
pub fn respond(input: &Input<'_>) -> Plan {
    let mut plan = Plan::default();
    let eviction = input.eviction;
    refresh_last_request(input, &mut plan);
    if !eviction.is_active() {
        return plan;
    }

    // The controller releases a handover hold when the pod can be evicted. A busy hold must be evaluated each time.
    if let Some(hold) = input.pod_holds().find(|hold| is_open_handover(hold)) {
        let message = match hold.status.message.as_str() {
            // The hold has no message yet, so keep the last reported one.
            "" if !eviction.reported.message.is_empty() => &eviction.reported.message,
            "" => RECORDED,
            hold_message => hold_message,
        };
        report(eviction, message, hold.spec.deadline, input.now, &mut plan);
        return plan;
    }

    let Some(decision) = input.decision else {
        plan.needs_answer = true;
        return plan;
    };
    match &decision.answer {
        Answer::Hold(held) => match &decision.record {
            Some(spec) => create_hold(input, spec, &mut plan),
            None => report(eviction, &held.awaited, held.deadline, input.now, &mut plan),
        },
        Answer::Allow(Allowed::UnknownPod | Allowed::NotSynced)
            if is_within_unknown_pod_grace(eviction, input.now) =>
        {
            plan.wake_after(input.now, REQUEUE_AFTER);
        }
        Answer::Allow(reason) => {
            let last_released = input
                .pod_holds()
                .max_by_key(|hold| (hold.status.released_at, &hold.name));
            let message = final_message(last_released, reason);
            plan.sequences
                .push(vec![completion(eviction, &message, input.now)]);
        }
    }
    plan
}

fn is_open_handover(hold: &HoldView) -> bool {
    hold.spec.reason == HoldReason::Handover && !hold.status.phase.is_released()
}

/// Plans the creation of a hold. A new handover hold replaces the pod's earlier one.
fn create_hold(input: &Input<'_>, spec: &HoldSpec, plan: &mut Plan) {
    let mut sequence = Vec::new();
    if spec.reason == HoldReason::Handover
        && let Some(earlier) = input
            .pod_holds()
            .find(|hold| hold.spec.reason == HoldReason::Handover)
    {
        sequence.push(Action::DeleteHold {
            hold: earlier.object(),
        });
    }
    sequence.push(Action::CreateHold {
        namespace: input.eviction.object.namespace.clone(),
        spec: HoldSpec {
            trigger: HoldTrigger::EvictionRequest,
            ..spec.clone()
        },
    });
    plan.sequences.push(sequence);

    if input.now >= create_hold_deadline(input) {
        plan.fallback = vec![completion(input.eviction, NOT_RECORDED, input.now)];
    }

    // The hold is reported once the watch delivers it. Requeuing sooner would not observe it any earlier.
    plan.wake_after(input.now, CREATE_HOLD_TIMEOUT);
}

fn is_within_unknown_pod_grace(eviction: &EvictionView, now: Timestamp) -> bool {
    eviction
        .reported
        .started
        .is_some_and(|since| now.duration_since(since) < UNKNOWN_POD_GRACE)
}

/// Reports progress if it changed or a heartbeat is due, at most once per [`MIN_REPORT_INTERVAL`].
fn report(
    eviction: &EvictionView,
    message: &str,
    deadline: Timestamp,
    now: Timestamp,
    plan: &mut Plan,
) {
    let reported = &eviction.reported;
    let message = truncate_message(message);
    // The API server rejects an expected completion time in the past.
    let deadline = whole_seconds(deadline);
    let expected = if deadline > now {
        Some(deadline)
    } else {
        reported.expected
    };

    let has_changed = message != reported.message || expected != reported.expected;
    let interval = if has_changed {
        MIN_REPORT_INTERVAL
    } else {
        HEARTBEAT
    };
    let due_at = reported
        .heartbeat
        .map_or(now, |last| saturating_add(last, interval));
    if due_at > now {
        plan.wake(due_at);
        return;
    }

    let report = ResponderUpdate {
        heartbeat: Some(report_time(reported, now)),
        expected,
        completed: None,
        message,
    };
    plan.sequences.push(vec![Action::Respond {
        eviction: eviction.object.clone(),
        report,
    }]);
    plan.wake_after(now, HEARTBEAT);
}

/// Returns the report that completes Belay's turn as a responder.
fn completion(eviction: &EvictionView, message: &str, now: Timestamp) -> Action {
    let report = ResponderUpdate {
        completed: Some(report_time(&eviction.reported, now)),
        message: truncate_message(message),
        ..ResponderUpdate::default()
    };
    Action::Respond {
        eviction: eviction.object.clone(),
        report,
    }
}

/// Returns when to stop trying to create a hold, counted from the last report or from the release of an earlier hold.
fn create_hold_deadline(input: &Input<'_>) -> Timestamp {
    let last_release = input
        .pod_holds()
        .filter_map(|hold| hold.status.released_at)
        .max();
    match last_report_time(&input.eviction.reported).max(last_release) {
        Some(last) => saturating_add(last, CREATE_HOLD_TIMEOUT),
        // The API server never serves an active responder without a start time.
        None => Timestamp::MAX,
    }
}

/// Returns the outcome of the last hold, or the reason why the pod is not held.
fn final_message(released: Option<&HoldView>, reason: &Allowed) -> String {
    if let Some(hold) = released
        && matches!(
            reason,
            Allowed::Released | Allowed::ReleasedUnreplaced(_) | Allowed::Terminating
        )
    {
        let outcome = hold
            .status
            .outcome
            .map_or(Phase::Released.as_str(), Outcome::as_str);
        return format!("{outcome}: {}", hold.status.message);
    }

    let why = reason
        .explanation()
        .unwrap_or_else(|| "Belay is not holding this pod".to_owned());
    format!("{}: {why}", reason.reason())
}

/// Refreshes `lastRequestedAt` while the Eviction is requested. Unlike an eviction client, an Eviction does not retry,
/// so the handover would otherwise look abandoned.
fn refresh_last_request(input: &Input<'_>, plan: &mut Plan) {
    if !input.eviction.is_requested() || input.eviction.evicted || input.eviction.state.is_none() {
        return;
    }

    for hold in input.pod_holds().filter(|hold| needs_refresh(input, hold)) {
        let last = hold
            .status
            .last_requested_at
            .unwrap_or(hold.spec.requested_at);
        if input.now.duration_since(last) < HEARTBEAT {
            plan.wake_after(last, HEARTBEAT);
        } else {
            plan.sequences.push(vec![Action::RecordRequest {
                hold: hold.object(),
                at: whole_seconds(input.now),
            }]);
            plan.wake_after(input.now, HEARTBEAT);
        }
    }
}

/// Returns whether the responder keeps the hold's `lastRequestedAt` up to date.
fn needs_refresh(input: &Input<'_>, hold: &HoldView) -> bool {
    if hold.spec.reason != HoldReason::Handover || hold.status.phase >= Phase::Completed {
        return false;
    }

    // A hold released before this activation belongs to an earlier drain, or the webhook refreshes it.
    let is_current = match (hold.status.released_at, input.eviction.reported.started) {
        (None, _) => true,
        (Some(released_at), Some(activated_at)) => activated_at <= released_at,
        (Some(_), None) => false,
    };
    // The responder's own hold is not refreshed before the handover starts: `withdrawn` relies on the unset time.
    let can_refresh = input.begun || hold.spec.trigger == HoldTrigger::Eviction;
    is_current && can_refresh
}

/// Deletes the handover holds whose EvictionRequest was withdrawn before the handover started, unless another client
/// has also requested the eviction.
///
/// A handover that has started keeps its hold, as it does after an interrupted drain. `evictions` are the Evictions of
/// pods with the held pods' names, and `begun` is [`crate::handover::has_begun`].
pub fn withdrawn(
    evictions: &[&EvictionView],
    holds: &[&HoldView],
    begun: impl Fn(&HoldView) -> bool,
) -> Vec<Vec<Action>> {
    let is_still_requested = |hold: &HoldView| {
        let uid = &hold.spec.victim_uid;
        evictions
            .iter()
            .any(|eviction| eviction.pod_uid == *uid && eviction.is_requested())
    };

    let mut sequences = Vec::new();
    for hold in holds {
        let is_responder_hold =
            hold.spec.trigger == HoldTrigger::EvictionRequest && is_open_handover(hold);
        // The responder does not set this time on its own hold before the handover starts. If it is set by then, the
        // webhook has recorded a request by another client.
        let has_other_client = hold.status.last_requested_at.is_some();
        if is_responder_hold && !has_other_client && !is_still_requested(hold) && !begun(hold) {
            let deletion = Action::DeleteHold {
                hold: hold.object(),
            };
            sequences.push(vec![deletion, withdrawn_event(hold)]);
        }
    }
    sequences
}

fn withdrawn_event(hold: &HoldView) -> Action {
    let victim = &hold.spec.victim_name;
    let requester = &hold.spec.evictor;
    let note = format!(
        "Canceled the handover of pod {victim} before it started: {requester} withdrew its EvictionRequest"
    );
    Action::Event(Event {
        namespace: hold.namespace.clone(),
        regarding: Reference::workload_of(&hold.spec),
        related: Some(Reference::pod(victim, &hold.spec.victim_uid)),
        warning: false,
        reason: "EvictionWithdrawn",
        action: "Release",
        note,
    })
}

/// Returns `now` in whole seconds, but no earlier than the last reported time. The API server tolerates 30 seconds of
/// clock skew, but rejects a time before a previously reported one.
fn report_time(reported: &ResponderStatus, now: Timestamp) -> Timestamp {
    let now = whole_seconds(now);
    last_report_time(reported).map_or(now, |last| last.max(now))
}

/// Returns the time of the responder's activation or of its last heartbeat, whichever is later.
fn last_report_time(reported: &ResponderStatus) -> Option<Timestamp> {
    reported.started.max(reported.heartbeat)
}

fn saturating_add(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.saturating_add(duration).unwrap_or(Timestamp::MAX)
}

/// Truncates a time to whole seconds, as the API stores it.
fn whole_seconds(at: Timestamp) -> Timestamp {
    Timestamp::from_second(at.as_second()).unwrap_or(at)
}

fn truncate_message(message: &str) -> String {
    message.chars().take(MAX_MESSAGE_LENGTH).collect()
}
