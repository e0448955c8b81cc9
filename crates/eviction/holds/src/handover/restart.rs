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
use super::hold_status::event;
use super::open_hold::{Method, OpenHold, Stage};
use super::plan::{Input, Plan};
use super::{Situation, Workload, min_ready, outlook, situation};
use crate::action::Action;
use crate::policy::Settings;
use crate::view::handover::{self, HandoverRecord};
use crate::view::hold::{HoldView, Outcome};
use crate::view::{DeploymentView, PodView, Strategy};

pub(super) struct Restart<'a> {
    input: &'a Input<'a>,
    workload: &'a Workload<'a>,
    settings: &'a Settings,
}

/// What the Deployment shows of a hold's current attempt.
struct Attempt<'a> {
    record: Option<&'a HandoverRecord>,
    /// The held pod's revision is the newest again.
    is_reverted: bool,
}

impl<'a> Method<'a> for Restart<'a> {
    fn stage(&mut self, hold: &'a HoldView, pod: &'a PodView, _: &mut Plan) -> Stage {
        if let Situation::Served { by } = situation(self.workload, pod, self.input.now) {
            let why = format!("replacement pod {} is available", by.name);
            return Stage::Ended(Outcome::HandedOver, why);
        }

        let attempt = self.attempt(hold, pod);
        let is_second_try = hold.status.reverted_at.is_some()
            || attempt.record.is_some_and(|record| record.second_try);
        if attempt.is_reverted && is_second_try && self.input.now < hold.spec.deadline {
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
            was_restarted || self.workload.newest_hash() != Some(&hold.spec.victim_hash);

        self.workload.deployment.strategy == Strategy::Recreate
            && is_rolling_out
            && self.input.now < hold.spec.deadline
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
            plan.add(open.update(self.workload));
        }
    }
}

impl<'a> Restart<'a> {
    pub(super) fn new(
        input: &'a Input<'a>,
        workload: &'a Workload<'a>,
        settings: &'a Settings,
    ) -> Self {
        Self {
            input,
            workload,
            settings,
        }
    }

    fn attempt(&self, hold: &HoldView, pod: &PodView) -> Attempt<'a> {
        let deployment = self.workload.deployment;

        // Ignore the first attempt's record during the second attempt, and any record that Belay itself rolled back.
        let record = deployment.record_for(hold).filter(|record| {
            !record.rolled_back && (record.second_try || hold.status.reverted_at.is_none())
        });
        let is_newest = situation(self.workload, pod, self.input.now).is_newest_revision();
        Attempt {
            record,
            is_reverted: is_newest && was_reverted(deployment, hold, record),
        }
    }

    /// Returns whether the Deployment is restarted now. Pods of the same revision need only one restart.
    fn is_due(&self, open: &OpenHold<'_>, attempt: &Attempt<'_>, plan: &mut Plan) -> bool {
        let deployment = self.workload.deployment;
        let status = &open.hold.status;

        let needs_restart = attempt.is_reverted || status.restarted_at.is_none();
        let can_restart = open.awaited == Awaited::Restart
            && self.workload.supported(self.settings).is_ok()
            && !plan.writes_workload();
        // A revision older than the one in the hold means that the cached Deployment is stale.
        let is_stale = deployment.revision < status.from_revision;
        if !needs_restart || !can_restart || is_stale {
            return false;
        }

        // With Recreate, the restart stops the pod first and without an eviction, so Belay must check the budgets.
        let outlook = self.input.outlook;
        let budget_allows = outlook.is_some_and(|outlook| !outlook.budget_denies);
        if deployment.strategy == Strategy::Recreate && !budget_allows {
            outlook::request(self.input, self.workload, open.hold, open.victim, plan);
            return false;
        }
        true
    }

    /// Returns the actions that restart the Deployment. `is_reverted` means that another client reverted the first restart.
    fn restart(&self, mut open: OpenHold<'_>, is_reverted: bool) -> Vec<Action> {
        let deployment = self.workload.deployment;
        let hold = open.hold;
        let now = self.input.now;

        open.status.from_revision = deployment.revision;
        open.status.restarted_at = None;
        if is_reverted {
            open.status.reverted_at.get_or_insert(now);
        }

        let record = new_record(deployment, hold, open.status.reverted_at.is_some(), now);
        let restart_event = restart_event(deployment, hold, &record);

        let mut steps = open.confirm(self.workload);
        steps.push(Action::PatchTemplate {
            deployment: deployment.object(),
            slot: Some(record.to.clone()),
            records: handover::with_record(&deployment.records, record),
            raise_min_ready_from: min_ready::to_raise(deployment),
            field_manager: self.settings.field_manager.clone(),
        });
        steps.push(restart_event);
        steps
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

fn new_record(
    deployment: &DeploymentView,
    hold: &HoldView,
    is_second_try: bool,
    now: Timestamp,
) -> HandoverRecord {
    HandoverRecord {
        victim: hold.spec.victim_uid.clone(),
        requested_at: hold.spec.requested_at,
        deadline: hold.spec.deadline,
        restarted_at: now,
        from: deployment.slot.clone(),
        to: handover::next_slot(deployment.slot.as_deref()).to_owned(),
        revision: deployment.revision,
        second_try: is_second_try,
        rolled_back: false,
    }
}

fn restart_event(deployment: &DeploymentView, hold: &HoldView, record: &HandoverRecord) -> Action {
    let victim = &hold.spec.victim_name;
    if record.second_try {
        let note = format!(
            "The restart to replace pod {victim} was reverted; restarting once more. To roll back during a handover, \
             specify the revision: kubectl rollout undo --to-revision"
        );
        return event(hold, deployment, true, "RestartRenewed", "Restart", note);
    }

    let note = format!(
        "Restarting Deployment {} to replace pod {victim} on node {} before it is evicted",
        deployment.name, hold.spec.victim_node
    );
    event(hold, deployment, false, "HandoverStarted", "Restart", note)
}
