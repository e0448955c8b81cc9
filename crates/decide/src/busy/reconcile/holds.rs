//! Reconciles the holds of one pod: activates them, deletes owners, and releases and completes them.
//!
//! A `Busy` hold lasts as long as the job, and at most until its deadline. The end of the job does not release it,
//! because the webhook evaluates the pod's state on every request. A `Retire` hold is created for a pod that was idle
//! when its eviction was requested. Its owner is deleted immediately, and the owner's finalizer decides when the pod is
//! removed.
//!
//! # Active holds
//!
//! - `OwnerRetiring`: The pod is idle, and Belay is waiting for the deletion of its owner to remove it.
//! - `NotStarted`: The pod's containers did not start in time, so Belay allows the next eviction request. The message
//!   includes the kubelet's reason.
//! - `Unknown`: Belay cannot determine whether the pod is busy. The message includes the error.
//!
//! # Events
//!
//! - `EvictionHeld` (Normal, Hold, pod): Belay is holding the eviction of a busy or starting pod. The message includes
//!   the eviction client and the deadline. No action is needed.
//! - `EvictionHeld` (Normal, Hold, node): Belay is holding the eviction of a pod on this node for a busy rule. The
//!   message includes the pod, what Belay is waiting for, and the deadline. No action is needed.
//! - `DrainMayNotWait` (Warning, Hold, pod): The eviction client can time out before the job finishes. Raise the
//!   client's timeout, or drain the node again after the job has finished.
//! - `OwnerRetired` (Normal, DeleteOwner, pod): Belay deleted the owner of an idle pod instead of allowing the
//!   eviction. No action is needed.
//! - `EvictionReleased` (Normal, Release, pod): The busy rule no longer holds busy pods, deletes the owners of
//!   idle pods, or waits for a recovery. No action is needed.
//! - `HoldExpired` (Warning, Release, pod): The hold reached its deadline, so the pod can be evicted. Check whether the
//!   job or the deletion of the pod's owner is stuck. If jobs need more time, raise `maxBusy`.

use jiff::{SignedDuration, Timestamp};

use super::{DRAIN_ABANDONED_AFTER, Input, Memory, NodeDrain, Plan, event};
use crate::action::{Action, Event};
use crate::answer::format_time;
use crate::busy::eviction::describe_state;
use crate::busy::evictor_timeout::evictor_timeout_warning;
use crate::busy::rule::{OnBusy, OnIdle, Rule, State};
use crate::busy::state::{OwnerLookup, StateInputs, StateReason, Verdict, saturating_add};
use crate::node_removal::client_deadline;
use crate::view::hold::{HoldReason, HoldStatus, HoldView, Outcome, Phase};
use crate::view::{GroupKind, ObjectRef};

/// How long to keep the hold of an existing pod that no rule selects. At first, the rule's pod watch may only be
/// lagging behind the watch of all pods. After this time, the pod's labels or the rules must have changed.
const UNGOVERNED_GRACE: SignedDuration = SignedDuration::from_mins(5);

/// The pod's rule, state inputs, evaluated state and memory.
type Observed<'a> = (&'a Rule, &'a StateInputs<'a>, &'a Verdict, &'a Memory);

pub(super) fn reconcile(input: &Input<'_>, observed: Option<Observed<'_>>, plan: &mut Plan) {
    let mut holds = input.holds.clone();
    holds.sort_by(|a, b| (a.spec.requested_at, &a.name).cmp(&(b.spec.requested_at, &b.name)));
    for hold in holds {
        let observed = observed.filter(|(_, inputs, ..)| *inputs.pod.uid == *hold.spec.victim_uid);
        let sequence = match (hold.status.phase, observed) {
            (Phase::Completed, None) => delete_after_ttl(input, hold, plan),
            (_, None) => complete_hold(input, hold, plan),
            // The hold can be `Completed` if no rule selected the pod for a while.
            (Phase::Released | Phase::Completed, Some(observed)) => {
                delete_if_abandoned(input, hold, observed, plan)
            }
            (Phase::Pending | Phase::Active, Some(observed)) => {
                reconcile_open_hold(input, hold, observed, plan)
            }
        };
        if !sequence.is_empty() {
            plan.sequences.push(sequence);
        }
    }
}

/// Completes the hold of a pod that no longer exists or that no rule selects any more.
fn complete_hold(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> Vec<Action> {
    let pod_exists = input.existing_uid == Some(hold.spec.victim_uid.as_str());
    let until = saturating_add(hold.spec.requested_at, UNGOVERNED_GRACE);
    if pod_exists && input.now < until {
        plan.wake(Some(until));
        return Vec::new();
    }
    let (outcome, message) = match (hold.status.outcome, hold.spec.reason) {
        (Some(known), _) if !pod_exists => (known, "no longer exists"),
        (Some(known), _) => (known, "is no longer selected by a busy rule"),
        (None, _) if pod_exists => (Outcome::NotNeeded, "is no longer selected by a busy rule"),
        (None, HoldReason::Retire) => (Outcome::Retired, "no longer exists"),
        (None, _) if is_job_finished(&hold.status.reason) => {
            (Outcome::JobEnded, "no longer exists")
        }
        (None, _) => (Outcome::VictimGone, "no longer exists"),
    };
    let status = HoldStatus {
        phase: Phase::Completed,
        reason: outcome.as_str().to_owned(),
        message: format!("pod {} {message}", hold.spec.victim_name),
        outcome: Some(outcome),
        released_at: hold.status.released_at.or(Some(input.now)),
        completed_at: Some(input.now),
        ..hold.status.clone()
    };
    vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }]
}

fn is_job_finished(reason: &str) -> bool {
    [State::Idle, State::Done]
        .iter()
        .any(|state| state.as_str() == reason)
}

fn delete_after_ttl(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> Vec<Action> {
    let until = saturating_add(
        hold.status.completed_at.unwrap_or(hold.spec.deadline),
        input.history_ttl,
    );
    if input.now < until {
        plan.wake(Some(until));
        return Vec::new();
    }
    vec![Action::DeleteHold {
        hold: hold.object(),
    }]
}

/// Deletes the hold of an idle pod whose eviction is no longer requested.
fn delete_if_abandoned(
    input: &Input<'_>,
    hold: &HoldView,
    observed: Observed<'_>,
    plan: &mut Plan,
) -> Vec<Action> {
    let (_, inputs, verdict, memory) = observed;
    let Some(idle_since) = memory
        .idle_since
        .filter(|_| verdict.state == State::Idle && !inputs.pod.terminating)
    else {
        return Vec::new();
    };
    // A worker with a full queue is never idle for that long. Its drain is over if the hold was released that long ago
    // and the node is schedulable. On a cordoned node, a PodDisruptionBudget may still be blocking the drain.
    let released = hold
        .status
        .released_at
        .filter(|_| hold.spec.reason == HoldReason::Busy && input.node == NodeDrain::None);
    let until = saturating_add(
        released.map_or(idle_since, |released| released.min(idle_since)),
        DRAIN_ABANDONED_AFTER,
    );
    if input.now < until {
        plan.wake(Some(until));
        return Vec::new();
    }
    vec![Action::DeleteHold {
        hold: hold.object(),
    }]
}

fn reconcile_open_hold(
    input: &Input<'_>,
    hold: &HoldView,
    observed: Observed<'_>,
    plan: &mut Plan,
) -> Vec<Action> {
    let (rule, inputs, verdict, _) = observed;
    let now = input.now;
    if hold.spec.reason == HoldReason::Busy && rule.spec.on_busy == OnBusy::Allow {
        let message = format!("busy rule {} no longer holds busy pods", rule.spec.name);
        return release(hold, inputs, Outcome::NotNeeded, message, now);
    }
    if hold.spec.reason == HoldReason::Retire && rule.spec.on_idle != OnIdle::DeleteOwner {
        let message = format!(
            "busy rule {} no longer deletes the owners of idle pods",
            rule.spec.name
        );
        return release(hold, inputs, Outcome::NotNeeded, message, now);
    }
    let spec = &hold.spec;
    let of_client = client_deadline(
        &spec.evictor,
        spec.tainted_by,
        spec.requested_at,
        inputs.pod.grace_period_seconds,
    );
    let node_deadline = input.node.deadline().into_iter().chain(of_client).min();
    if node_deadline.is_some_and(|deadline| now >= deadline) {
        return release(
            hold,
            inputs,
            Outcome::Expired,
            "the pod's node is about to terminate".to_owned(),
            now,
        );
    }
    if let Some((outcome, message)) = end_of_recovery_hold(hold, observed, now) {
        return release(hold, inputs, outcome, message, now);
    }
    if now >= hold.spec.deadline {
        let message = match hold.spec.reason {
            HoldReason::Retire => {
                "timed out waiting for the deletion of the pod's owner".to_owned()
            }
            _ => format!(
                "timed out waiting for the job to finish (maxBusy of busy rule {})",
                rule.spec.name
            ),
        };
        return release(hold, inputs, Outcome::Expired, message, now);
    }
    plan.wake(Some(hold.spec.deadline));
    plan.wake(node_deadline);
    match hold.spec.reason {
        HoldReason::Retire => retire(input, rule, hold, inputs),
        _ => {
            let deletion = delete_if_abandoned(input, hold, observed, plan);
            if deletion.is_empty() {
                update_busy_status(rule, hold, inputs, verdict)
            } else {
                deletion
            }
        }
    }
}

/// Returns the outcome and the message if the hold of a recovery rule ends now.
///
/// A recovery does not end the hold before its deadline, because the member can fail again before the client retries.
fn end_of_recovery_hold(
    hold: &HoldView,
    observed: Observed<'_>,
    now: Timestamp,
) -> Option<(Outcome, String)> {
    let (rule, inputs, verdict, _) = observed;
    if matches!(&verdict.reason, StateReason::MemberOverdue(member) if member.until > Some(hold.spec.requested_at))
    {
        return Some((Outcome::Expired, describe_state(rule, inputs.pod, verdict)));
    }
    if !rule.spec.wait_for.is_recovery() || now < hold.spec.deadline {
        return None;
    }
    let last_state = if inputs.pod.terminating {
        hold.status.reason.as_str()
    } else {
        verdict.state.as_str()
    };
    Some(if is_job_finished(last_state) {
        (
            Outcome::NotNeeded,
            format!(
                "busy rule {} no longer waits for a recovery",
                rule.spec.name
            ),
        )
    } else {
        (
            Outcome::Expired,
            format!(
                "timed out waiting for a recovery (maxBusy of busy rule {})",
                rule.spec.name
            ),
        )
    })
}

/// Deletes the pod's owner once. An `Active` hold means that the owner is already deleted.
///
/// The object must be the owner that the rule resolves, be namespaced, and have no other pods: a hold does not
/// authorize deleting whatever it specifies. A hold that stays pending stops blocking the eviction
/// (`RETIRE_PICKUP_TIMEOUT` in `busy::eviction`).
fn retire(
    input: &Input<'_>,
    rule: &Rule,
    hold: &HoldView,
    inputs: &StateInputs<'_>,
) -> Vec<Action> {
    let hold_owner = &hold.spec.workload;
    let kind = GroupKind::new(&hold_owner.group, &hold_owner.kind);
    let is_owner = rule
        .spec
        .owner
        .as_ref()
        .is_some_and(|owner| owner.kind == kind)
        && matches!(inputs.owner, OwnerLookup::Owner(owner) if *owner.uid == *hold_owner.uid && !owner.namespace.is_empty());
    if hold.status.phase == Phase::Active || !is_owner || input.siblings > 0 {
        return Vec::new();
    }
    let owner = &hold.spec.workload;
    let owner_title = format!("{} {}", owner.kind, owner.name);
    let status = HoldStatus {
        phase: Phase::Active,
        reason: "OwnerRetiring".to_owned(),
        message: format!("waiting for the deletion of {owner_title} to remove the pod"),
        ..hold.status.clone()
    };
    let on_node = node_event(hold, &status.message);
    if matches!(inputs.owner, OwnerLookup::Owner(owner) if owner.terminating) {
        // Another client already deleted the owner.
        return vec![
            Action::UpdateHold {
                hold: hold.object(),
                status,
            },
            on_node,
        ];
    }
    let note = format!(
        "Deleted {owner_title} instead of evicting its idle pod, so that no job is lost (eviction requested by {})",
        evictor_name(&hold.spec.evictor)
    );
    vec![
        Action::DeleteOwner {
            kind,
            owner: ObjectRef {
                namespace: hold.namespace.clone(),
                name: owner.name.clone(),
                uid: owner.uid.clone(),
                resource_version: String::new(),
            },
        },
        Action::UpdateHold {
            hold: hold.object(),
            status,
        },
        event(inputs, false, "OwnerRetired", "DeleteOwner", note, None),
        on_node,
    ]
}

fn update_busy_status(
    rule: &Rule,
    hold: &HoldView,
    inputs: &StateInputs<'_>,
    verdict: &Verdict,
) -> Vec<Action> {
    // The state of a terminating pod does not show whether its job finished.
    if inputs.pod.terminating && !inputs.pod.is_finished() && hold.status.phase == Phase::Active {
        return Vec::new();
    }
    let reason = match &verdict.reason {
        StateReason::NotStarted(_) => "NotStarted",
        reason if reason.is_unknown() => "Unknown",
        _ => verdict.state.as_str(),
    };
    let is_working = matches!(
        (verdict.state, &verdict.reason),
        (State::Busy | State::Starting, _) | (_, StateReason::NotStarted(_))
    );
    let message = if is_working {
        describe_state(rule, inputs.pod, verdict)
    } else {
        "the pod is not busy; waiting for the client to retry the eviction".to_owned()
    };
    if hold.status.phase == Phase::Active
        && hold.status.reason == reason
        && hold.status.message == message
    {
        return Vec::new();
    }
    let on_node = node_event(hold, &message);
    let status = HoldStatus {
        phase: Phase::Active,
        reason: reason.to_owned(),
        message,
        ..hold.status.clone()
    };
    let mut sequence = vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }];
    if hold.status.phase == Phase::Pending {
        let evictor = evictor_name(&hold.spec.evictor);
        let until = format_time(hold.spec.deadline, hold.spec.requested_at);
        let note = format!(
            "Holding eviction requested by {evictor} while the pod's state is {reason}, until {until} at the latest"
        );
        sequence.push(event(inputs, false, "EvictionHeld", "Hold", note, None));
        if is_working
            && hold.spec.reason == HoldReason::Busy
            && let Some(timeout_warning) = evictor_timeout_warning(
                hold.spec.client(),
                hold.spec.deadline.duration_since(hold.spec.requested_at),
            )
        {
            let awaited = if rule.spec.wait_for.is_recovery() {
                "recovery"
            } else {
                "pod's job"
            };
            let note =
                format!("The drain may time out before the {awaited} finishes: {timeout_warning}");
            sequence.push(event(inputs, true, "DrainMayNotWait", "Hold", note, None));
        }
        sequence.push(on_node);
    }
    sequence
}

/// Returns the Event that shows a new hold in `kubectl describe node`.
fn node_event(hold: &HoldView, awaited: &str) -> Action {
    let spec = &hold.spec;
    let note = format!(
        "Holding eviction of pod {}/{} until {} at the latest: {awaited}",
        hold.namespace,
        spec.victim_name,
        format_time(spec.deadline, spec.requested_at)
    );
    Action::Event(Event::held_on_node(hold, note))
}

fn evictor_name(evictor: &str) -> &str {
    if evictor.is_empty() {
        "an unknown client"
    } else {
        evictor
    }
}

fn release(
    hold: &HoldView,
    inputs: &StateInputs<'_>,
    outcome: Outcome,
    message: String,
    now: Timestamp,
) -> Vec<Action> {
    let note = format!("Hold released: {message}");
    let status = hold.status.released(outcome, message, now);
    let (reason, warning) = if outcome.is_failure() {
        ("HoldExpired", true)
    } else {
        ("EvictionReleased", false)
    };
    let release_event = event(inputs, warning, reason, "Release", note, None);
    vec![
        Action::UpdateHold {
            hold: hold.object(),
            status,
        },
        release_event,
    ]
}
