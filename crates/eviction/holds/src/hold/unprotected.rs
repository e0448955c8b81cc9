//! Decides whether a protected pod left without its handover.
//!
//! A hold's outcome is not enough. A pod whose hold failed can remain, and a pod has no hold if the webhook did not respond.
//!
//! # Events
//!
//! - `EvictedWithoutHandover` (Warning, Evict, workload): A protected pod that was ready left its node without its
//!   handover. The handover failed or could not succeed, the client does not retry, or the webhook did not respond.

#[cfg(test)]
mod tests;

use std::time::Duration;

use jiff::Timestamp;

use super::{Facts, Request, Rules, decide};
use crate::action::Event;
use crate::answer::{Allowed, Answer};
use crate::node_removal::NodeRemoval;
use crate::policy::Skipped;
use crate::time::{COMPONENT_WAIT, SKEW};
use crate::view::PodView;
use crate::view::hold::{HoldView, Outcome};
use belay_kube_rules::Moment;

/// The metric's label for an eviction that the webhook should have denied.
pub const BYPASSED: &str = "Bypassed";

/// The metric's label for an eviction that the default policy allowed, because a hold could not succeed.
pub const SKIPPED: &str = "Skipped";

/// What is lost when a pod stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The pod's running job.
    Job,
    /// The majority of the pod's StatefulSet.
    Majority,
    /// The last ready pod of its workload.
    LastPod,
}

/// A ready pod or a running job that was evicted, or that was deleted while it had a handover hold.
#[derive(Clone, Debug)]
pub struct PodRemoval {
    /// The pod just before its removal.
    pub pod: PodView,
    pub at: Timestamp,
    pub loss: Option<Loss>,
    /// Set if no rule of the default policy applied, because a configured one selected the pod.
    pub skipped: Option<Skipped>,
    /// The pod was removed through the Eviction API.
    pub is_eviction: bool,
    /// The pod's node is cordoned or being removed.
    pub is_node_drained: bool,
    /// The signals of the pod's node. The workload no longer has them once the pod is gone.
    pub node_removal: Option<NodeRemoval>,
    /// A node can be uncordoned before the removal is checked.
    pub had_schedulable_node: bool,
}

impl PodRemoval {
    /// Returns a first request for the pod's eviction, by an unknown client.
    pub fn request(&self) -> Request<'_> {
        Request {
            namespace: &self.pod.namespace,
            name: &self.pod.name,
            uid: None,
            dry_run: false,
            evictor: "",
            grace_period_seconds: None,
        }
    }

    pub fn moment(&self) -> Moment {
        Moment {
            wall: self.at,
            uptime: Duration::ZERO,
        }
    }
}

/// The result of [`check`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Check again later.
    Undecided,
    /// The pod was handed over, Belay promised no handover, or Belay cannot tell whether it did.
    NotReported,
    Unprotected {
        /// The outcome of the failed handover, [`SKIPPED`] or [`BYPASSED`].
        outcome: &'static str,
        event: Box<Event>,
    },
}

/// Decides whether to report that a pod left without its handover. The verdict is `Undecided` while the caches may
/// still be catching up and, for at most [`COMPONENT_WAIT`], while the pod's hold has no outcome.
pub fn check(removal: &PodRemoval, facts: &Facts<'_>, rules: &Rules, now: Timestamp) -> Verdict {
    let pod = &removal.pod;
    let hold = facts
        .hold
        .filter(|hold| !was_completed_before(hold, removal.at));

    let age = now.duration_since(removal.at);
    let awaits_outcome = hold.is_some_and(|hold| hold.status.outcome.is_none());
    if age < SKEW || (awaits_outcome && age < COMPONENT_WAIT) {
        return Verdict::Undecided;
    }

    let Some(workload) = facts.workload else {
        return Verdict::NotReported;
    };
    if pod.is_drained() {
        return Verdict::NotReported;
    }
    let Some((outcome, cause)) = cause_of_removal(removal, hold, facts, rules) else {
        return Verdict::NotReported;
    };

    let name = &pod.name;
    let node_name = pod.node.as_deref().unwrap_or_default();
    let note = format!("Pod {name} left node {node_name} without its handover, because {cause}");
    let event = workload.event("EvictedWithoutHandover", "Evict", note);
    Verdict::Unprotected {
        outcome,
        event: Box::new(event.about_pod(name, &pod.uid).warning()),
    }
}

/// Returns whether the hold is from an earlier drain.
pub fn was_completed_before(hold: &HoldView, time: Timestamp) -> bool {
    hold.status
        .completed_at
        .is_some_and(|at| at.as_second() < time.as_second())
}

/// Returns the metric's label and the cause if the pod left without its handover.
fn cause_of_removal(
    removal: &PodRemoval,
    hold: Option<&HoldView>,
    facts: &Facts<'_>,
    rules: &Rules,
) -> Option<(&'static str, String)> {
    if let Some(hold) = hold
        && let Some(outcome) = hold.status.outcome
    {
        if matches!(outcome, Outcome::HandedOver | Outcome::NotNeeded) {
            return None;
        }
        // Any other deletion, as by a rollout after a canceled drain, is not the result of the failure.
        if outcome.is_failure() && (removal.is_eviction || removal.is_node_drained) {
            let cause = format!("its handover failed: {}", hold.status.message);
            return Some((outcome.as_str(), cause));
        }
    }

    if !removal.is_eviction || may_be_exempt(removal, facts, rules) || is_optional(removal, facts) {
        return None;
    }

    let bypassed =
        "Belay's webhook did not deny the eviction; check the webhook pods, and run `belay probe`";
    let too_late = "the node terminates too soon to hold the pod; compare the pod's terminationGracePeriodSeconds with \
                    the node's notice period or terminationGracePeriod";
    match replay(removal, facts, rules) {
        Answer::Allow(Allowed::DeadlinePassed) => {
            Some((Outcome::Expired.as_str(), too_late.to_owned()))
        }
        Answer::Allow(skipped @ (Allowed::IgnoredCordon(_) | Allowed::NoSchedulableNode)) => {
            Some((SKIPPED, skipped.why_unprotected()?))
        }
        Answer::Allow(_) if hold.is_none() => None,
        Answer::Allow(_) | Answer::Hold(_) => Some((BYPASSED, bypassed.to_owned())),
    }
}

/// Returns whether the webhook can have allowed the eviction because of its client, which is not known here. The tools
/// that restart pods drain no nodes.
fn may_be_exempt(removal: &PodRemoval, facts: &Facts<'_>, rules: &Rules) -> bool {
    let policy_ignores_evictors = facts
        .protection
        .is_some_and(|protection| !protection.settings.ignore_evictors.is_empty());
    let may_be_restarter = rules.ignore_restarters && !removal.is_node_drained;
    !rules.ignore_evictors.is_empty() || policy_ignores_evictors || may_be_restarter
}

/// Returns whether the default policy can have allowed the eviction. The other pods' nodes may have been cordoned since.
fn is_optional(removal: &PodRemoval, facts: &Facts<'_>) -> bool {
    let (Some(workload), Some(protection)) = (facts.workload, facts.protection) else {
        return false;
    };

    let was_ready = |pod: &PodView| pod.ready_since.is_some_and(|at| at <= removal.at);
    let had_other_pod = workload
        .active_pods()
        .any(|pod| pod.node != removal.pod.node && was_ready(pod));
    protection.settings.is_default_policy() && (!removal.is_node_drained || had_other_pod)
}

/// Returns the webhook's response to a first request for the pod's eviction.
pub fn replay(removal: &PodRemoval, facts: &Facts<'_>, rules: &Rules) -> Answer {
    let mut workload = facts.workload.cloned();
    if let Some(workload) = &mut workload {
        let signals = removal
            .pod
            .node
            .as_deref()
            .zip(removal.node_removal.as_ref());
        workload.node_removals.extend(signals);
        workload.has_schedulable_node &= removal.had_schedulable_node;
    }
    let facts = Facts {
        victim: Some(&removal.pod),
        workload: workload.as_ref(),
        hold: None,
        ..facts.clone()
    };
    decide(&removal.request(), rules, &facts, None, removal.moment()).answer
}
