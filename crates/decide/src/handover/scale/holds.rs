//! Classifies the holds of a Scale handover, and releases or completes those that no longer need a surge.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

use super::capacity::{Capacity, awaited};
use super::scale_target::ScaleTarget;
use crate::action::Action;
use crate::answer::Held;
use crate::drain;
use crate::handover::hold_status::{
    POD_GONE, abandon, complete, complete_if_not_evicted, delete_after_ttl, is_abandoned, release,
    update_waiting_status,
};
use crate::handover::plan::{Input, Plan};
use crate::handover::{LivePod, Workload, deadlines, min_ready};
use crate::policy::{Trigger, Unsupported};
use crate::view::PodView;
use crate::view::hold::{HoldStatus, HoldTrigger, HoldView, Outcome, Phase};
use crate::view::surge::SurgeRecord;

/// An open hold whose pod is not terminating.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenHold<'a> {
    pub(super) hold: &'a HoldView,
    pub(super) victim: &'a PodView,
}

/// The held pods of a workload.
#[derive(Debug, Default)]
pub(super) struct HeldPods<'a> {
    /// The holds that need a surge pod, oldest first.
    pub(super) open: Vec<OpenHold<'a>>,
    /// UIDs of running pods that were released during this surge, according to their hold or the surge record. A pod
    /// that was released earlier and never evicted is treated like any other pod.
    pub(super) released_uids: BTreeSet<&'a str>,
    /// Open holds whose pods are released in the surge record and are waiting to be removed by a scale-down.
    pub(super) awaiting_scale_down: Vec<OpenHold<'a>>,
    /// UIDs of pods in the surge record whose holds were deleted or are not in the cache yet.
    pub(super) missing_holds: BTreeSet<&'a str>,
    /// Whether a live read is needed to tell if a pod without a hold still exists.
    pub(super) needs_live_pods: bool,
    /// The time of the latest eviction request for any of these pods, if there is one.
    last_requested: Option<Timestamp>,
    /// The longest time without a request that any of their eviction clients needs.
    abandon_after: SignedDuration,
    /// Whether one of the pods is on a node that is being removed, and so needs a handover even without requests.
    has_node_removal: bool,
}

impl HeldPods<'_> {
    /// Returns when all holds are treated as abandoned, or `None` if there are no holds or they cannot be abandoned.
    pub(super) fn abandoned_at(&self, input: &Input<'_>) -> Option<Timestamp> {
        let last = self.last_requested.filter(|_| !self.has_node_removal)?;
        Some(
            last.saturating_add(input.rules.abandon_after.max(self.abandon_after))
                .unwrap_or(Timestamp::MAX),
        )
    }
}

/// Returns the time of the last eviction request. A release counts as a request, to give the client time to retry.
fn last_requested_at(hold: &HoldView) -> Timestamp {
    hold.status
        .released_at
        .into_iter()
        .fold(drain::last_request(hold), Timestamp::max)
}

/// Ends the holds that do not depend on the surge, and returns the remaining held pods.
pub(super) fn classify<'a>(
    input: &Input<'a>,
    workload: &'a Workload<'a>,
    unsupported: Option<Unsupported>,
    holds: &[(&'a HoldView, Option<&'a PodView>)],
    plan: &mut Plan,
) -> HeldPods<'a> {
    let now = input.now;
    let deployment = workload.deployment;
    let scale_target = ScaleTarget::for_workload(workload);
    let record = scale_target.record;
    let mut victims = HeldPods::default();
    let recorded = record.iter().flat_map(|record| &record.released);
    victims.released_uids.extend(
        recorded
            .map(String::as_str)
            .filter(|uid| is_running(workload, uid)),
    );
    let has_hold = |uid: &&str| holds.iter().any(|(hold, _)| hold.spec.victim_uid == **uid);
    let awaited = record.iter().flat_map(|record| &record.awaited);
    let uids_without_hold: Vec<&str> = awaited
        .map(String::as_str)
        .filter(|uid| !has_hold(uid))
        .collect();
    // A pod that is missing from the cache may not have been cached yet.
    victims.needs_live_pods = input.live.is_none()
        && uids_without_hold
            .iter()
            .any(|uid| !is_running(workload, uid));
    let is_gone = |uid: &&str| {
        let is_same_active_pod = |live: &LivePod| live.pod.is_active() && &*live.pod.uid == *uid;
        !is_running(workload, uid)
            && input
                .live
                .is_some_and(|live| !live.iter().any(is_same_active_pod))
    };
    victims
        .missing_holds
        .extend(uids_without_hold.into_iter().filter(|uid| !is_gone(uid)));
    victims.has_node_removal = victims
        .missing_holds
        .iter()
        .any(|uid| will_be_recreated(input, workload, uid));
    // For a pod whose hold was deleted, the start of the surge is the only known request time.
    let has_recorded_pods = !victims.released_uids.is_empty() || !victims.missing_holds.is_empty();
    victims.last_requested = record
        .filter(|_| has_recorded_pods)
        .map(|record| record.since);
    let mut spare_pods_used = 0;
    for (hold, victim) in holds.iter().copied() {
        let running_victim = victim.filter(|victim| !victim.terminating);
        let is_same_workload = deployment.uid == hold.spec.workload.uid;
        let is_pod_released = victims
            .released_uids
            .contains(hold.spec.victim_uid.as_str());
        let sequence = match (hold.status.phase, running_victim) {
            (Phase::Completed, _) => delete_after_ttl(input, hold, victim, plan),
            (Phase::Released, _) => reconcile_released(input, workload, hold, victim, plan),
            _ if !is_same_workload => release(
                hold,
                Outcome::VictimGone,
                "the pod's Deployment was deleted".to_owned(),
                now,
            ),
            (_, None) => victim_gone(workload, hold, record, now),
            (_, Some(victim))
                if is_pod_released
                    && scale_target.lag(deployment) > 0
                    && now < hold.spec.deadline =>
            {
                victims.awaiting_scale_down.push(OpenHold { hold, victim });
                plan.wake(hold.spec.deadline);
                Vec::new()
            }
            (_, Some(_)) if is_pod_released => handed_over(hold, now),
            (_, Some(_)) if unsupported.is_some_and(Unsupported::ends_holds) => {
                let why = unsupported.map(Unsupported::advice).unwrap_or_default();
                release(hold, Outcome::NotNeeded, why, now)
            }
            (_, Some(_)) if now >= hold.spec.deadline => {
                let why = deadlines::describe_timeout(workload, hold, "a surge pod");
                release(
                    hold,
                    Outcome::Expired,
                    hold.status.ending_message(&why),
                    now,
                )
            }
            (_, Some(_))
                if record.is_none()
                    && unsupported.is_some()
                    && spare_pods(input, workload, hold) > spare_pods_used =>
            {
                spare_pods_used += 1;
                handed_over(hold, now)
            }
            (_, Some(_)) if record.is_none() && is_abandoned(input, hold, plan) => {
                abandon(hold, now)
            }
            (_, Some(victim)) => {
                victims.open.push(OpenHold { hold, victim });
                Vec::new()
            }
        };
        let is_open = sequence.is_empty() && !hold.status.phase.is_released();
        if let Some(victim) = running_victim.filter(|_| is_same_workload) {
            let ended_at = hold.status.released_at.unwrap_or(now);
            if !is_open && record.is_some_and(|record| ended_at > record.since) {
                victims.released_uids.insert(&victim.uid);
            }
            if is_open || victims.released_uids.contains(&*victim.uid) {
                // A hold that is released in this reconcile is treated as requested now.
                let requested_at = if is_open || hold.status.phase.is_released() {
                    last_requested_at(hold)
                } else {
                    now
                };
                // Progress also counts as a request, so that all pods move even if the client asks only once.
                let progressed_at = deadlines::turn_started_at(input, hold).filter(|_| is_open);
                victims.last_requested = victims
                    .last_requested
                    .max(Some(requested_at))
                    .max(progressed_at);
                victims.abandon_after = hold.abandon_after(victims.abandon_after);
                victims.has_node_removal |= is_open && is_for_ongoing_node_removal(workload, hold);
            }
        }
        plan.add(sequence);
    }
    victims
}

/// Counts spare pods that another client added when no surge was possible.
///
/// A pod is spare if it became ready during this hold, its node is not being removed, and no other hold was released
/// for it. Returns 0 until all replicas are available.
fn spare_pods(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView) -> usize {
    if workload.deployment.replicas == 1 || !is_fully_available(workload, input.now) {
        return 0;
    }
    let since = Some(hold.spec.requested_at);
    let new_pods = workload
        .active_pods()
        .filter(|pod| pod.ready_since >= since && workload.is_stable_node(pod.node.as_deref()));
    new_pods.count().saturating_sub(
        input
            .holds
            .iter()
            .filter(|(other, _)| other.status.released_at >= since)
            .count(),
    )
}

/// Returns whether the pod exists and is neither terminating nor finished.
fn is_running(workload: &Workload<'_>, uid: &str) -> bool {
    workload
        .pods
        .iter()
        .any(|pod| &*pod.uid == uid && !pod.terminating && !pod.is_finished())
}

/// Returns whether the hold continues without eviction requests because its node is being removed. This is not needed
/// for an EvictionRequest, whose responder keeps renewing the request.
fn is_for_ongoing_node_removal(workload: &Workload<'_>, hold: &HoldView) -> bool {
    let is_proactive = hold.spec.trigger == HoldTrigger::NodeRemoval
        && has_proactive_signal(workload, &hold.spec.victim_node);
    is_proactive || drain::is_requested_by_karpenter(hold)
}

/// Returns whether the node has a removal signal other than Belay's own taint, which starts no proactive handover.
fn has_proactive_signal(workload: &Workload<'_>, node: &str) -> bool {
    workload
        .node_removals
        .get(node)
        .is_some_and(|removal| !removal.is_own_command())
}

/// Returns whether the pod's hold will be recreated because its node is being removed. The surge continues meanwhile.
fn will_be_recreated(input: &Input<'_>, workload: &Workload<'_>, uid: &str) -> bool {
    let is_proactive = input
        .protection
        .is_some_and(|protection| protection.settings.trigger == Trigger::OnNodeRemoval);
    let node = workload
        .pods
        .iter()
        .find(|pod| &*pod.uid == uid)
        .and_then(|pod| pod.node.as_deref());
    is_proactive && node.is_some_and(|node| has_proactive_signal(workload, node))
}

/// Releases the hold because enough other pods are available.
pub(super) fn handed_over(hold: &HoldView, now: Timestamp) -> Vec<Action> {
    release(
        hold,
        Outcome::HandedOver,
        "enough other pods are available".to_owned(),
        now,
    )
}

/// Releases an open hold whose pod is terminating or gone.
fn victim_gone(
    workload: &Workload<'_>,
    hold: &HoldView,
    record: Option<&SurgeRecord>,
    now: Timestamp,
) -> Vec<Action> {
    let uid = hold.spec.victim_uid.as_str();
    let newest = workload
        .newest()
        .and_then(|newest| newest.template_hash.as_deref());
    let has_newer_revision = !hold.spec.victim_hash.is_empty()
        && newest.is_some_and(|newest| newest != hold.spec.victim_hash);
    let has_enough_pods = match record {
        Some(record) => {
            let released_uids = record.released.iter().map(String::as_str).collect();
            record.released.iter().any(|released| released == uid)
                || Capacity::from_cache(workload, released_uids, now).suffices_without(uid, record)
        }
        None => hold.status.restarted_at.is_some() && is_fully_available(workload, now),
    };
    let (outcome, message) = if has_enough_pods {
        (Outcome::HandedOver, "enough other pods are available")
    } else if now >= hold.spec.deadline {
        (
            Outcome::Expired,
            "the hold timed out and the pod was removed before a surge pod was available",
        )
    } else if has_newer_revision && workload.newest_pods().any(|pod| pod.ready_since.is_some()) {
        (
            Outcome::HandedOver,
            "a rollout of the Deployment is replacing the pod",
        )
    } else {
        (Outcome::VictimGone, POD_GONE)
    };
    release(hold, outcome, message.to_owned(), now)
}

/// Returns whether all desired replicas are available.
fn is_fully_available(workload: &Workload<'_>, now: Timestamp) -> bool {
    let available = Capacity::from_cache(workload, BTreeSet::new(), now).available();
    i32::try_from(available).unwrap_or(i32::MAX) >= workload.deployment.replicas
}

/// Completes a released hold when its pod is gone and the workload is fully available.
fn reconcile_released(
    input: &Input<'_>,
    workload: &Workload<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Vec<Action> {
    if let Some(victim) = victim {
        return complete_if_not_evicted(input, hold, victim, plan);
    }
    let now = input.now;
    let steps = complete(hold, is_fully_available(workload, now), plan, now);
    if steps.is_empty() {
        min_ready::wake_when_available(workload, plan, now);
    }
    steps
}

/// Returns the status of an open hold that is waiting.
pub(super) fn waiting_status(
    input: &Input<'_>,
    workload: &Workload<'_>,
    open: &OpenHold<'_>,
    unsupported: Option<Unsupported>,
) -> HoldStatus {
    let OpenHold { hold, victim } = open;
    let awaited = awaited(workload, victim, input.now);
    let denial = Held::awaiting(workload, victim, &awaited, hold.spec.deadline, input.now);
    let refusal = input
        .refused
        .map(|why| format!("cannot add a surge replica (retrying): {why}"));
    let denial = denial.with_blocker(victim, unsupported, refusal.as_deref(), input.now);
    hold.status.waiting(
        denial.reason,
        denial.awaited,
        denial.is_write_rejected,
        input.now,
    )
}

/// Updates the status of a waiting hold if it changed, and schedules a reconcile for its deadline.
pub(super) fn wait(
    input: &Input<'_>,
    workload: &Workload<'_>,
    open: &OpenHold<'_>,
    unsupported: Option<Unsupported>,
    plan: &mut Plan,
) {
    plan.wake(open.hold.spec.deadline);
    let OpenHold { hold, .. } = open;
    // A hold that records a surge is treated as interrupted if that surge disappears. So record the surge in the hold
    // only if the surge record lists the pod: Belay never ends such a surge while the hold is open.
    let surge = ScaleTarget::for_workload(workload)
        .record
        .filter(|record| record.awaited.contains(&hold.spec.victim_uid));
    let restarted_at = hold
        .status
        .restarted_at
        .or(surge.map(|record| record.since));
    let status = HoldStatus {
        restarted_at,
        ..waiting_status(input, workload, open, unsupported)
    };
    plan.add(update_waiting_status(workload.deployment, hold, status));
}
