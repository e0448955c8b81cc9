//! Decides why a handover's hold continues, and releases a hold that has no reason. This applies to every method.
//!
//! [`reason`] is the only rule. The controller, the webhook and the forecast collect the [`Evidence`] for it.

#[cfg(test)]
mod tests;

use jiff::{SignedDuration, Timestamp};

use super::awaited::Awaited;
use super::plan::{Input, Outlook, Plan};
use super::progress::{Handover, later};
pub use super::progress::{REJECTED_WAIT, stall_wait};
use super::situation::Workload;
use super::{deadlines, frozen, hold_status, last_pod, outlook, step};
use crate::drain::is_unrequested;
use crate::node_removal::NodeRemoval;
use crate::policy::{DEFAULT_READINESS_DEADLINE_SECONDS, Mode, OnBlocked, Settings, Unsupported};
use crate::view::PodView;
pub use crate::view::STALL_WAIT;
pub use crate::view::hold::WaitReason;
use crate::view::hold::{HoldStatus, HoldView, HoldWait, Outcome};

/// How long the webhook leaves the release of a stalled hold to the controller, which also undoes the handover's
/// writes. It covers a change of the leader.
pub const CONTROLLER_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// What is known about a hold. The default is no evidence, which ends the hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Evidence {
    /// The policy has `onBlocked: Wait`.
    pub policy_waits: bool,
    /// No replacement can be created: it has been rejected for [`REJECTED_WAIT`], or the rollout has failed.
    pub is_rejected: bool,
    /// The replacement, or a handover ahead of this one, makes progress.
    pub makes_progress: bool,
    /// The default policy keeps not even a last pod without progress.
    pub must_progress: bool,
    /// A PodDisruptionBudget would deny the eviction even without the handover.
    pub budget_denies: bool,
    /// The workload has no other available pod that is not released.
    pub is_last_pod: bool,
    /// The pod's ReplicaSet lacks pods and reports no failure, so an eviction would not start a replacement either.
    pub is_replica_set_frozen: bool,
    /// An autoscaler is removing the pod's node. It also adds nodes for unschedulable pods.
    pub has_autoscaler: bool,
    /// The pod's node terminates without waiting for its pods.
    pub has_node_deadline: bool,
    /// Another pod that was evicted in a current drain has been unschedulable for [`STALL_WAIT`].
    pub is_neighbor_stranded: bool,
    /// The scheduler has rejected the replacement, or a scheduling gate holds it.
    pub is_unschedulable: bool,
    /// A node that the replacement could use is launching, or is cordoned or not Ready.
    pub expects_capacity: bool,
    /// The replacement's anti-affinity to the workload's pods excludes every node, and no autoscaler adds another one.
    pub is_excluded_by_own_pods: bool,
    /// The policy's `readinessDeadlineSeconds`. A value above the default asks for a long wait.
    pub deadline_seconds: u32,
}

impl Evidence {
    /// Returns whether the replacement can get a node only after a pod of its workload has been evicted.
    fn blocks_itself(&self) -> bool {
        self.is_unschedulable && self.is_excluded_by_own_pods
    }

    /// Returns whether the hold delays the return of a node that another pod is waiting for.
    fn harms_neighbor(&self) -> bool {
        self.is_neighbor_stranded && !self.has_autoscaler && !self.has_node_deadline
    }
}

/// Returns why a hold continues, or `None` if it must be released.
pub fn reason(evidence: &Evidence) -> Option<WaitReason> {
    // Unless the policy waits, a rejection releases even the last pod, because its eviction can free the quota.
    let can_help = !evidence.is_rejected;
    if can_help && evidence.makes_progress {
        return Some(WaitReason::Progress);
    }
    if evidence.policy_waits {
        return Some(WaitReason::Policy);
    }

    // Check `blocks_itself` after progress, because another pod of the workload can still take over from the held pod.
    if !can_help || evidence.blocks_itself() {
        return None;
    }
    if evidence.budget_denies {
        return Some(WaitReason::Budget);
    }
    if evidence.is_last_pod && evidence.is_replica_set_frozen {
        return Some(WaitReason::LastPod);
    }
    if evidence.must_progress {
        return None;
    }

    let can_start = !evidence.is_unschedulable
        || evidence.expects_capacity
        || evidence.has_autoscaler
        || evidence.deadline_seconds > DEFAULT_READINESS_DEADLINE_SECONDS;
    let protects_last_pod = evidence.is_last_pod && can_start && !evidence.harms_neighbor();
    protects_last_pod.then_some(WaitReason::LastPod)
}

/// Returns whether the workload has no other available pod that is not released.
fn is_last_pod(
    workload: &Workload<'_>,
    victim: &PodView,
    is_released: impl Fn(&PodView) -> bool,
    now: Timestamp,
) -> bool {
    let mut others = workload
        .active_pods()
        .filter(|pod| pod.uid != victim.uid && !is_released(pod));
    !others.any(|pod| pod.is_available(workload.deployment.min_ready_seconds, now))
}

impl Handover<'_> {
    fn evidence(&self, outlook: Outlook, now: Timestamp) -> Evidence {
        let is_restart_denied = outlook.budget_denies && self.awaits_recreate();
        let removal = self.workload.removal_of(self.victim);
        let replica_set = self.workload.replica_set_of(self.victim);

        Evidence {
            policy_waits: self.settings.on_blocked == OnBlocked::Wait,
            is_rejected: false,
            makes_progress: now < self.progresses_until(outlook, now) && !is_restart_denied,
            must_progress: self.must_progress(),
            budget_denies: outlook.budget_denies,
            is_last_pod: self.is_last_pod,
            is_replica_set_frozen: self.settings.mode == Mode::Detach
                && replica_set.is_some_and(|set| frozen::is_frozen(self.workload, set)),
            has_autoscaler: removal.is_some_and(NodeRemoval::is_by_autoscaler),
            has_node_deadline: removal.is_some_and(|removal| removal.until().is_some()),
            is_neighbor_stranded: outlook.is_neighbor_stranded(now),
            is_unschedulable: self.is_replacement_unschedulable(),
            expects_capacity: outlook.is_node_being_added || outlook.is_node_returning,
            is_excluded_by_own_pods: outlook.is_excluded_by_own_pods,
            deadline_seconds: self.settings.readiness_deadline_seconds,
        }
    }

    fn awaits_recreate(&self) -> bool {
        self.awaited == Awaited::Restart
            && self.workload.deployment.strategy == crate::view::Strategy::Recreate
    }
}

/// Returns whether the webhook must release a hold, because the controller should have done so and has not.
///
/// The webhook cannot read an [`Outlook`], so it trusts any stored reason other than `Progress`.
pub fn is_overdue(
    workload: &Workload<'_>,
    settings: &Settings,
    victim: &PodView,
    hold: Option<&HoldView>,
    requested_at: Timestamp,
    now: Timestamp,
) -> bool {
    let stored = hold.and_then(|hold| hold.status.wait);
    if stored.is_some_and(|wait| wait.reason != WaitReason::Progress) {
        return false;
    }

    let step_since = stored
        .map(|wait| wait.since)
        .or(hold.map(|hold| hold.created_at))
        .unwrap_or(requested_at);
    // Concurrent requests would each count the other pod as available. Among the pods on nodes that are being removed,
    // treat the last by name as the one that remains.
    let leaves_first =
        |pod: &PodView| pod.name < victim.name && !workload.is_stable_node(pod.node.as_deref());
    let handover = Handover {
        workload,
        settings,
        victim,
        awaited: step::awaited(workload, victim, settings.mode, true, now),
        requested_at,
        step_since,
        is_last_pod: is_last_pod(workload, victim, leaves_first, now),
    };

    let hopeful_outlook = Outlook {
        is_node_being_added: true,
        is_pulling_image: true,
        ..Outlook::default()
    };
    let progress_ends = handover.progresses_until(hopeful_outlook, now);
    let evidence = Evidence {
        makes_progress: now < later(progress_ends, CONTROLLER_GRACE),
        ..handover.evidence(hopeful_outlook, now)
    };
    reason(&evidence).is_none()
}

/// Records in the plan why each hold that delays an eviction continues, or replaces its update with its release.
pub(super) fn reconcile(
    input: &Input<'_>,
    workload: &Workload<'_>,
    settings: &Settings,
    plan: &mut Plan,
) {
    let now = input.now;
    let mut outlook = input.outlook;

    for (hold, victim) in input.holds.iter().copied() {
        let Some(victim) = victim.filter(|victim| victim.is_active()) else {
            continue;
        };
        let status = plan.status_of(hold);
        // A hold without an eviction request delays no drain.
        if status.phase.is_released() || is_unrequested(hold) || now >= hold.spec.deadline {
            continue;
        }

        let since = match hold.status.wait {
            Some(wait) if status.reason == hold.status.reason => wait.since,
            _ => now,
        };
        let turn_started_at = deadlines::turn_started_at(input, hold);
        let handover = Handover {
            workload,
            settings,
            victim,
            awaited: step::awaited(workload, victim, settings.mode, true, now),
            requested_at: hold.spec.requested_at,
            step_since: turn_started_at.map_or(since, |at| since.max(at)),
            is_last_pod: is_last_pod(workload, victim, |pod| is_released(input, plan, pod), now),
        };
        let waiting = WaitingHold {
            input,
            hold,
            status: status.clone(),
            handover,
        };

        match waiting.decide(outlook, plan) {
            WaitDecision::Continue(reason) => {
                waiting.wake_when_evidence_changes(outlook, plan);
                plan.set_wait(hold, HoldWait { reason, since });
                last_pod::report_stall(&waiting.handover, hold, reason, plan, now);
            }
            WaitDecision::Release(message) => {
                waiting.release(message, plan);
                // The budgets were read for one eviction, so a hold that depends on them needs another reconcile.
                outlook = None;
            }
        }
    }
}

/// An open hold that delays an eviction.
struct WaitingHold<'a> {
    input: &'a Input<'a>,
    hold: &'a HoldView,
    /// The status that the hold has after the plan so far.
    status: HoldStatus,
    handover: Handover<'a>,
}

enum WaitDecision {
    Continue(WaitReason),
    /// The hold fails with this message.
    Release(String),
}

/// Returns the outlook that gives a hold the fewest reasons to continue.
fn worst_outlook() -> Outlook {
    Outlook {
        stranded_since: Some(Timestamp::MIN),
        ..Outlook::default()
    }
}

impl WaitingHold<'_> {
    /// Decides whether the hold continues. If that depends on an unknown outlook, requests it, and keeps the stored
    /// reason.
    fn decide(&self, outlook: Option<Outlook>, plan: &mut Plan) -> WaitDecision {
        let Handover {
            workload, victim, ..
        } = self.handover;
        let rejection = self.rejection(plan);
        let evidence_with = |outlook: Outlook| Evidence {
            is_rejected: rejection.is_some(),
            ..self.handover.evidence(outlook, self.input.now)
        };

        // An outlook is expensive, so it is read only if the worst one would end the hold.
        let needs_outlook =
            rejection.is_none() && reason(&evidence_with(worst_outlook())).is_none();
        if needs_outlook {
            outlook::request(self.input, workload, self.hold, victim, plan);
            if outlook.is_none() {
                let stored = self.hold.status.wait.map(|wait| wait.reason);
                return WaitDecision::Continue(stored.unwrap_or(WaitReason::Progress));
            }
        }

        let evidence = evidence_with(outlook.unwrap_or_else(worst_outlook));
        if let Some(reason) = reason(&evidence) {
            return WaitDecision::Continue(reason);
        }
        let message =
            rejection.unwrap_or_else(|| self.status.ending_message(describe_stall(evidence)));
        WaitDecision::Release(message)
    }

    /// Returns why no replacement can be created, if that has lasted long enough.
    fn rejection(&self, plan: &mut Plan) -> Option<String> {
        let Handover {
            workload, settings, ..
        } = self.handover;
        // Belay's own restart may only be slower than a short `progressDeadlineSeconds`.
        if workload.supported(settings) == Err(Unsupported::RolloutFailed)
            && workload.deployment.record_for(self.hold).is_none()
        {
            return Some(Unsupported::RolloutFailed.advice());
        }

        let rejected_at = self.status.write_rejected_at?;
        let until = later(rejected_at, REJECTED_WAIT);
        if self.input.now < until {
            plan.wake(until);
            return None;
        }
        Some(
            self.status
                .ending_message("no replacement pod can be created"),
        )
    }

    /// Schedules a reconcile for when the evidence of progress ends, or an unschedulable neighbor counts as stranded.
    fn wake_when_evidence_changes(&self, outlook: Option<Outlook>, plan: &mut Plan) {
        let now = self.input.now;
        let mut wake = |at: Timestamp| {
            if at > now {
                plan.wake(at.min(self.hold.spec.deadline));
            }
        };

        wake(self.handover.progresses_until(worst_outlook(), now));
        if let Some(outlook) = outlook {
            wake(self.handover.progresses_until(outlook, now));
            if let Some(since) = outlook.stranded_since {
                wake(later(since, STALL_WAIT));
            }
        }
    }

    /// Replaces the plan's update of the hold with its release.
    fn release(self, message: String, plan: &mut Plan) {
        let updated = HoldView {
            status: self.status,
            ..self.hold.clone()
        };
        let release = hold_status::release(&updated, Outcome::Failed, message, self.input.now);
        plan.replace(&updated, release);
    }
}

/// Returns whether the pod has a hold that is released after `plan`, and is not completed.
fn is_released(input: &Input<'_>, plan: &Plan, pod: &PodView) -> bool {
    input.holds.iter().any(|(hold, _)| {
        hold.spec.victim_uid == *pod.uid
            && hold.status.completed_at.is_none()
            && plan.status_of(hold).phase.is_released()
    })
}

/// Explains why a hold has no reason. What the hold was waiting for follows this text.
fn describe_stall(evidence: Evidence) -> &'static str {
    if evidence.blocks_itself() {
        "the handover made no progress, because the workload's own pod anti-affinity excludes every node; to wait anyway, set onBlocked: Wait"
    } else if !evidence.is_last_pod {
        "the handover made no progress, and other pods are available"
    } else if evidence.must_progress {
        "the handover made no progress, and the default policy does not wait for that; to wait anyway, annotate the Deployment with belay.dev/handover: Auto"
    } else if !evidence.harms_neighbor() {
        "the handover made no progress, and the replacement pod is not expected to be scheduled; to wait anyway, set onBlocked: Wait"
    } else {
        "the handover made no progress, and a pod that was evicted in a current drain is unschedulable"
    }
}
