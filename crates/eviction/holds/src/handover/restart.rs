//! Reconciles Restart handovers: one rollout per drain, and one retry if the restart is reverted.
//!
//! One write sets `belay.dev/restart` and records the handover in `belay.dev/handovers`. The write has the Deployment's
//! `resourceVersion` as a precondition. A change of the leader or a lost response therefore causes no additional
//! restart.
//!
//! Pausing the Deployment or adding replicas does not end a hold that has started. Exceeding `progressDeadlineSeconds`
//! ends it only if the rollout is not Belay's restart.
//!
//! # Events
//!
//! - `HandoverStarted` (Normal, Restart, Deployment): Belay restarted the Deployment to replace a held pod. No action
//!   is needed.
//! - `RestartRenewed` (Warning, Restart, Deployment): Another client reverted the restart, so Belay restarts the
//!   Deployment once more. A second revert releases the pod. Check whether a GitOps tool removes the
//!   `belay.dev/restart` annotation.

use jiff::Timestamp;

use super::awaited::Awaited;
use super::open_hold::{Method, OpenHold, Stage};
use super::plan::{Context, Plan};
use super::situation::{
    Replacement, Workload, is_on_other_stable_node, most_advanced, replacement_state, served_by,
};
use super::{min_ready, outlook};
use crate::action::{Action, Event};
use crate::view::handover::{self, HandoverRecord};
use crate::view::hold::{HoldSpec, HoldView, Outcome};
use crate::view::{DeploymentView, PodView, Strategy};

/// Returns what the pod's hold is waiting for.
pub(super) fn awaited<'a>(
    workload: &Workload<'a>,
    victim: &PodView,
    now: Timestamp,
) -> Awaited<'a> {
    let deployment = workload.deployment;
    if served_by(workload, victim, now).is_some() {
        return Awaited::Turn;
    }

    let Some(newest) = workload.newest() else {
        return match deployment.failure.as_deref() {
            Some(why) => Awaited::Rolling(Replacement::Refused(why)),
            None => Awaited::Unobserved,
        };
    };
    if victim.replica_set.as_deref() != Some(&*newest.uid) {
        let states = workload.newest_pods().map(|pod| {
            let is_usable = is_on_other_stable_node(workload, pod, victim);
            replacement_state(pod, is_usable, workload.min_ready_seconds())
        });
        return Awaited::Rolling(
            most_advanced(workload, workload.newest(), states).unless_quota_is_freed(workload),
        );
    }

    // The held pod would count as updated if its ReplicaSet were the newest, so the newest does not exist yet.
    if deployment.status.updated == 0 {
        return Awaited::Unobserved;
    }
    // With Recreate, there is no older pod to wait for, and this pod may never become available.
    let stops_pod = deployment.strategy == Strategy::Recreate;
    let is_alone = stops_pod && deployment.status.replicas == 1;
    if !deployment.is_rolled_out() && !is_alone {
        return Awaited::Rollout;
    }
    // The webhook does not authenticate its callers by default, so a request alone must not cause an outage.
    if stops_pod && !workload.has_removal_signal(victim) {
        return Awaited::NodeRemoval;
    }
    Awaited::Restart
}

pub(super) struct Restart<'a> {
    pub(super) cx: Context<'a>,
}

/// What the Deployment shows of a hold's current attempt.
struct Attempt<'a> {
    record: Option<&'a HandoverRecord>,
    /// The held pod's revision is the newest again.
    is_reverted: bool,
}

impl<'a> Method<'a> for Restart<'a> {
    fn stage(&mut self, hold: &'a HoldView, pod: &'a PodView, _: &mut Plan) -> Stage {
        if let Some(by) = served_by(self.cx.workload, pod, self.cx.now) {
            let why = format!("replacement pod {} is available", by.name);
            return Stage::Ended(Outcome::HandedOver, why);
        }

        let attempt = self.attempt(hold, pod);
        let is_second_try = hold.status.reverted_at.is_some()
            || attempt.record.is_some_and(|record| record.second_try);
        if attempt.is_reverted && is_second_try && self.cx.now < hold.spec.deadline {
            let why = "the pod template was reverted twice; check whether a GitOps tool removes belay.dev/restart";
            return Stage::Ended(Outcome::Reverted, why.to_owned());
        }
        Stage::Unfinished
    }

    /// With Recreate, the rollout removes the pod first. That can be observed before the restart, so the hold must show
    /// that a restart was imminent.
    fn has_removed(&self, hold: &HoldView) -> bool {
        let was_restarted = hold.status.from_revision.is_some() && !hold.status.is_blocked();
        let is_rolling_out =
            was_restarted || self.cx.workload.newest_hash() != Some(&hold.spec.victim_hash);

        self.cx.workload.deployment.strategy == Strategy::Recreate
            && is_rolling_out
            && self.cx.now < hold.spec.deadline
    }

    fn advance(&self, holds: Vec<OpenHold<'a>>, plan: &mut Plan) {
        for mut open in holds {
            let attempt = self.attempt(open.hold, open.victim);
            if let Some(at) = open.awaited.available_at() {
                plan.wake(at);
            }

            if self.is_due(&open, &attempt, plan) {
                plan.add(self.restart(open, attempt.is_reverted));
                continue;
            }
            if let Some(record) = attempt.record {
                open.status.restarted_at.get_or_insert(record.restarted_at);
            }
            plan.add(open.update());
        }
    }
}

impl<'a> Restart<'a> {
    fn attempt(&self, hold: &HoldView, pod: &PodView) -> Attempt<'a> {
        let deployment = self.cx.workload.deployment;

        // Ignore the first attempt's record during the second attempt, and any record that Belay itself rolled back.
        let record = deployment.record_for(hold).filter(|record| {
            !record.rolled_back && (record.second_try || hold.status.reverted_at.is_none())
        });
        let is_newest = awaited(self.cx.workload, pod, self.cx.now).needs_restart();

        // The evidence of a restart must come from the Deployment: its record, or its revision, which only increases. This
        // controller may see an older Deployment than the one that wrote the hold.
        let from_revision = hold.status.from_revision;
        let was_restarted =
            record.is_some() || (from_revision.is_some() && deployment.revision > from_revision);
        Attempt {
            record,
            is_reverted: is_newest && was_restarted,
        }
    }

    /// Returns whether the Deployment is restarted now. Pods of the same revision need only one restart.
    fn is_due(&self, open: &OpenHold<'_>, attempt: &Attempt<'_>, plan: &mut Plan) -> bool {
        let deployment = self.cx.workload.deployment;
        let status = &open.hold.status;

        let needs_restart = attempt.is_reverted || status.restarted_at.is_none();
        let can_restart = open.awaited == Awaited::Restart
            && self.cx.unsupported().is_none()
            && !plan.writes_workload();
        // A revision older than the one in the hold means that the cached Deployment is stale.
        let is_stale = deployment.revision < status.from_revision;
        if !needs_restart || !can_restart || is_stale {
            return false;
        }

        // With Recreate, the restart stops the pod first and without an eviction, so Belay must check the budgets.
        let outlook = self.cx.input.outlook;
        let budget_allows = outlook.is_some_and(|outlook| !outlook.budget_denies);
        if deployment.strategy == Strategy::Recreate && !budget_allows {
            outlook::request(self.cx, open.hold, open.victim, plan);
            return false;
        }
        true
    }

    /// Returns the actions that restart the Deployment. `is_reverted` means that another client reverted the first restart.
    fn restart(&self, mut open: OpenHold<'_>, is_reverted: bool) -> Vec<Action> {
        let deployment = self.cx.workload.deployment;
        let hold = open.hold;
        let now = self.cx.now;

        open.status.from_revision = deployment.revision;
        open.status.restarted_at = None;
        if is_reverted {
            open.status.reverted_at.get_or_insert(now);
        }

        let is_second_try = open.status.reverted_at.is_some();
        let mut steps = open.confirm();
        steps.push(restart_write(deployment, &hold.spec, is_second_try, now));
        steps.push(Action::Event(restart_event(hold, is_second_try)));
        steps
    }
}

/// Returns the write that restarts the Deployment and records that.
pub(super) fn restart_write(
    deployment: &DeploymentView,
    hold: &HoldSpec,
    is_second_try: bool,
    now: Timestamp,
) -> Action {
    let record = HandoverRecord {
        victim: hold.victim_uid.clone(),
        requested_at: hold.requested_at,
        deadline: hold.deadline,
        restarted_at: now,
        from: deployment.slot.clone(),
        to: handover::next_slot(deployment.slot.as_deref()).to_owned(),
        revision: deployment.revision,
        second_try: is_second_try,
        rolled_back: false,
    };
    Action::PatchTemplate {
        deployment: deployment.object(),
        slot: Some(record.to.clone()),
        records: handover::with_record(&deployment.records, record),
        raise_min_ready_from: min_ready::to_raise(deployment),
    }
}

fn restart_event(hold: &HoldView, is_second_try: bool) -> Event {
    let victim = &hold.spec.victim_name;
    if is_second_try {
        let note = format!(
            "The restart to replace pod {victim} was reverted; restarting once more. To roll back during a handover, \
             specify the revision: kubectl rollout undo --to-revision"
        );
        return Event::for_hold(hold, "RestartRenewed", "Restart", note).warning();
    }

    let note = format!(
        "Restarting Deployment {} to replace pod {victim} on node {} before it is evicted",
        hold.spec.workload.name, hold.spec.victim_node
    );
    Event::for_hold(hold, "HandoverStarted", "Restart", note)
}
