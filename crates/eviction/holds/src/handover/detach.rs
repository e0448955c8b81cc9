//! Detach handovers: making the Deployment the held pod's controller, so that its ReplicaSet creates a replacement.
//!
//! Nothing is written to the workload. The detached pod keeps its labels, so it still serves, and its
//! PodDisruptionBudget still counts it. It [leaves its Services](endpoint_removal) before its release. [`super::marks`] then
//! evicts it, or returns it to its ReplicaSet.
//!
//! An autoscaler counts both pods, so a memory target can briefly add a replica. A Secret that the Secrets Store CSI Driver
//! syncs gets the Deployment as an owner, so it outlives the ReplicaSets.
//!
//! Replacement pods are not matched to held pods. A detached pod is released for each new pod that is available, so a pod
//! that was already broken does not block the others. It is also released if its ReplicaSet has enough available pods
//! without it, as after a scale-down or a rollout.
//!
//! A replacement on a node that is being removed counts, because its own eviction is held in turn. Two drains would
//! otherwise wait for each other. The exception is a hold without an eviction request: it delays no drain, and its
//! release would start the next proactive handover, without end.
//!
//! # Events
//!
//! - `HandoverStarted` (Normal, Detach, Deployment): Belay detached a held pod from its ReplicaSet, which creates the
//!   replacement pod. No action is needed.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use super::awaited::{Awaited, check_rolled_out};
use super::endpoint_removal::{self, Step};
use super::hold_status::{
    POD_GONE, abandon, event, held_event, is_abandoned, release, update_waiting_status,
};
use super::last_pod;
use super::plan::{Input, Plan};
use super::situation::{self, Workload};
use super::{deadlines, default_policy, min_ready};
use crate::action::{Action, Detachment};
use crate::answer::Held;
use crate::drain::is_unrequested;
use crate::policy::{Mode, Settings, Unsupported};
use crate::view::hold::{HoldStatus, HoldView, Outcome};
use crate::view::{DeploymentView, HoldMark, PodView, Spread};

/// The active pods that the ReplicaSet of a detached pod controls.
struct Siblings<'a> {
    /// The pods that are available and not about to be deleted, and on a node that stays if [`Self::of`] requires that.
    serving: Vec<&'a PodView>,
    others: Vec<&'a PodView>,
    /// How many more serving pods the ReplicaSet needs to reach its replica count.
    vacancies: usize,
}

impl<'a> Siblings<'a> {
    /// A pod that was created at or after `stable_from`, in Unix seconds, serves only on a node that stays.
    fn of(
        workload: &Workload<'a>,
        victim: &PodView,
        stable_from: Option<i64>,
        ready_seconds: i32,
        now: Timestamp,
    ) -> Self {
        let is_serving = |pod: &&PodView| {
            let needs_stable_node = stable_from.is_some_and(|since| is_new(pod, since));
            pod.is_available(ready_seconds, now)
                && !workload.may_be_scaled_down(pod)
                && (!needs_stable_node || workload.is_stable_node(pod.node.as_deref()))
        };
        let (serving, others): (Vec<_>, _) = attached_pods(workload, victim).partition(is_serving);

        Self {
            vacancies: desired_pods(workload, victim).saturating_sub(serving.len()),
            serving,
            others,
        }
    }
}

fn is_new(pod: &PodView, since: i64) -> bool {
    pod.created_at.as_second() >= since
}

/// Returns the active pods that the ReplicaSet of `victim` controls.
fn attached_pods<'a>(
    workload: &Workload<'a>,
    victim: &PodView,
) -> impl Iterator<Item = &'a PodView> {
    workload
        .active_pods()
        .filter(|pod| pod.replica_set == victim.replica_set && !pod.is_detached())
}

/// Returns the replica count of the pod's ReplicaSet, or 0 if the ReplicaSet was deleted.
pub(super) fn desired_pods(workload: &Workload<'_>, pod: &PodView) -> usize {
    workload
        .replica_set_of(pod)
        .and_then(|set| set.replicas.try_into().ok())
        .unwrap_or(0)
}

/// Returns whether the API server rejects the pods that the ReplicaSet of `victim` lacks.
pub(super) fn lacks_pods(workload: &Workload<'_>, victim: &PodView) -> bool {
    let has_failure = workload
        .replica_set_of(victim)
        .is_some_and(|set| set.failure.is_some());
    has_failure && attached_pods(workload, victim).count() < desired_pods(workload, victim)
}

/// Returns since when the pod is detached, in Unix seconds.
fn detached_since(pod: &PodView) -> Option<i64> {
    match pod.hold_mark? {
        HoldMark::Detached { since } | HoldMark::Drained { since } => Some(since),
        HoldMark::Labeled => None,
    }
}

/// Returns whether a released pod is still replaced. Its replacement can fail while a budget denies its eviction.
pub(super) fn is_still_replaced(workload: &Workload<'_>, victim: &PodView, now: Timestamp) -> bool {
    let ready_seconds = workload.deployment.min_ready_seconds;
    let siblings = Siblings::of(workload, victim, None, ready_seconds, now);
    if siblings.vacancies == 0 {
        return true;
    }

    let since = detached_since(victim).unwrap_or_default();
    siblings
        .serving
        .iter()
        .any(|pod| pod.ready_since.is_some_and(|at| at.as_second() >= since))
}

/// Returns the newest pod of a detached pod's ReplicaSet, if all of that set's replicas are available without it.
pub(crate) fn superseded_by<'a>(
    workload: &Workload<'a>,
    victim: &PodView,
    now: Timestamp,
) -> Option<&'a PodView> {
    if !victim.is_detached() {
        return None;
    }

    let ready_seconds = workload.deployment.min_ready_seconds;
    let siblings = Siblings::of(workload, victim, None, ready_seconds, now);
    if siblings.vacancies > 0 {
        return None;
    }
    siblings
        .serving
        .into_iter()
        .max_by_key(|pod| (pod.created_at, &pod.name))
}

/// Returns what the pod's hold is waiting for.
pub(super) fn awaited<'a>(
    workload: &Workload<'a>,
    victim: &PodView,
    is_requested: bool,
    now: Timestamp,
) -> Awaited<'a> {
    if !victim.is_detached() {
        return match check_detachable(workload, victim, now) {
            Ok(()) => Awaited::Detach,
            Err(awaited) => awaited,
        };
    }

    if victim.shutdown.made_unready_at().is_some() {
        return Awaited::EndpointRemoval;
    }

    let since = workload
        .active_pods()
        .filter_map(detached_since)
        .min()
        .unwrap_or_default();
    let ready_seconds = min_ready::required_seconds(workload.deployment);
    let stable_from = (!is_requested).then_some(since);
    let Siblings {
        mut others,
        vacancies,
        ..
    } = Siblings::of(workload, victim, stable_from, ready_seconds, now);
    if vacancies == 0 {
        return Awaited::Turn;
    }

    // A pod that was already broken must not hide why the replacement is missing or does not start.
    if others.len() < vacancies || others.iter().any(|pod| is_new(pod, since)) {
        others.retain(|pod| is_new(pod, since));
    }

    let states = others.into_iter().map(|pod| {
        let is_on_usable_node = is_requested || workload.is_stable_node(pod.node.as_deref());
        situation::replacement_state(pod, is_on_usable_node, ready_seconds)
    });
    let nearest = situation::most_advanced_of(workload, workload.replica_set_of(victim), states);
    Awaited::Rolling(nearest.unless_quota_is_freed(workload))
}

/// Checks that no scale-down or rollout is in progress. A paused or stalled rollout does not count.
fn check_detachable<'a>(
    workload: &Workload<'a>,
    victim: &PodView,
    now: Timestamp,
) -> Result<(), Awaited<'a>> {
    // A ReplicaSet that is scaling down would not observe the deletion of a detached pod (see `frozen`).
    if !workload.deployment.is_observed()
        || workload.may_be_scaled_down(victim)
        || attached_pods(workload, victim).count() > desired_pods(workload, victim)
    {
        return Err(Awaited::Unobserved);
    }

    // A rollout ignores a detached pod, and could complete while that pod still serves. Belay therefore waits for a
    // rollout, unless it is paused or stalled.
    if workload.deployment.paused || workload.has_stalled_rollout(victim, now) {
        return Ok(());
    }

    check_rolled_out(workload, victim, now)
}

/// Returns how many pods of the workload can be detached concurrently.
pub fn concurrency(deployment: &DeploymentView, settings: &Settings) -> usize {
    // With one detached pod at a time, the scheduler places each replacement in a valid spread.
    if deployment.template.spread == Some(Spread::Required) {
        return 1;
    }
    usize::try_from(settings.max_detached_pods)
        .unwrap_or(1)
        .max(1)
}

/// The state used by one reconcile.
struct DetachReconciler<'a> {
    input: &'a Input<'a>,
    workload: &'a Workload<'a>,
    settings: &'a Settings,
    unsupported: Option<Unsupported>,
}

/// Reconciles the open holds of a workload that uses Detach handovers, oldest first.
pub(super) fn reconcile<'a>(
    input: &'a Input<'a>,
    workload: &'a Workload<'a>,
    settings: &'a Settings,
    may_detach: bool,
    holds: &[(&'a HoldView, Option<&'a PodView>)],
    plan: &mut Plan,
) {
    let reconciler = DetachReconciler {
        input,
        workload,
        settings,
        unsupported: workload.supported(settings).err(),
    };

    let can_detach = may_detach
        && reconciler.unsupported.is_none()
        && !default_policy::lacks_surge_capacity(workload, settings);
    let limit = if can_detach {
        concurrency(workload.deployment, settings)
    } else {
        0
    };
    let detached_count = holds
        .iter()
        .filter_map(|(_, victim)| *victim)
        .filter(|pod| pod.is_active() && pod.is_detached())
        .count();
    let mut free_slots = limit.saturating_sub(detached_count);

    let mut replaced: Vec<&PodView> = Vec::new();
    for (hold, victim) in holds.iter().copied() {
        let Some(victim) = victim.filter(|victim| victim.is_active()) else {
            plan.add(reconciler.victim_gone(hold));
            continue;
        };

        let is_replaced = victim.is_detached()
            && reconciler.releasable(hold, victim, plan) > count_siblings(&replaced, victim);
        if is_replaced {
            replaced.push(victim);
        }
        if let Some(ending) = reconciler.end(hold, victim, is_replaced, plan) {
            plan.add(ending);
            continue;
        }

        plan.add(Vec::from_iter(endpoint_removal::undo(victim)));
        plan.wake(hold.spec.deadline);
        let is_due = reconciler.awaited(hold, victim) == Awaited::Detach
            && !default_policy::follows_failure(workload, settings, hold.spec.requested_at);
        if free_slots > 0 && is_due {
            free_slots -= 1;
            plan.add(reconciler.detach(hold, victim));
        } else {
            plan.add(reconciler.wait(hold, victim));
        }
    }

    if !holds.is_empty() {
        min_ready::wake_when_available(workload, plan, input.now);
    }
}

/// Counts the pods that have the same ReplicaSet as `victim`.
fn count_siblings(pods: &[&PodView], victim: &PodView) -> usize {
    pods.iter()
        .filter(|pod| pod.replica_set == victim.replica_set)
        .count()
}

impl<'a> DetachReconciler<'a> {
    fn awaited(&self, hold: &HoldView, victim: &PodView) -> Awaited<'a> {
        awaited(self.workload, victim, !is_unrequested(hold), self.input.now)
    }

    /// Returns how many detached pods of the victim's ReplicaSet can be released.
    fn releasable(&self, hold: &HoldView, victim: &PodView, plan: &mut Plan) -> usize {
        let now = self.input.now;
        let deployment = self.workload.deployment;

        let (mut ended, open): (Vec<_>, Vec<_>) = self
            .input
            .holds
            .iter()
            .filter(|(other, _)| other.spec.victim_hash == hold.spec.victim_hash)
            .partition(|(other, _)| other.status.phase.is_released());
        let detach_times: Vec<i64> = open
            .iter()
            .filter_map(|(_, pod)| *pod)
            .filter(|pod| pod.is_active())
            .filter_map(detached_since)
            .collect();
        let mut since = detach_times.iter().copied().min().unwrap_or_default();

        // Each pod that was released at or after `since`, and was not returned, uses up one of the new pods. That pod's
        // replacement can be older than `since`, so move `since` back to the creation of its hold.
        let mut removed = 0;
        ended.sort_by_key(|(other, _)| std::cmp::Reverse(other.status.released_at));
        for (other, pod) in ended {
            let is_returned = pod.is_some_and(|pod| pod.is_active() && !pod.is_detached());
            let released_at = other.status.released_at;
            if !is_returned && released_at.is_some_and(|at| at.as_second() >= since) {
                since = since.min(other.created_at.as_second());
                removed += 1;
            }
        }

        let ready_seconds = if min_ready::has_time_to_wait(hold, now, plan) {
            min_ready::required_seconds(deployment)
        } else {
            deployment.min_ready_seconds
        };
        let stable_from = is_unrequested(hold).then_some(since);
        let siblings = Siblings::of(self.workload, victim, stable_from, ready_seconds, now);

        let new_pods = siblings.serving.iter().filter(|pod| is_new(pod, since));
        let replaced = new_pods.count().saturating_sub(removed);

        // The cache of pods can lag behind a scale-down that the ReplicaSet's status already shows.
        let replica_set = self.workload.replica_set_of(victim);
        let unavailable = replica_set.map_or(0, |set| set.unavailable_replicas as usize);
        let unneeded = detach_times
            .len()
            .saturating_sub(siblings.vacancies.max(unavailable));
        replaced.max(unneeded)
    }

    fn has_available_pod(&self) -> bool {
        let min_ready = self.workload.deployment.min_ready_seconds;
        self.workload
            .active_pods()
            .any(|pod| !pod.is_detached() && pod.is_available(min_ready, self.input.now))
    }

    /// Returns the actions that end a hold that has an outcome, or that is abandoned while no replacement makes progress.
    fn end(
        &self,
        hold: &HoldView,
        victim: &PodView,
        is_replaced: bool,
        plan: &mut Plan,
    ) -> Option<Vec<Action>> {
        let now = self.input.now;
        if let Some((outcome, message)) = self.outcome(hold, victim, is_replaced) {
            if outcome == Outcome::HandedOver
                && let Some(removal) = self.remove_endpoint(hold, victim, plan)
            {
                return Some(removal);
            }
            return Some(release(hold, outcome, message, now));
        }

        let is_progressing = !last_pod::is_stalled(hold)
            && matches!(self.awaited(hold, victim), Awaited::Rolling(pod) if pod.obstacle().is_none());
        if !is_progressing && is_abandoned(self.input, hold, plan) {
            return Some(abandon(hold, now));
        }
        None
    }

    /// Returns the actions that remove a replaced pod from its Services, or `None` if the pod can be released now.
    fn remove_endpoint(
        &self,
        hold: &HoldView,
        victim: &PodView,
        plan: &mut Plan,
    ) -> Option<Vec<Action>> {
        let step = endpoint_removal::next_step(self.input, self.workload, hold, victim, plan);
        if step == Step::Release {
            return None;
        }

        let now = self.input.now;
        let awaited = Awaited::EndpointRemoval;
        let message = awaited.describe(self.workload);
        let mut status = hold.status.waiting(awaited.reason(), message, false, now);
        status.endpoint_removal_started_at.get_or_insert(now);

        // The hold records the start first, so that the removal ends whatever happens to the pod's condition.
        let mut steps = update_waiting_status(self.workload.deployment, hold, status);
        if step == Step::MakeUnready {
            steps.push(Action::SetPodReady {
                pod: victim.object(),
                is_ready: false,
            });
        }
        Some(steps)
    }

    /// Returns the outcome and its message if the handover has succeeded, has failed or is no longer needed.
    fn outcome(
        &self,
        hold: &HoldView,
        victim: &PodView,
        is_replaced: bool,
    ) -> Option<(Outcome, String)> {
        if let Some(why) = self.unsupported
            && (why.ends_holds() || why == Unsupported::Recreate)
        {
            return Some((Outcome::NotNeeded, why.advice()));
        }
        if is_replaced && self.has_available_pod() {
            let why = "enough other pods are available";
            return Some((Outcome::HandedOver, why.to_owned()));
        }

        // A deleted ReplicaSet is not treated as scaled down. The release would return the pod to that ReplicaSet, and
        // the garbage collector would then delete the pod.
        let is_scaled_down = self
            .workload
            .replica_set_of(victim)
            .is_some_and(|set| set.replicas == 0);
        if is_scaled_down && victim.is_detached() {
            let why = "the pod's ReplicaSet was scaled down";
            return Some((Outcome::NotNeeded, why.to_owned()));
        }

        if self.input.now >= hold.spec.deadline {
            let why = deadlines::describe_timeout(self.workload, hold, "a replacement");
            return Some((Outcome::Expired, hold.status.ending_message(&why)));
        }
        if was_returned(hold, victim) && hold.status.reverted_at.is_some() {
            let why = "another client returned the detached pod to its ReplicaSet twice";
            return Some((Outcome::Reverted, why.to_owned()));
        }

        None
    }

    /// Releases a hold whose pod is terminating or gone.
    fn victim_gone(&self, hold: &HoldView) -> Vec<Action> {
        let is_rolled_over = hold.status.restarted_at.is_none()
            && self.workload.is_outdated(&hold.spec)
            && self.workload.has_ready_newest_pod();

        let (outcome, message) = if is_rolled_over {
            (
                Outcome::HandedOver,
                "a rollout of the Deployment is replacing the pod",
            )
        } else if self.input.now >= hold.spec.deadline {
            (
                Outcome::Expired,
                "the hold timed out and the pod was removed before a replacement was available",
            )
        } else {
            (Outcome::VictimGone, POD_GONE)
        };
        release(hold, outcome, message.to_owned(), self.input.now)
    }

    fn waiting_status(
        &self,
        hold: &HoldView,
        victim: &PodView,
        refusal: Option<&str>,
    ) -> HoldStatus {
        let now = self.input.now;
        let awaited = self.awaited(hold, victim);
        let denial = Held::awaiting(self.workload, victim, &awaited, hold.spec.deadline, now)
            .with_blocker(victim, self.unsupported, refusal, now);
        HoldStatus {
            // If the pod is replaced again, it gets another full removal.
            endpoint_removal_started_at: None,
            ..hold
                .status
                .waiting(denial.reason, denial.awaited, denial.is_write_rejected, now)
        }
    }

    /// Returns why the API server rejects the write that detaches a pod. A new leader has not seen the rejection yet, and
    /// keeps reporting the one in the hold.
    fn refusal(&self, hold: &HoldView) -> Option<String> {
        if let Some(why) = self.input.refused {
            return Some(format!("cannot detach the pod (retrying): {why}"));
        }

        let is_stored = hold.status.is_refused() && hold.status.reason == Awaited::Detach.reason();
        is_stored.then(|| hold.status.message.clone())
    }

    /// Returns the actions that detach the pod.
    fn detach(&self, hold: &HoldView, victim: &PodView) -> Vec<Action> {
        let mut status = self.waiting_status(hold, victim, self.refusal(hold).as_deref());
        status.restarted_at = None;
        if was_returned(hold, victim) {
            status.reverted_at.get_or_insert(self.input.now);
        }

        // Update the hold even if its status is unchanged. The resourceVersion precondition prevents a controller with a
        // stale hold from detaching a pod that was already returned.
        let mut steps = vec![Action::UpdateHold {
            hold: hold.object(),
            status,
        }];
        steps.extend(held_event(self.workload.deployment, hold));
        steps.push(Action::MarkPod {
            pod: victim.object(),
            labels: default_policy::labels(self.workload.deployment, self.settings),
            detach: Some(Detachment {
                owner: hold.spec.workload.clone(),
                since: hold.created_at,
            }),
        });
        steps
    }

    /// Updates the status of a waiting hold. Emits `HandoverStarted` when its pod is first observed as detached.
    fn wait(&self, hold: &HoldView, victim: &PodView) -> Vec<Action> {
        let deployment = self.workload.deployment;

        // Pods that wait for their turn share the rejection of the pod ahead of them.
        let refusal = if self.input.refused.is_some() {
            self.refusal(hold)
        } else {
            None
        };
        let mut status = self.waiting_status(hold, victim, refusal.as_deref());
        let has_started = victim.is_detached() && status.restarted_at.is_none();
        if has_started {
            status.restarted_at = Some(self.input.now);
        }

        let mut steps = update_waiting_status(deployment, hold, status);
        if has_started {
            let note = format!(
                "Detached pod {} on node {} from its ReplicaSet, so that a replacement starts before it is evicted",
                victim.name, hold.spec.victim_node
            );
            steps.push(event(
                hold,
                deployment,
                false,
                "HandoverStarted",
                "Detach",
                note,
            ));
        }
        steps
    }
}

/// Returns whether the pod was detached during this hold, and no longer is.
fn was_returned(hold: &HoldView, victim: &PodView) -> bool {
    hold.status.method == Some(Mode::Detach)
        && hold.status.restarted_at.is_some()
        && !victim.is_detached()
}
