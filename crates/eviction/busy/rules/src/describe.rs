//! Describes a pod's state in words.

use super::objects::BusyPod;
use super::rule::{Rule, State};
use super::verdict::{StateReason, Verdict};
use belay_holds::answer::{Allowed, format_time};
use belay_holds::policy::HANDOVER_ANNOTATION;

/// Describes the pod's state and its cause, for denial and status messages.
pub fn describe_state(rule: &Rule, pod: &BusyPod, verdict: &Verdict) -> String {
    let state = describe_verdict(rule, verdict);
    if verdict.state != State::Busy {
        return state;
    }

    if let Some(waiting) = &pod.waiting {
        return format!(
            "{state}, but its containers have not started ({}); unless they start, it is treated as idle from {}",
            waiting.reason(),
            format_time(waiting.busy_until(), waiting.since)
        );
    }
    if !rule.spec.wait_for.is_recovery() && !pod.exited_containers.is_empty() {
        return format!(
            "{state}, although these containers have exited: {}; check whether a sidecar keeps the pod running",
            pod.exited_containers.join(", ")
        );
    }
    state
}

fn describe_verdict(rule: &Rule, verdict: &Verdict) -> String {
    let name = &rule.spec.name;
    if let StateReason::Expression(index) = &verdict.reason
        && let Some(message) = rule.spec.messages.get(index)
    {
        return format!("{message} (busy rule {name}, states[{index}])");
    }

    match (&verdict.reason, verdict.state) {
        (StateReason::Exempt(reason), _) => describe_exemption(reason),
        (StateReason::JobRunning, _) => format!(
            "waiting for the pod's job to finish (default policy); to evict it now, annotate the pod with \
             {HANDOVER_ANNOTATION}=Off"
        ),
        (StateReason::MajorityRemains | StateReason::MajorityKept, _) => {
            "enough other members of the StatefulSet are available".to_owned()
        }
        (StateReason::Member(member), _) => format!("waiting for {member} ({})", rule.title()),
        (StateReason::MemberOverdue(member), _) if rule.is_default => format!(
            "too few other members are available, and there is no progress of {member}; check why, and whether it can \
             run on another node"
        ),
        (StateReason::MemberOverdue(member), _) => {
            format!("timed out waiting for {member} (maxBusy of busy rule {name})")
        }
        (StateReason::NotReady, _) => format!("the pod is not ready ({})", rule.title()),
        (StateReason::RelatedMissing, _) => format!(
            "the related objects cannot be listed, so the pod is treated as busy; check that their CRD is installed \
             (busy rule {name}, onUnknown)"
        ),
        (StateReason::MembersUnknown, _) => {
            format!(
                "the StatefulSet's pods are unknown, so the pod is treated as busy (busy rule {name}, onUnknown)"
            )
        }
        (StateReason::PodFinished, _) => "the pod has finished".to_owned(),
        (StateReason::OwnerMissing, _) => {
            format!(
                "the pod's owner was not found, so the pod is treated as busy (busy rule {name}, onUnknown)"
            )
        }
        (StateReason::Failed(index, error), _) => {
            format!(
                "an expression failed, so the pod is treated as busy (busy rule {name}, states[{index}]: {error})"
            )
        }
        (StateReason::OwnerNotSeenYet, _) => {
            format!("the pod is new and its owner was not found yet (busy rule {name})")
        }
        (StateReason::NotStarted(why), _) => {
            format!(
                "the pod's containers did not start in time ({why}), so the pod is treated as idle"
            )
        }
        (StateReason::StartupGrace, _) => {
            format!("the pod is starting (busy rule {name}, startupGrace)")
        }
        (StateReason::Expression(index), State::Starting) => {
            format!("the pod is starting (busy rule {name}, states[{index}])")
        }
        (StateReason::Expression(index), _) => {
            format!("the pod is busy (busy rule {name}, states[{index}])")
        }
        (StateReason::NoneTrue, _) => format!("the pod is idle ({})", rule.title()),
    }
}

fn describe_exemption(reason: &Allowed) -> String {
    let text = match reason {
        Allowed::Skipped(why, _) => return why.advice(),
        Allowed::NoRemovalSignal => "the pod's node has no removal signal",
        Allowed::LeftToBudget => "the StatefulSet has a PodDisruptionBudget, which sets the pace",
        _ => "the StatefulSet no longer wants this member",
    };
    text.to_owned()
}
