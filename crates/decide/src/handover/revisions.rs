//! What a restart leaves in a Deployment's history, and how that is taken away.
//!
//! A restart is a revision of the same release. Left as it is, one that is stuck stays a stuck rollout, and one that is
//! complete makes `kubectl rollout undo` go from a release to itself.

use super::Workload;
use super::hold_status::{event, is_drain_over, with_remark};
use super::plan::{Input, Plan};
use super::scale::object_of;
use super::situation::{self, Replacement};
use crate::action::Action;
use crate::view::handover::HandoverRecord;
use crate::view::hold::{HoldStatus, HoldView, Outcome, Phase};
use crate::view::{ObjectRef, PodView, ReplicaSetView, Strategy, WorkloadKind};

/// Takes our own restart back, once, where nobody has released over it: the hold's new status, the template, and a
/// word about it.
pub(super) fn roll_back(
    input: &Input<'_>,
    workload: &Workload<'_>,
    hold: &HoldView,
    status: HoldStatus,
    why: &str,
) -> Option<Vec<Action>> {
    let deployment = workload.deployment;
    let record = deployment.record_of(&hold.spec.victim_uid).filter(|record| !record.rolled_back)?;
    // A revision beyond the one that our restart made is a user's release over it: nothing of theirs is put back.
    let made = record.revision.or(hold.status.from_revision).map(|from| from.saturating_add(1));
    let is_known = deployment.is_observed() || deployment.failure.is_some();
    let newest_is_ours = is_known && deployment.revision.is_some_and(|revision| Some(revision) <= made);
    if !newest_is_ours || deployment.slot.as_deref() != Some(record.to.as_str()) {
        return None;
    }
    let records = deployment
        .records
        .iter()
        .map(|one| HandoverRecord { rolled_back: one.rolled_back || one.victim == record.victim, ..one.clone() })
        .collect();
    let note = format!("Putting the pod template back: {why}");
    Some(vec![
        Action::UpdateHold { hold: hold.object(), status },
        Action::PatchTemplate {
            deployment: object_of(deployment),
            slot: record.from.clone(),
            records,
            field_manager: input.protection.and_then(|protection| protection.settings.field_manager.clone()),
        },
        event(hold, deployment, true, "HandoverRolledBack", "RollBack", note),
    ])
}

/// A handover that is over and whose replacement cannot start is undone, whatever the policy says: the old ReplicaSet
/// goes on making the pod that takes the place, the quota or the volume, so the rollout would never end.
pub(super) fn withdraw(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Option<Vec<Action>> {
    let workload = input.workload.filter(|workload| workload.deployment.uid == hold.spec.workload.uid)?;
    if hold.status.phase == Phase::Completed && victim.is_none() {
        return None;
    }
    let withdrawn = |why: &str| {
        roll_back(input, workload, hold, with_remark(&hold.status, &format!("{why}, the restart is withdrawn")), why)
    };
    // With Recreate that is found out when the old pod has ended, and nothing runs until its ReplicaSet is back.
    if let Some(why) = workload.deployment.failure.as_ref().filter(|_| workload.newest().is_none()) {
        return withdrawn(why);
    }
    if workload.deployment.strategy == Strategy::Recreate || hold.status.outcome == Some(Outcome::HandedOver) {
        return None;
    }
    // The old pod is about to end with its node, and a node may be on its way for the new one.
    if workload.node_removals.get(hold.spec.victim_node.as_str()).is_some_and(|leaving| leaving.until().is_some()) {
        return None;
    }
    let replacement =
        situation::nearest(workload, workload.newest_pods().map(|pod| situation::replacement_state(pod, true, 0)));
    let why = replacement.obstacle()?;
    // It has a node, and gets the volume as soon as the drainer takes the victim.
    if matches!(replacement, Replacement::AwaitsVolume(..)) && victim.is_some() && !is_drain_over(input, hold, plan) {
        return None;
    }
    withdrawn(why)
}

/// Deletes the empty ReplicaSets that differ from a later one by the slot alone. Each release then has one revision, as
/// without restarts.
pub(super) fn prune(input: &Input<'_>, workload: &Workload<'_>, plan: &mut Plan) {
    let deployment = workload.deployment;
    let is_handing_over = input.holds.iter().any(|(hold, _)| !hold.status.phase.is_released());
    if is_handing_over || deployment.kind != WorkloadKind::Deployment || workload.newest().is_none() {
        return;
    }
    // A terminating pod needs its ReplicaSet: Recreate waits for it by that, and a PodDisruptionBudget with
    // `maxUnavailable` allows nothing while one of its pods has no owner (`pkg/controller/disruption`, `getExpectedScale`).
    let counts = |pod: &PodView| !pod.is_finished();
    let is_empty = |set: &ReplicaSetView| {
        set.replicas == 0 && !workload.pods.iter().any(|pod| pod.replica_set.as_ref() == Some(&set.uid) && counts(pod))
    };
    let is_superseded = |set: &ReplicaSetView| {
        let mut twins =
            workload.replica_sets.iter().filter(|other| other.release == set.release && other.slot != set.slot);
        set.revision < deployment.revision && twins.any(|twin| twin.revision > set.revision)
    };
    let mut sets: Vec<_> = workload.replica_sets.iter().filter(|set| is_superseded(set) && is_empty(set)).collect();
    sets.sort_by_key(|set| &set.name);
    for set in sets {
        let set = ObjectRef {
            namespace: set.namespace.to_string(),
            name: set.name.to_string(),
            uid: set.uid.to_string(),
            resource_version: set.resource_version.to_string(),
        };
        plan.add(vec![Action::DeleteReplicaSet { set }]);
    }
}
