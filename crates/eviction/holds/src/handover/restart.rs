//! Reconciles Restart handovers: one rollout per drain, and one retry if the restart is reverted.
//!
//! One write sets `belay.dev/restart` and records the handover in `belay.dev/handovers`. The write has the Deployment's
//! `resourceVersion` as a precondition. A change of the leader or a lost response therefore causes no additional
//! restart.
//!
//! Pausing the Deployment or adding replicas does not end a hold that has started. Exceeding `progressDeadlineSeconds`
//! ends it only if the rollout is not Belay's restart.
//!
//! # Active holds
//!
//! - `Restarting`: Belay is restarting the Deployment.
//! - `RestartRefused`: The API server rejects the restart, and Belay keeps retrying. The message includes the error.
//! - `RollingBack`: The handover failed, and Belay is restoring the pod template (`onFailure: RollBack`).
//!
//! # Events
//!
//! - `HandoverStarted` (Normal, Restart, Deployment): Belay restarted the Deployment to replace a held pod. No action
//!   is needed.
//! - `RestartRenewed` (Warning, Restart, Deployment): Another client reverted the restart, so Belay restarts the
//!   Deployment once more. A second revert releases the pod. Check whether a GitOps tool removes the
//!   `belay.dev/restart` annotation.

use jiff::{SignedDuration, Timestamp};

use super::awaited::Awaited;
use super::hold_status::{
    POD_GONE, abandon, complete, complete_if_not_evicted, delete_after_ttl, event, held_event,
    is_abandoned, release, update_waiting_status, with_node_removal_canceled,
};
use super::last_pod;
use super::plan::{Input, Plan};
use super::situation::Replacement;
use super::{Situation, Workload, deadlines, min_ready, outlook, proactive, revisions, situation};
use crate::action::Action;
use crate::answer::Held;
use crate::policy::{self, OnFailure, Protection, Settings, Unsupported};
use crate::view::handover::{self, HandoverRecord};
use crate::view::hold::{HoldStatus, HoldView, Outcome, Phase};
use crate::view::{DeploymentView, PodView, Strategy};

/// How far ahead of this clock the Deployment controller's clock may be when it evaluates `minReadySeconds`.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(2);

/// Reconciles the holds of a workload that uses Restart handovers or is not protected. With Detach, it handles the
/// holds that are released or whose workload was deleted.
pub(super) fn reconcile(
    input: &Input<'_>,
    holds: &[(&HoldView, Option<&PodView>)],
    plan: &mut Plan,
) {
    // Pods of the same revision need only one restart. The first hold triggers it, and the others wait for the rollout.
    let mut template_changed = false;
    for (hold, victim) in holds.iter().copied() {
        let sequence = if hold.status.phase.is_released() {
            revisions::roll_back_if_stuck(input, hold, victim, plan)
                .unwrap_or_else(|| reconcile_released(input, hold, victim, plan))
        } else {
            reconcile_open(input, hold, victim, template_changed, plan)
        };

        let patches_template = sequence
            .iter()
            .any(|action| matches!(action, Action::PatchTemplate { .. }));
        if patches_template {
            template_changed = true;
        }
        plan.add(sequence);
    }
}

/// Ends an open hold if its workload or its protection is gone, its pod is terminating or gone, the workload is scaled
/// to zero, or the method is disabled. Otherwise ends or advances its handover.
fn reconcile_open(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    template_changed: bool,
    plan: &mut Plan,
) -> Vec<Action> {
    let now = input.now;
    let Some(workload) = input.workload_of(hold) else {
        let why = format!("the pod's {} was deleted", hold.spec.workload.kind);
        return release(hold, Outcome::VictimGone, why, now);
    };
    let Some(victim) = victim.filter(|victim| !victim.terminating) else {
        return victim_gone(input, workload, hold);
    };
    let Some(protection) = input.protection else {
        let why = format!(
            "the {} is no longer protected",
            workload.deployment.kind.as_str()
        );
        return release(hold, Outcome::NotNeeded, why, now);
    };
    let unsupported = workload.supported(&protection.settings).err();
    if let Some(why) = unsupported
        && why.ends_holds()
    {
        return release(hold, Outcome::NotNeeded, why.advice(), now);
    }

    let handover = RestartHandover {
        input,
        workload,
        protection,
        hold,
        victim,
        unsupported,
        situation: situation(workload, victim, now),
    };
    handover
        .end(plan)
        .unwrap_or_else(|| handover.advance(template_changed, plan))
}

/// An open hold whose pod is protected and is not terminating.
struct RestartHandover<'a> {
    input: &'a Input<'a>,
    workload: &'a Workload<'a>,
    protection: &'a Protection,
    hold: &'a HoldView,
    victim: &'a PodView,
    /// Why the Deployment cannot be restarted now.
    unsupported: Option<Unsupported>,
    situation: Situation<'a>,
}

impl RestartHandover<'_> {
    fn awaited(&self) -> Awaited<'_> {
        Awaited::for_restart(self.workload, self.victim, self.situation)
    }

    /// Ends the hold if a replacement is available, the deadline has passed or the drain was abandoned. An abandoned
    /// drain does not end it while a rollout is replacing the pod, and has neither an obstacle nor a stall.
    fn end(&self, plan: &mut Plan) -> Option<Vec<Action>> {
        let hold = self.hold;
        let now = self.input.now;

        if let Situation::Served { by } = self.situation {
            let why = format!("replacement pod {} is available", by.name);
            return Some(release(hold, Outcome::HandedOver, why, now));
        }
        if now >= hold.spec.deadline || hold.status.reason == "RollingBack" {
            let why = deadlines::describe_timeout(self.workload, hold, "a replacement");
            return Some(expired(self.input, self.workload, hold, &why));
        }

        let is_blocked = match &self.situation {
            Situation::Rolling(replacement) => replacement.obstacle().is_some(),
            _ => false,
        };
        let may_abandon =
            is_blocked || last_pod::is_stalled(hold) || self.situation.is_newest_revision();
        if may_abandon && is_abandoned(self.input, hold, plan) {
            return Some(abandon(hold, now));
        }
        None
    }

    /// Restarts the Deployment if that is due, and otherwise waits. A second revert releases the pod.
    fn advance(&self, template_changed: bool, plan: &mut Plan) -> Vec<Action> {
        let hold = self.hold;
        let deployment = self.workload.deployment;

        plan.wake(hold.spec.deadline);
        if let Situation::Rolling(Replacement::AvailableAt(_, at)) = self.situation {
            plan.wake(at);
        }

        // Ignore the first attempt's record during the second attempt, and any record that Belay itself rolled back.
        let record = deployment.record_for(hold).filter(|record| {
            !record.rolled_back && (record.second_try || hold.status.reverted_at.is_none())
        });
        let reverted =
            self.situation.is_newest_revision() && was_reverted(deployment, hold, record);
        let is_second_try =
            hold.status.reverted_at.is_some() || record.is_some_and(|record| record.second_try);
        if reverted && is_second_try {
            let why = "the pod template was reverted twice; check whether a GitOps tool removes belay.dev/restart";
            return release(hold, Outcome::Reverted, why.to_owned(), self.input.now);
        }

        // A revision older than the one in the hold means that the cached Deployment is stale.
        let is_stale = deployment.revision < hold.status.from_revision;
        let needs_restart = reverted || hold.status.restarted_at.is_none();
        let can_restart =
            self.awaited() == Awaited::Restart && self.unsupported.is_none() && !template_changed;
        if needs_restart && can_restart && !is_stale {
            // With Recreate, the restart stops the pod first and without an eviction, so Belay must check the budgets.
            let budget_allows = self
                .input
                .outlook
                .is_some_and(|outlook| !outlook.budget_denies);
            if deployment.strategy != Strategy::Recreate || budget_allows {
                return restart(self.input, deployment, self.protection, hold, reverted);
            }
            outlook::request(self.input, self.workload, hold, self.victim, plan);
        }

        self.wait(record)
    }

    /// Updates the hold's status with what it is waiting for. `record` is that of the current attempt.
    fn wait(&self, record: Option<&HandoverRecord>) -> Vec<Action> {
        let hold = self.hold;
        let deployment = self.workload.deployment;
        let now = self.input.now;

        // Pausing changes the spec. Until that change is observed, it is unknown whether a replacement exists.
        let unsupported = if deployment.is_observed() {
            self.unsupported
        } else {
            None
        };
        let awaited = self.awaited();
        let denial = Held::awaiting(
            self.workload,
            self.victim,
            &awaited,
            hold.spec.deadline,
            now,
        )
        .with_blocker(self.victim, unsupported, None, now);

        let mut status =
            hold.status
                .waiting(denial.reason, denial.awaited, denial.is_write_rejected, now);
        if let Some(record) = record {
            status.restarted_at.get_or_insert(record.restarted_at);
        }
        update_waiting_status(deployment, hold, status)
    }
}

/// Returns whether a restart was made or attempted, given that the held pod's revision is the newest again.
///
/// The evidence must come from the Deployment: its record, or its revision, which only increases. The hold's status
/// alone is not enough, because this controller may see an older Deployment than the one that wrote the hold.
fn was_reverted(
    deployment: &DeploymentView,
    hold: &HoldView,
    record: Option<&HandoverRecord>,
) -> bool {
    record.is_some()
        || hold
            .status
            .from_revision
            .is_some_and(|from| deployment.revision > Some(from))
}

/// Ends a hold whose pod is terminating or gone. The outcome is `HandedOver` only if a pod of another revision is
/// available, or a rollout with strategy Recreate could have removed the pod.
fn victim_gone(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView) -> Vec<Action> {
    let deployment = workload.deployment;
    let now = input.now;
    let victim_hash = Some(hold.spec.victim_hash.as_str());
    let now_with_skew = now.saturating_add(CLOCK_SKEW).unwrap_or(now);

    // A pod of the held pod's revision is not a replacement, because it may have been created after the deletion.
    let has_replacement = workload.active_pods().any(|pod| {
        pod.template_hash.as_deref() != victim_hash
            && pod.is_available(deployment.min_ready_seconds, now_with_skew)
    });

    // With Recreate, the deletion can be observed before the restart. The hold shows that a restart was imminent.
    let was_restarted = hold.status.from_revision.is_some() && !hold.status.is_blocked();
    let is_rolling_out = was_restarted || workload.newest_hash() != victim_hash;
    let is_late = now >= hold.spec.deadline;
    let is_recreated = deployment.strategy == Strategy::Recreate && is_rolling_out && !is_late;

    if has_replacement || is_recreated {
        let why = "a rollout of the Deployment is replacing the pod";
        release(hold, Outcome::HandedOver, why.to_owned(), now)
    } else if is_late {
        // The webhook allows the eviction at the deadline, without the controller.
        let why = "the hold timed out and the pod was removed before a replacement was available";
        expired(input, workload, hold, why)
    } else {
        release(hold, Outcome::VictimGone, POD_GONE.to_owned(), now)
    }
}

/// Returns the actions that restart the Deployment. `reverted` means that another client reverted the first restart.
fn restart(
    input: &Input<'_>,
    deployment: &DeploymentView,
    protection: &Protection,
    hold: &HoldView,
    reverted: bool,
) -> Vec<Action> {
    let name = &deployment.name;
    let victim = &hold.spec.victim_name;
    let now = input.now;

    let (reason, message) = match input.refused {
        Some(why) => (
            "RestartRefused",
            format!("cannot restart Deployment {name} to replace the pod (retrying): {why}"),
        ),
        // A new leader has not seen the rejection yet. Keep reporting it until a restart succeeds.
        None if hold.status.is_refused() => ("RestartRefused", hold.status.message.clone()),
        None => (
            "Restarting",
            format!("restarting Deployment {name} to replace pod {victim}"),
        ),
    };
    let status = HoldStatus {
        from_revision: deployment.revision,
        restarted_at: None,
        reverted_at: hold.status.reverted_at.or(reverted.then_some(now)),
        ..hold
            .status
            .waiting(reason, message, reason == "RestartRefused", now)
    };

    let record = HandoverRecord {
        victim: hold.spec.victim_uid.clone(),
        requested_at: hold.spec.requested_at,
        deadline: hold.spec.deadline,
        restarted_at: now,
        from: deployment.slot.clone(),
        to: handover::next_slot(deployment.slot.as_deref()).to_owned(),
        revision: deployment.revision,
        second_try: status.reverted_at.is_some(),
        rolled_back: false,
    };

    let restart_event = if record.second_try {
        let note = format!(
            "The restart to replace pod {victim} was reverted; restarting once more. To roll back during a handover, \
             specify the revision: kubectl rollout undo --to-revision"
        );
        event(hold, deployment, true, "RestartRenewed", "Restart", note)
    } else {
        let note = format!(
            "Restarting Deployment {name} to replace pod {victim} on node {} before it is evicted",
            hold.spec.victim_node
        );
        event(hold, deployment, false, "HandoverStarted", "Restart", note)
    };

    // Update the hold even if its status is unchanged. The resourceVersion precondition prevents a second restart by a
    // controller that sees a stale hold and a newer Deployment.
    let mut steps = vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }];
    steps.extend(held_event(deployment, hold));
    steps.push(Action::PatchTemplate {
        deployment: deployment.object(),
        slot: Some(record.to.clone()),
        records: handover::with_record(&deployment.records, record),
        raise_min_ready_from: min_ready::to_raise(deployment),
        field_manager: protection.settings.field_manager.clone(),
    });
    steps.push(restart_event);
    steps
}

/// Releases a hold whose deadline has passed. If the policy specifies `RollBack` and the restart can be rolled back,
/// restores the pod template instead, and leaves the release to a later reconcile.
fn expired(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView, why: &str) -> Vec<Action> {
    let why = hold.status.ending_message(why);

    let rolls_back = input
        .protection
        .is_some_and(|protection| protection.settings.on_failure == OnFailure::RollBack);
    if rolls_back && input.refused.is_none() {
        // Update the hold first, so that its resourceVersion precondition prevents a rollback for a hold that has
        // already ended. A later reconcile releases the hold once it sees the rollback's record or its rejection.
        let status = HoldStatus {
            phase: Phase::Active,
            reason: "RollingBack".to_owned(),
            message: why.clone(),
            ..hold.status.clone()
        };
        if let Some(rollback) = revisions::roll_back(input, workload, hold, status, &why) {
            return rollback;
        }
    }

    let is_rolled_back = workload
        .deployment
        .record_for(hold)
        .is_some_and(|record| record.rolled_back);
    let why = if is_rolled_back {
        format!("{why}; the restart was rolled back")
    } else {
        why
    };
    release(hold, Outcome::Expired, why, input.now)
}

/// Completes a released hold once its pod is gone and the workload has had time to recover, or as
/// [`complete_if_not_evicted`] decides if the pod still exists. Deletes a completed hold after the history TTL, unless
/// it is still needed to prevent another proactive restart ([`proactive::landed_on_victim_node`]).
fn reconcile_released(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Vec<Action> {
    let landed_on_same_node = proactive::landed_on_victim_node(input, hold);
    if landed_on_same_node && !proactive::is_triggered_by_node(input, &hold.spec.victim_node) {
        return vec![Action::UpdateHold {
            hold: hold.object(),
            status: with_node_removal_canceled(&hold.status, input.now),
        }];
    }

    match (hold.status.phase, victim) {
        (Phase::Completed, _) if landed_on_same_node => Vec::new(),
        (Phase::Completed, _) => delete_after_ttl(input, hold, victim, plan),
        (_, Some(victim)) => complete_if_not_evicted(input, hold, victim, plan),
        (_, None) => {
            let has_recovered = input
                .workload
                .is_none_or(|workload| is_fully_available(workload, input.now, plan));
            complete(hold, has_recovered, plan, input.now)
        }
    }
}

/// Returns whether a pod of the newest revision is available, or the workload does not support a restart.
fn is_fully_available(workload: &Workload<'_>, now: Timestamp, plan: &mut Plan) -> bool {
    let deployment = workload.deployment;
    if policy::supported(deployment, &Settings::default(), None, None).is_err() {
        return true;
    }

    let first_available_at = workload
        .newest_pods()
        .filter_map(|pod| pod.available_at(deployment.min_ready_seconds))
        .min();
    match first_available_at {
        Some(at) if at <= now => true,
        Some(at) => {
            plan.wake(at);
            false
        }
        None => false,
    }
}
