//! Cleans up the revisions that restarts add to a Deployment's history.
//!
//! A restart creates a new revision of the same application version. Without cleanup, a failed restart remains a stuck
//! rollout, and after a successful one `kubectl rollout undo` rolls back to the same version.
//!
//! # Events
//!
//! - `HandoverRolledBack` (Warning, RollBack, Deployment): Belay restored the pod template. The replacement did not
//!   become ready, a pod of the previous template became available first, or `onFailure: RollBack` applied. Fix the
//!   cause before the next drain.

use super::Workload;
use super::hold_status::{is_drain_over, with_remark};
use super::plan::{Input, Plan};
use super::situation::{self, Replacement};
use crate::action::{Action, Event};
use crate::policy::OnFailure;
use crate::view::handover::HandoverRecord;
use crate::view::hold::{HoldView, Mode, Outcome, Phase};
use crate::view::{PodView, ReplicaSetView, Strategy, WorkloadKind};

const OVERTAKEN: &str =
    "a new pod of the previous template is available, and the replacement pod is still not ready";
const GIVEN_UP: &str = "the hold has ended, and the replacement pod is still not ready";

/// Returns the actions that roll back Belay's restart: a status update, a template patch and an Event. Returns `None`
/// if no restart is recorded, it was already rolled back, or the newest revision is not known to be that restart.
fn roll_back(workload: &Workload<'_>, hold: &HoldView, why: &str) -> Option<Vec<Action>> {
    let deployment = workload.deployment;
    let record = deployment
        .record_of(&hold.spec.victim_uid)
        .filter(|record| !record.rolled_back)?;

    // A revision newer than the restart's is a user's rollout or a later restart, which this hold must not revert.
    let restart_revision = record
        .revision
        .or(hold.status.from_revision)
        .map(|from| from.saturating_add(1));
    let is_revision_current = deployment.is_observed() || deployment.failure.is_some();
    let newest_is_ours = is_revision_current
        && deployment
            .revision
            .is_some_and(|revision| Some(revision) <= restart_revision);
    if !newest_is_ours || deployment.slot.as_deref() != Some(record.to.as_str()) {
        return None;
    }

    let records = deployment
        .records
        .iter()
        .map(|other| HandoverRecord {
            rolled_back: other.rolled_back || other.victim == record.victim,
            ..other.clone()
        })
        .collect();

    let status = with_remark(&hold.status, &format!("rolling back the restart: {why}"));
    let note = format!(
        "Restoring the pod template that Belay changed to replace pod {}: {why}",
        hold.spec.victim_name
    );
    Some(vec![
        Action::update(hold, status),
        Action::PatchTemplate {
            deployment: deployment.object(),
            slot: record.from.clone(),
            records,
            raise_min_ready_from: None,
        },
        Action::Event(Event::for_hold(hold, "HandoverRolledBack", "RollBack", note).warning()),
    ])
}

/// Rolls back the restart of a finished handover if the policy requests that, or if its replacement pod cannot start. The
/// old ReplicaSet keeps recreating the pod that uses the capacity, quota or volume, so the rollout would never complete.
pub(super) fn roll_back_if_stuck(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Option<Vec<Action>> {
    let workload = input.workload_of(hold)?;
    let was_restarted = workload
        .deployment
        .record_of(&hold.spec.victim_uid)
        .is_some();
    if !was_restarted || (hold.status.phase == Phase::Completed && victim.is_none()) {
        return None;
    }

    let rolls_back = input
        .protection
        .is_some_and(|protection| protection.settings.on_failure == OnFailure::RollBack);
    let has_expired = hold.status.outcome == Some(Outcome::Expired);
    let why = if rolls_back && has_expired && input.refused.is_none() {
        "the policy has onFailure: RollBack"
    } else {
        why_stuck(input, workload, hold, victim, plan)?
    };
    roll_back(workload, hold, why)
}

/// Returns why the rollout of a finished handover is treated as stuck. With Recreate, after the outcome `HandedOver`,
/// or if the node's termination limited the hold, only a failure to create the new ReplicaSet counts.
fn why_stuck<'a>(
    input: &Input<'_>,
    workload: &Workload<'a>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Option<&'a str> {
    let deployment = workload.deployment;

    // With Recreate, this failure appears only after the old pod has terminated. No pod runs until the rollback.
    if let Some(failure) = deployment.failure.as_deref()
        && workload.newest().is_none()
    {
        return Some(failure);
    }
    if deployment.strategy == Strategy::Recreate || hold.status.outcome == Some(Outcome::HandedOver)
    {
        return None;
    }

    // The old pod is about to terminate with its node, and a new node may be launching for the replacement.
    let node_deadline = workload.final_deadline(&hold.spec);
    if node_deadline.is_some_and(|until| until <= hold.spec.deadline)
        || workload.has_ready_newest_pod()
    {
        return None;
    }

    let states = workload
        .newest_pods()
        .map(|pod| situation::replacement_state(pod, true, 0));
    let replacement = situation::most_advanced(workload, workload.newest(), states);
    if let Some(obstacle) = replacement.obstacle() {
        // The replacement is scheduled, and gets the volume as soon as the held pod is evicted.
        let awaits_eviction = matches!(replacement, Replacement::AwaitsVolume(..))
            && victim.is_some()
            && !is_drain_over(input, hold, plan);
        return (!awaits_eviction).then_some(obstacle);
    }

    if let Some(victim) = victim.filter(|victim| !victim.terminating) {
        let is_restarted = victim.is_active()
            && deployment
                .record_for(hold)
                .is_some_and(|it| !it.rolled_back);
        let has_stalled = hold.status.outcome == Some(Outcome::Failed);
        return (is_restarted && (has_stalled || is_drain_over(input, hold, plan)))
            .then_some(GIVEN_UP);
    }

    // Once the old ReplicaSet has replaced the evicted pod, the restart's pod may never become ready, for example if only
    // the holder of a Lease is ready.
    workload.newest()?;
    let first_available_at = workload
        .active_pods()
        .filter_map(|pod| pod.available_at(deployment.min_ready_seconds))
        .min()?;
    plan.is_due(first_available_at, input.now)
        .then_some(OVERTAKEN)
}

/// Deletes empty ReplicaSets that differ from a later one only in the slot annotation (`belay.dev/restart`, which Belay
/// changes to restart a Deployment). This leaves one revision per application version, as if there were no restarts.
///
/// Does nothing while a hold is open, or if the method Restart is disabled.
pub(super) fn prune(input: &Input<'_>, workload: &Workload<'_>, plan: &mut Plan) {
    let deployment = workload.deployment;
    let is_handing_over = input.open_holds().next().is_some();
    let is_disabled = input
        .protection
        .is_some_and(|protection| protection.settings.disabled.contains(&Mode::Restart));
    if is_handing_over
        || is_disabled
        || deployment.kind != WorkloadKind::Deployment
        || workload.newest().is_none()
    {
        return;
    }

    let mut sets: Vec<_> = workload
        .replica_sets
        .iter()
        .filter(|set| is_superseded(workload, set) && is_empty(workload, set))
        .collect();
    sets.sort_by_key(|set| &set.name);

    for set in sets {
        plan.add(vec![Action::DeleteReplicaSet { set: set.object() }]);
    }
}

/// Returns whether an old ReplicaSet has a later one that differs only in the slot annotation.
fn is_superseded(workload: &Workload<'_>, set: &ReplicaSetView) -> bool {
    let mut twins = workload.replica_sets.iter().filter(|other| {
        other.template_fingerprint == set.template_fingerprint && other.slot != set.slot
    });
    set.revision < workload.deployment.revision && twins.any(|twin| twin.revision > set.revision)
}

fn is_empty(workload: &Workload<'_>, set: &ReplicaSetView) -> bool {
    // A terminating pod needs its ReplicaSet. Recreate finds the pod through it, and a PodDisruptionBudget with
    // `maxUnavailable` allows no disruptions while one of its pods has no owner (`pkg/controller/disruption`,
    // `getExpectedScale`).
    let needs_set =
        |pod: &&PodView| pod.replica_set.as_ref() == Some(&set.uid) && !pod.is_finished();
    set.replicas == 0 && !workload.pods.iter().any(needs_set)
}
