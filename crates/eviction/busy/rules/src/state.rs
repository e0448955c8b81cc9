//! Evaluates a pod's state with its busy rule.

use jiff::{SignedDuration, Timestamp};
use serde_json::Value as Json;

use super::default_policy::DefaultInputs;
use super::expression::{Inputs, Related, SharedInputs};
use super::members::{Departures, MemberCheck, MemberWait, Members, StatefulSet};
use super::objects::{BusyPod, Owner, OwnerLookup};
use super::rule::{OnUnknown, Rule, State, WaitFor};
use super::verdict::{StateReason, Verdict};
use belay_holds::time::{earlier, later};

/// The objects that determine a pod's state.
#[derive(Clone, Debug)]
pub struct StateInputs<'a> {
    pub pod: &'a BusyPod,
    pub owner: OwnerLookup<'a>,
    /// The fields that the rule reads from each linked pod.
    pub linked: Vec<&'a Json>,
    /// `None` if the rule reads no related objects, or if their kind is not served or was not listed.
    pub related: Option<&'a Related>,
    /// The pods of the pod's StatefulSet, if they are known.
    pub members: Option<&'a Members>,
    /// The other members of that StatefulSet that are being drained.
    pub departures: Departures,
    /// Set if the rule is one of the default policy.
    pub default: Option<&'a DefaultInputs<'a>>,
}

impl<'a> StateInputs<'a> {
    /// Returns inputs without any other objects.
    pub fn new(pod: &'a BusyPod, owner: OwnerLookup<'a>) -> Self {
        Self {
            pod,
            owner,
            linked: Vec::new(),
            related: None,
            members: None,
            departures: Departures::default(),
            default: None,
        }
    }
}

/// How long to wait for a new pod's owner. Pods and owners arrive through separate watches, which are rarely even
/// seconds apart. After this time the owner is treated as missing.
const OWNER_WATCH_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// How often the state is evaluated if an expression reads `now` or `related`. A change to a related object
/// enqueues only held pods, because it can concern every pod of the rule.
const REEVALUATE_INTERVAL: SignedDuration = SignedDuration::from_secs(30);

/// Evaluates a pod's state. The first expression that is true or fails decides it. If all are false, the pod is idle,
/// unless it is within `startupGrace` or the rule waits for a StatefulSet member.
///
/// A pod whose containers do not start has no work to lose, so it is busy only until [`super::Waiting::busy_until`].
pub fn evaluate_state(rule: &Rule, state_inputs: &StateInputs<'_>, now: Timestamp) -> Verdict {
    let verdict = evaluate_rule(rule, state_inputs, now);
    if verdict.state != State::Busy {
        return verdict;
    }
    let Some(waiting) = &state_inputs.pod.waiting else {
        return verdict;
    };

    let until = waiting.busy_until();
    if now < until {
        return Verdict {
            changes_at: earlier(verdict.changes_at, Some(until)),
            ..verdict
        };
    }
    Verdict {
        state: State::Idle,
        reason: StateReason::NotStarted(waiting.reason().into()),
        ..verdict
    }
}

fn evaluate_rule(rule: &Rule, state_inputs: &StateInputs<'_>, now: Timestamp) -> Verdict {
    let pod = state_inputs.pod;
    if pod.is_finished() {
        return Verdict {
            state: State::Done,
            reason: StateReason::PodFinished,
            changes_at: None,
        };
    }
    if is_exempt(rule, pod.ready_since.is_some()) {
        return Verdict {
            state: State::Idle,
            reason: StateReason::NotReady,
            changes_at: None,
        };
    }

    if let Some(default) = state_inputs.default {
        return default.evaluate(&state_inputs.departures, now);
    }

    let owner = match state_inputs.owner {
        OwnerLookup::NotConfigured => None,
        OwnerLookup::Owner(owner) => Some(without_stale_job_fields(rule, owner, pod.created)),
        OwnerLookup::Missing => return without_owner(rule, pod, now),
    };

    let reads_related = rule.reads("related");
    let verdict = if reads_related && state_inputs.related.is_none() {
        unknown(rule, StateReason::RelatedMissing)
    } else {
        evaluate_expressions(rule, state_inputs, owner.as_ref(), now)
            .unwrap_or_else(|| evaluate_members(rule, state_inputs, now))
    };

    let reevaluate_at =
        (rule.reads_time() || reads_related).then(|| later(now, REEVALUATE_INTERVAL));
    Verdict {
        changes_at: earlier(verdict.changes_at, reevaluate_at),
        ..verdict
    }
}

/// Returns the state of a pod whose owner was not found.
fn without_owner(rule: &Rule, pod: &BusyPod, now: Timestamp) -> Verdict {
    let grace_ends_at = later(pod.created, OWNER_WATCH_GRACE);
    if now < grace_ends_at && !rule.spec.wait_for.is_recovery() {
        Verdict {
            state: State::Starting,
            reason: StateReason::OwnerNotSeenYet,
            changes_at: Some(grace_ends_at),
        }
    } else {
        unknown(rule, StateReason::OwnerMissing)
    }
}

/// Returns the state given by the first expression that is true or fails, or `None` if all are false.
fn evaluate_expressions(
    rule: &Rule,
    state_inputs: &StateInputs<'_>,
    owner: Option<&Json>,
    now: Timestamp,
) -> Option<Verdict> {
    let pod = state_inputs.pod;
    let shared = SharedInputs {
        related: state_inputs.related,
        max_busy: rule.spec.max_busy,
    };
    let inputs = Inputs {
        pod: &pod.object,
        owner,
        linked: &state_inputs.linked,
        now,
    };

    for (index, (state, expression)) in rule.states.iter().enumerate() {
        let verdict = match expression.evaluate_with(&inputs, shared) {
            Ok(false) => continue,
            Ok(true) if *state == State::Idle => {
                idle_or_starting(rule, pod, StateReason::Expression(index), now)
            }
            Ok(true) => Verdict {
                state: *state,
                reason: StateReason::Expression(index),
                changes_at: None,
            },
            Err(error) => unknown(rule, StateReason::Failed(index, error)),
        };
        return Some(verdict);
    }
    None
}

/// Returns the state of a pod for which no expression is true. It is busy if it waits for a StatefulSet member, and
/// `onUnknown` applies if the members are unknown.
fn evaluate_members(rule: &Rule, inputs: &StateInputs<'_>, now: Timestamp) -> Verdict {
    let Some(wait) = check_members(rule, inputs, now) else {
        return unknown(rule, StateReason::MembersUnknown);
    };
    match Verdict::of_members(wait) {
        Some(verdict) if verdict.state == State::Busy => verdict,
        Some(verdict) => idle_or_starting(rule, inputs.pod, verdict.reason, now),
        None => idle_or_starting(rule, inputs.pod, StateReason::NoneTrue, now),
    }
}

/// Returns whether the rule never holds the pod in its current condition. An unready pod may be the one that has to
/// recover, and its eviction removes no healthy replica.
pub fn is_exempt(rule: &Rule, is_ready: bool) -> bool {
    rule.spec.wait_for.is_recovery() && !is_ready
}

/// Returns `None` if the rule waits for a StatefulSet whose pods are unknown, or that cannot be parsed.
fn check_members(rule: &Rule, inputs: &StateInputs<'_>, now: Timestamp) -> Option<MemberWait> {
    let (WaitFor::StatefulSet, OwnerLookup::Owner(owner)) = (rule.spec.wait_for, inputs.owner)
    else {
        return Some(MemberWait::None);
    };
    let set = StatefulSet::from_owner(owner)?;
    let check = MemberCheck {
        pod_name: &inputs.pod.name,
        set: &set,
        members: inputs.members?,
        departures: &inputs.departures,
        min_ready_seconds: set.min_ready_seconds,
        now,
    };
    Some(check.wait(|_, member| later(member.since, rule.spec.max_busy)))
}

/// Returns the state that the rule's `onUnknown` specifies.
fn unknown(rule: &Rule, reason: StateReason) -> Verdict {
    let state = match rule.spec.on_unknown {
        OnUnknown::Busy => State::Busy,
        OnUnknown::Idle => State::Idle,
    };
    Verdict {
        state,
        reason,
        changes_at: None,
    }
}

/// Returns `Idle`, or `Starting` within the startup grace: a runner created for a job looks idle until the job appears.
///
/// If the pod is not ready, the grace starts at its creation. Otherwise a pod that never becomes ready would be held as
/// starting forever.
fn idle_or_starting(rule: &Rule, pod: &BusyPod, reason: StateReason, now: Timestamp) -> Verdict {
    let grace_starts_at = pod.ready_since.unwrap_or(pod.created);
    let until = later(grace_starts_at, rule.spec.startup_grace);
    if now < until {
        return Verdict {
            state: State::Starting,
            reason: StateReason::StartupGrace,
            changes_at: Some(until),
        };
    }

    Verdict {
        state: State::Idle,
        reason,
        changes_at: None,
    }
}

/// Returns the owner's fields without the job fields that describe a previous pod.
///
/// The API server records both a field manager's last write and a pod's creation in whole seconds. If they fall in the
/// same second, the job is treated as this pod's.
fn without_stale_job_fields(rule: &Rule, owner: &Owner, pod_created: Timestamp) -> Json {
    let mut object = owner.object.clone();
    let fields = rule.spec.owner.iter().flat_map(|owner| &owner.job_fields);
    for field in fields {
        let written = owner.written.get(field.as_str());
        if written.is_some_and(|written| written.as_second() < pod_created.as_second()) {
            remove_field(&mut object, field);
        }
    }
    object
}

fn remove_field(object: &mut Json, path: &str) {
    let (parents, last) = path.rsplit_once('.').unwrap_or(("", path));
    let mut current = Some(object);
    for key in parents.split('.').filter(|key| !key.is_empty()) {
        current = current.and_then(|place| place.get_mut(key));
    }
    if let Some(fields) = current.and_then(Json::as_object_mut) {
        fields.remove(last);
    }
}
