//! Computes an Eviction's next status: its requesters, the active responder and the result.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::lifecycle::v1alpha1::{
    Eviction, EvictionRequest, EvictionStatus, Requester, ResponderStatus, TargetResponder,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The last responder of every pod.
pub const IMPERATIVE: &str = "imperative-eviction.k8s.io/evictor";
const IMPERATIVE_PRIORITY: i32 = 100;

pub(super) const EVICTION: &str = "Eviction";
pub(super) const WITHDRAWN: &str = "Withdrawn";

const INACTIVE: &str = "Inactive";
const ACTIVE: &str = "Active";
const INTERRUPTED: &str = "Interrupted";
const CANCELED: &str = "Canceled";
const COMPLETED: &str = "Completed";

/// Time without a heartbeat after which the next responder is activated.
const HEARTBEAT_DEADLINE: SignedDuration = SignedDuration::from_mins(20);

/// Minimum interval between heartbeats.
const MIN_HEARTBEAT_INTERVAL: SignedDuration = SignedDuration::from_secs(20);

/// The controller's inputs other than the Eviction.
pub(super) struct Observed<'a> {
    /// All requests of the namespace.
    pub(super) requests: &'a [EvictionRequest],
    /// The target, while it exists.
    pub(super) pod: Option<&'a Pod>,
    pub(super) now: Timestamp,
}

/// Returns the name and UID of the pod to evict.
pub(super) fn target(eviction: &Eviction) -> Option<(&str, &str)> {
    eviction
        .spec
        .target
        .pod
        .as_ref()
        .map(|pod| (pod.name.as_str(), pod.uid.as_str()))
}

/// Returns whether the Eviction has succeeded or failed.
fn is_finished(eviction: &Eviction) -> bool {
    is_true(eviction, "Failed") || is_true(eviction, "TargetEvicted")
}

/// Returns whether the Eviction was canceled or no responder could evict the pod.
pub(super) fn has_failed(eviction: &Eviction) -> bool {
    is_true(eviction, "Failed")
}

fn is_true(eviction: &Eviction, kind: &str) -> bool {
    let mut conditions = eviction
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == kind && condition.status == "True")
}

/// Returns whether the last responder is active.
pub(super) fn is_imperative(eviction: &Eviction) -> bool {
    let targets = eviction
        .status
        .iter()
        .flat_map(|status| status.target_responders.iter().flatten());
    targets
        .into_iter()
        .any(|responder| responder.name == IMPERATIVE && responder.state == ACTIVE)
}

/// Returns labels such as `acme.io/foo: requester`. The other values are `responder` and `requester-responder`.
pub(super) fn labels(eviction: &Eviction) -> BTreeMap<String, String> {
    let status = eviction.status.clone().unwrap_or_default();
    let mut labels: BTreeMap<String, String> = status
        .requesters
        .into_iter()
        .flatten()
        .map(|requester| (requester.name, "requester".to_owned()))
        .collect();
    for responder in status.target_responders.into_iter().flatten() {
        let role = labels.entry(responder.name).or_default();
        *role = if role.is_empty() {
            "responder".to_owned()
        } else {
            "requester-responder".to_owned()
        };
    }
    labels
}

/// Returns the next status, or `None` if it is unchanged.
pub(super) fn next(eviction: &Eviction, observed: &Observed<'_>) -> Option<EvictionStatus> {
    if is_finished(eviction) {
        return None;
    }
    let before = eviction.status.clone().unwrap_or_default();
    let mut status = before.clone();
    status.requesters = Some(requesters(eviction, observed.requests));
    let withdrawn = status
        .requesters
        .iter()
        .flatten()
        .all(|requester| requester.intent == WITHDRAWN);
    if status.target_responders.as_ref().is_none_or(Vec::is_empty) {
        init_responders(&mut status, observed.pod);
    }
    let phase = observed
        .pod
        .and_then(|pod| pod.status.as_ref()?.phase.as_deref());
    let evicted_reason = match (observed.pod, phase) {
        (None, _) => Some("PodDeleted"),
        (_, Some("Succeeded" | "Failed")) => Some("PodTerminal"),
        _ => None,
    };
    if let Some(reason) = evicted_reason {
        mark_evicted(&mut status, reason, observed.now);
    } else if withdrawn {
        finish_active(&mut status, CANCELED);
        set_conditions(
            &mut status,
            ("True", "CanceledDueToNoRequesters"),
            ("False", "EvictionFailed"),
            observed.now,
        );
    } else {
        advance(&mut status, observed.now);
    }
    (status != before).then_some(status)
}

/// Returns the requesters. A requester without an active request remains in the list as `Withdrawn`.
fn requesters(eviction: &Eviction, requests: &[EvictionRequest]) -> Vec<Requester> {
    let known = eviction
        .status
        .iter()
        .flat_map(|status| status.requesters.iter().flatten());
    let mut intents: BTreeMap<&str, &str> = known
        .map(|requester| (requester.name.as_str(), WITHDRAWN))
        .collect();
    let targets_pod = |request: &&EvictionRequest| {
        let pod = request.spec.target.pod.as_ref();
        pod.map(|pod| (pod.name.as_str(), pod.uid.as_str())) == target(eviction)
    };
    for request in requests.iter().filter(targets_pod) {
        let intent = intents.entry(&request.spec.requester).or_insert(WITHDRAWN);
        // One active request is enough if the requester has several.
        if request.spec.intent == EVICTION {
            *intent = EVICTION;
        }
    }
    intents
        .into_iter()
        .map(|(name, intent)| Requester {
            name: name.to_owned(),
            intent: intent.to_owned(),
        })
        .collect()
}

fn init_responders(status: &mut EvictionStatus, pod: Option<&Pod>) {
    let pod_responders = pod
        .and_then(|pod| pod.spec.as_ref()?.eviction_responders.clone())
        .unwrap_or_default();
    let names_and_priorities = pod_responders
        .into_iter()
        .map(|responder| (responder.name, responder.priority))
        .chain([(IMPERATIVE.into(), IMPERATIVE_PRIORITY)]);
    let mut targets: Vec<_> = names_and_priorities
        .map(|(name, priority)| TargetResponder {
            name,
            priority,
            state: INACTIVE.into(),
        })
        .collect();
    targets.sort_by_key(|target| (-target.priority, sort_key(&target.name)));
    let responders = targets.iter().map(|target| ResponderStatus {
        name: target.name.clone(),
        ..ResponderStatus::default()
    });
    status.responders = Some(responders.collect());
    status.target_responders = Some(targets);
}

/// Returns the sort key for responders of equal priority: the domain's labels from the top level down, then the key.
fn sort_key(name: &str) -> (Vec<String>, String) {
    let (domain, key) = name.split_once('/').unwrap_or((name, ""));
    (
        domain.split('.').rev().map(str::to_owned).collect(),
        key.to_owned(),
    )
}

fn responder_status<'a>(
    status: &'a mut EvictionStatus,
    name: &str,
) -> Option<&'a mut ResponderStatus> {
    status
        .responders
        .as_mut()?
        .iter_mut()
        .find(|responder| responder.name == name)
}

/// Activates the next responder if the active one has completed or missed its heartbeat deadline.
fn advance(status: &mut EvictionStatus, now: Timestamp) {
    mark_awaiting(status, now);
    let targets = status.target_responders.clone().unwrap_or_default();
    let current = targets.iter().position(|target| target.state == ACTIVE);
    let Some(index) = current else {
        activate(status, 0, now);
        return;
    };
    let report = responder_status(status, &targets[index].name)
        .cloned()
        .unwrap_or_default();
    let last_heartbeat = report
        .heartbeat_time
        .or(report.start_time)
        .map_or(now, |time| time.0);
    let final_state = if report.completion_time.is_some() {
        COMPLETED
    } else if now.duration_since(last_heartbeat) >= HEARTBEAT_DEADLINE {
        INTERRUPTED
    } else {
        return;
    };
    finish_active(status, final_state);
    if index + 1 < targets.len() {
        activate(status, index + 1, now);
    } else {
        set_conditions(
            status,
            ("True", "NoFurtherResponder"),
            ("False", "EvictionFailed"),
            now,
        );
    }
}

fn activate(status: &mut EvictionStatus, index: usize, now: Timestamp) {
    let Some(target) = status
        .target_responders
        .as_mut()
        .and_then(|targets| targets.get_mut(index))
    else {
        return;
    };
    ACTIVE.clone_into(&mut target.state);
    let name = target.name.clone();
    if let Some(report) = responder_status(status, &name) {
        report.start_time = Some(Time(now));
    }
}

fn finish_active(status: &mut EvictionStatus, state: &str) {
    for target in status
        .target_responders
        .iter_mut()
        .flatten()
        .filter(|one| one.state == ACTIVE)
    {
        state.clone_into(&mut target.state);
    }
}

/// Records that the pod is gone. The active responder is `Completed` if it reported completion, which the last
/// responder does here. Any other is `Interrupted`, the only documented state for ending before the final report.
fn mark_evicted(status: &mut EvictionStatus, reason: &str, now: Timestamp) {
    let active = status
        .target_responders
        .iter()
        .flatten()
        .find(|one| one.state == ACTIVE)
        .map(|one| one.name.clone());
    if let Some(name) = active {
        let report = responder_status(status, &name).cloned().unwrap_or_default();
        if name == IMPERATIVE && report.completion_time.is_none() {
            // This needs a separate write, because only an active responder's status can be changed.
            if let Some(report) = responder_status(status, &name) {
                report.completion_time = Some(Time(now));
            }
            return;
        }
        finish_active(
            status,
            if report.completion_time.is_some() {
                COMPLETED
            } else {
                INTERRUPTED
            },
        );
    }
    set_conditions(status, ("False", "Succeeded"), ("True", reason), now);
}

fn mark_awaiting(status: &mut EvictionStatus, now: Timestamp) {
    set_conditions(
        status,
        ("False", "AwaitingEviction"),
        ("False", "AwaitingEviction"),
        now,
    );
}

fn set_conditions(
    status: &mut EvictionStatus,
    failed: (&str, &str),
    evicted: (&str, &str),
    now: Timestamp,
) {
    let before = status.conditions.take().unwrap_or_default();
    let condition = |kind: &str, (value, reason): (&str, &str)| {
        let unchanged = before
            .iter()
            .find(|one| one.type_ == kind && one.status == value);
        Condition {
            type_: kind.to_owned(),
            status: value.to_owned(),
            reason: reason.to_owned(),
            message: String::new(),
            last_transition_time: unchanged
                .map_or(Time(now), |one| one.last_transition_time.clone()),
            observed_generation: None,
        }
    };
    status.conditions = Some(vec![
        condition("Failed", failed),
        condition("TargetEvicted", evicted),
    ]);
}

/// Returns the status after the last responder's eviction was denied, or `None` if its last heartbeat is too recent.
pub(super) fn after_denial(
    eviction: &Eviction,
    message: &str,
    now: Timestamp,
) -> Option<EvictionStatus> {
    let mut status = eviction.status.clone()?;
    let report = responder_status(&mut status, IMPERATIVE)?;
    if report
        .heartbeat_time
        .as_ref()
        .is_some_and(|last| now.duration_since(last.0) < MIN_HEARTBEAT_INTERVAL)
    {
        return None;
    }
    report.heartbeat_time = Some(Time(now));
    report.message = Some(message.chars().take(4000).collect());
    Some(status)
}

#[cfg(test)]
mod tests;
