//! Classifies the holds of a Scale handover, and releases or completes those that no longer need a surge.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};

use super::capacity::{Capacity, awaited, is_recorded_as_released};
use super::scale_target::ScaleTarget;
use crate::action::Action;
use crate::answer::Held;
use crate::drain;
use crate::handover::hold_status::{
    POD_GONE, abandon, complete, complete_if_not_evicted, delete_after_ttl, is_abandoned, release,
    update_waiting_status,
};
use crate::handover::live::LivePod;
use crate::handover::plan::{Input, Plan};
use crate::handover::progress::later;
use crate::handover::{Workload, deadlines, min_ready};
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

impl<'a> HeldPods<'a> {
    /// Returns the pods that the surge record lists as released, or as awaited although they have no hold. Omits pods
    /// that are no longer running, but only a live read can show that for an awaited pod.
    fn from_record(input: &Input<'_>, workload: &Workload<'_>, record: &'a SurgeRecord) -> Self {
        let released_uids = record
            .released
            .iter()
            .map(String::as_str)
            .filter(|uid| is_running(workload, uid))
            .collect();
        let mut pods = Self {
            released_uids,
            ..Self::default()
        };

        for uid in &record.awaited {
            let has_hold = input
                .holds
                .iter()
                .any(|(hold, _)| hold.spec.victim_uid == *uid);
            if has_hold {
                continue;
            }
            // A pod that is missing from the cache may not have been cached yet.
            if !is_running(workload, uid) {
                match input.live {
                    None => pods.needs_live_pods = true,
                    Some(live) if is_running_live(live, uid) => {}
                    Some(_) => continue,
                }
            }
            pods.missing_holds.insert(uid);
        }

        pods.has_node_removal = pods
            .missing_holds
            .iter()
            .any(|uid| will_be_recreated(input, workload, uid));
        // For a pod whose hold was deleted, the start of the surge is the only known request time.
        if pods.has_released_or_missing() {
            pods.last_requested = Some(record.since);
        }
        pods
    }

    /// Returns whether the surge also tracks pods that are released, or whose holds are missing.
    pub(super) fn has_released_or_missing(&self) -> bool {
        !self.released_uids.is_empty() || !self.missing_holds.is_empty()
    }

    /// Returns when all holds are treated as abandoned, or `None` if there are no holds or they cannot be abandoned.
    pub(super) fn abandoned_at(&self, input: &Input<'_>) -> Option<Timestamp> {
        if self.has_node_removal {
            return None;
        }
        let abandon_after = input.rules.abandon_after.max(self.abandon_after);
        self.last_requested.map(|last| later(last, abandon_after))
    }
}

/// Returns the time of the last eviction request. A release counts as a request, to give the client time to retry.
fn last_requested_at(hold: &HoldView) -> Timestamp {
    let requested_at = drain::last_request(hold);
    hold.status
        .released_at
        .map_or(requested_at, |released_at| requested_at.max(released_at))
}

/// Releases, completes or deletes holds, and returns the pods that the surge must still track. Deciding whether the
/// surge has added enough available pods for a running pod's release is left to [`super::step`].
pub(super) fn classify<'a>(
    input: &Input<'a>,
    workload: &'a Workload<'a>,
    unsupported: Option<Unsupported>,
    plan: &mut Plan,
) -> HeldPods<'a> {
    let scale_target = ScaleTarget::for_workload(workload);
    let victims = match scale_target.record {
        Some(record) => HeldPods::from_record(input, workload, record),
        None => HeldPods::default(),
    };
    let mut classifier = HoldClassifier {
        input,
        workload,
        scale_target,
        unsupported,
        spare_pods_used: 0,
        victims,
    };

    for (hold, victim) in input.holds.iter().copied() {
        let sequence = match hold.status.phase {
            Phase::Completed => delete_after_ttl(input, hold, victim, plan),
            Phase::Released => reconcile_released(input, workload, hold, victim, plan),
            Phase::Pending | Phase::Active => classifier.release_or_queue(hold, victim, plan),
        };

        if let Some(victim) = victim
            && !victim.terminating
            && hold.spec.workload.uid == workload.deployment.uid
        {
            let is_open = sequence.is_empty() && !hold.status.phase.is_released();
            classifier.track(hold, victim, is_open);
        }
        plan.add(sequence);
    }

    classifier.victims
}

/// The state of [`classify`].
struct HoldClassifier<'a, 'i> {
    input: &'i Input<'a>,
    workload: &'a Workload<'a>,
    scale_target: ScaleTarget<'a>,
    unsupported: Option<Unsupported>,
    /// How many holds this reconcile has released for [`spare_pods`].
    spare_pods_used: usize,
    victims: HeldPods<'a>,
}

impl<'a> HoldClassifier<'a, '_> {
    /// Returns the release of an open hold that ends now. Otherwise queues the hold for a surge pod or a scale-down,
    /// and returns no actions.
    fn release_or_queue(
        &mut self,
        hold: &'a HoldView,
        victim: Option<&'a PodView>,
        plan: &mut Plan,
    ) -> Vec<Action> {
        let now = self.input.now;
        let workload = self.workload;
        let record = self.scale_target.record;

        if hold.spec.workload.uid != workload.deployment.uid {
            let why = format!("the pod's {} was deleted", hold.spec.workload.kind);
            return release(hold, Outcome::VictimGone, why, now);
        }
        let Some(victim) = victim.filter(|victim| !victim.terminating) else {
            return victim_gone(workload, hold, record, now);
        };

        let uid = hold.spec.victim_uid.as_str();
        if self.victims.released_uids.contains(uid) {
            let is_autoscaler_lagging = self.scale_target.lag(workload.deployment) > 0;
            if is_autoscaler_lagging && now < hold.spec.deadline {
                self.victims
                    .awaiting_scale_down
                    .push(OpenHold { hold, victim });
                plan.wake(hold.spec.deadline);
                return Vec::new();
            }
            return handed_over(hold, now);
        }

        if let Some(why) = self.unsupported
            && why.ends_holds()
        {
            return release(hold, Outcome::NotNeeded, why.advice(), now);
        }
        if now >= hold.spec.deadline {
            let why = deadlines::describe_timeout(workload, hold, "a surge pod");
            return release(
                hold,
                Outcome::Expired,
                hold.status.ending_message(&why),
                now,
            );
        }

        if record.is_none() {
            let has_spare_pod = self.unsupported.is_some()
                && spare_pods(self.input, workload, hold) > self.spare_pods_used;
            if has_spare_pod {
                self.spare_pods_used += 1;
                return handed_over(hold, now);
            }
            if is_abandoned(self.input, hold, plan) {
                return abandon(hold, now);
            }
        }

        self.victims.open.push(OpenHold { hold, victim });
        Vec::new()
    }

    /// Records whether a running pod was released during the surge, and for how long its hold keeps the surge from
    /// being abandoned. `is_open` means that [`classify`] leaves the hold open.
    fn track(&mut self, hold: &HoldView, victim: &'a PodView, is_open: bool) {
        let now = self.input.now;
        let victims = &mut self.victims;

        if !is_open {
            let ended_at = hold.status.released_at.unwrap_or(now);
            if let Some(record) = self.scale_target.record
                && ended_at > record.since
            {
                victims.released_uids.insert(&victim.uid);
            }
            if !victims.released_uids.contains(&*victim.uid) {
                return;
            }
        }

        // A hold that `classify` has just released is treated as requested now.
        let requested_at = if is_open || hold.status.phase.is_released() {
            last_requested_at(hold)
        } else {
            now
        };
        victims.last_requested = victims.last_requested.max(Some(requested_at));
        victims.abandon_after = hold.abandon_after(victims.abandon_after);

        if is_open {
            // Progress also counts as a request, so that all pods move even if the client asks only once.
            let progressed_at = deadlines::turn_started_at(self.input, hold);
            victims.last_requested = victims.last_requested.max(progressed_at);
            if is_for_ongoing_node_removal(self.workload, hold) {
                victims.has_node_removal = true;
            }
        }
    }
}

/// Counts spare pods that another client added when no surge was possible.
///
/// A pod is spare if it became ready during this hold, its node is not being removed, and no other hold was released
/// for it. Returns 0 for a workload with one replica, and until all replicas are available.
fn spare_pods(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView) -> usize {
    if workload.deployment.replicas == 1 || !is_fully_available(workload, input.now) {
        return 0;
    }

    let since = Some(hold.spec.requested_at);
    let new_pods = workload
        .active_pods()
        .filter(|pod| pod.ready_since >= since && workload.is_stable_node(pod.node.as_deref()))
        .count();
    let released_holds = input
        .holds
        .iter()
        .filter(|(other, _)| other.status.released_at >= since)
        .count();
    new_pods.saturating_sub(released_holds)
}

/// Returns whether the pod exists and is neither terminating nor finished.
fn is_running(workload: &Workload<'_>, uid: &str) -> bool {
    workload.active_pods().any(|pod| &*pod.uid == uid)
}

/// Like [`is_running`], for the pods of a live read.
fn is_running_live(live: &[LivePod], uid: &str) -> bool {
    live.iter()
        .any(|live| live.pod.is_active() && &*live.pod.uid == uid)
}

/// Returns whether the hold continues without eviction requests because its node is being removed.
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
    let why = "enough other pods are available";
    release(hold, Outcome::HandedOver, why.to_owned(), now)
}

/// Releases an open hold whose pod is terminating or gone.
fn victim_gone(
    workload: &Workload<'_>,
    hold: &HoldView,
    record: Option<&SurgeRecord>,
    now: Timestamp,
) -> Vec<Action> {
    let uid = hold.spec.victim_uid.as_str();
    let has_newer_revision = !hold.spec.victim_hash.is_empty() && workload.is_outdated(&hold.spec);
    let has_enough_pods = match record {
        Some(record) => {
            let released_uids = record.released.iter().map(String::as_str).collect();
            is_recorded_as_released(record, uid)
                || Capacity::from_cache(workload, released_uids, now).suffices_without(uid, record)
        }
        None => hold.status.restarted_at.is_some() && is_fully_available(workload, now),
    };

    if has_enough_pods {
        handed_over(hold, now)
    } else if now >= hold.spec.deadline {
        let why = "the hold timed out and the pod was removed before a surge pod was available";
        release(hold, Outcome::Expired, why.to_owned(), now)
    } else if has_newer_revision && workload.has_ready_newest_pod() {
        let kind = &hold.spec.workload.kind;
        let why = format!("a rollout of the {kind} is replacing the pod");
        release(hold, Outcome::HandedOver, why, now)
    } else {
        release(hold, Outcome::VictimGone, POD_GONE.to_owned(), now)
    }
}

/// Returns whether all desired replicas are available.
fn is_fully_available(workload: &Workload<'_>, now: Timestamp) -> bool {
    let available = Capacity::from_cache(workload, BTreeSet::new(), now).available();
    i32::try_from(available).unwrap_or(i32::MAX) >= workload.deployment.replicas
}

/// Completes a released hold when its pod is gone and the workload has recovered, or when its pod outlives the drain.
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
    let refusal = input
        .refused
        .map(|why| format!("cannot add a surge replica (retrying): {why}"));
    let denial = Held::awaiting(workload, victim, &awaited, hold.spec.deadline, input.now)
        .with_blocker(victim, unsupported, refusal.as_deref(), input.now);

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
    let hold = open.hold;
    plan.wake(hold.spec.deadline);

    let mut status = waiting_status(input, workload, open, unsupported);
    // A hold that records a surge is treated as interrupted if that surge disappears. So record the surge in the hold
    // only if the surge record lists the pod: Belay never ends such a surge while the hold is open.
    if let Some(record) = ScaleTarget::for_workload(workload).record
        && record.awaited.contains(&hold.spec.victim_uid)
    {
        status.restarted_at.get_or_insert(record.since);
    }

    plan.add(update_waiting_status(workload.deployment, hold, status));
}
