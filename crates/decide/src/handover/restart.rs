//! The controller's step in a Restart handover: one rollout for a drain, and one more where somebody takes it back.

use jiff::{SignedDuration, Timestamp};

use super::hold_status::{
    NODE_STAYED, abandon, complete, complete_if_victim_stayed, completed, event, held_event, is_abandoned,
    note_awaited, release, with_remark,
};
use super::plan::{Input, Plan};
use super::scale::object_of;
use super::situation::Replacement;
use super::{Situation, Workload, leaving, revisions, situation};
use crate::action::Action;
use crate::answer::Held;
use crate::policy::{self, OnFailure, Protection, Settings};
use crate::view::handover::{self, HandoverRecord};
use crate::view::hold::{HoldStatus, HoldView, Outcome, Phase, REFUSED};
use crate::view::{DeploymentView, PodView, Strategy};

/// The Deployment controller counts `minReadySeconds` by its own clock, which may be so far ahead of this one.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(2);

/// Decides for the holds of a workload that is not handed over by Scale.
pub(super) fn reconcile(input: &Input<'_>, holds: Vec<(&HoldView, Option<&PodView>)>, plan: &mut Plan) {
    // Two victims of one revision need one restart: the first hold asks for it, the others wait for its rollout.
    let mut template_changed = false;
    for (hold, victim) in holds {
        let sequence = if hold.status.phase.is_released() {
            revisions::withdraw(input, hold, victim, plan).unwrap_or_else(|| ended(input, hold, victim, plan))
        } else {
            open(input, hold, victim, template_changed, plan)
        };
        template_changed |= sequence.iter().any(|action| matches!(action, Action::PatchTemplate { .. }));
        plan.add(sequence);
    }
}

fn open(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    template_changed: bool,
    plan: &mut Plan,
) -> Vec<Action> {
    let now = input.now;
    // A Deployment of the same name but another UID is another workload.
    let Some(workload) = input.workload.filter(|workload| workload.deployment.uid == hold.spec.workload.uid) else {
        return release(hold, Outcome::VictimGone, format!("its {} is gone", hold.spec.workload.kind), now);
    };
    let deployment = workload.deployment;
    let Some(victim) = victim.filter(|victim| !victim.terminating) else {
        return victim_gone(input, workload, hold);
    };
    let Some(protection) = input.protection else {
        let why = format!("the {} is no longer protected", deployment.kind.as_str());
        return release(hold, Outcome::NotNeeded, why, now);
    };
    let unsupported = policy::supported(deployment, &protection.settings, workload.autoscaler).err();
    if let Some(why) = unsupported.filter(|why| why.ends_holds()) {
        return release(hold, Outcome::NotNeeded, why.advice(), now);
    }
    let situation = situation(workload, victim, now);
    if let Situation::Served { by } = situation {
        return release(hold, Outcome::HandedOver, format!("replacement {} is available", by.name), now);
    }
    if now >= hold.spec.deadline || hold.status.reason == "RollingBack" {
        let why = format!("no replacement was available by {}", hold.spec.deadline.strftime("%H:%M:%SZ"));
        return expired(input, workload, hold, &why);
    }
    let is_blocked = matches!(&situation, Situation::Rolling(replacement) if replacement.obstacle().is_some());
    if (is_blocked || situation.is_at_rest()) && is_abandoned(input, hold, plan) {
        return abandon(hold, now);
    }
    plan.wake(hold.spec.deadline);
    if let Situation::Rolling(Replacement::AvailableAt(_, at)) = situation {
        plan.wake(at);
    }
    // That of the first try says nothing of the second, and what Belay took back itself was no try.
    let record = deployment
        .record_for(hold)
        .filter(|record| !record.rolled_back && (record.second_try || hold.status.reverted_at.is_none()));
    let reverted = situation.is_at_rest() && was_reverted(deployment, hold, record);
    if reverted && (hold.status.reverted_at.is_some() || record.is_some_and(|record| record.second_try)) {
        let why = "somebody put the pod template back twice, which took the replacement away; not fighting over it";
        return release(hold, Outcome::Reverted, why.to_owned(), now);
    }
    // An older revision than the hold knows of is an old view of the Deployment.
    let is_due = (reverted || hold.status.restarted_at.is_none()) && deployment.revision >= hold.status.from_revision;
    if situation == Situation::Steady && is_due && unsupported.is_none() && !template_changed {
        return restart(input, deployment, protection, hold, reverted);
    }
    // A pause is a new spec: until that is observed it is not known whether a replacement is there.
    let unsupported = unsupported.filter(|_| deployment.is_observed());
    let told =
        Held::new(deployment, victim, &situation, hold.spec.deadline, now).with_blocker(victim, unsupported, None, now);
    let status = HoldStatus {
        phase: Phase::Active,
        reason: told.reason.to_owned(),
        message: told.awaited,
        restarted_at: hold.status.restarted_at.or(record.map(|record| record.restarted_at)),
        ..hold.status.clone()
    };
    note_awaited(deployment, hold, status)
}

/// The victim's revision is the newest again after our restart (or after we were about to restart): by the record,
/// which is on the same object, or by the revision, which only grows. That the hold knows of a restart is not enough:
/// this controller may see an older Deployment than the one who wrote the hold.
fn was_reverted(deployment: &DeploymentView, hold: &HoldView, record: Option<&HandoverRecord>) -> bool {
    record.is_some() || hold.status.from_revision.is_some_and(|from| deployment.revision > Some(from))
}

/// The victim is going or gone. That is a handover only where a rollout can have taken it.
fn victim_gone(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView) -> Vec<Action> {
    let (deployment, now) = (workload.deployment, input.now);
    let of_victim = Some(hold.spec.victim_hash.as_str());
    let soon = now.saturating_add(CLOCK_SKEW).unwrap_or(now);
    // A pod of the victim's own revision came after it.
    let has_successor = workload
        .active_pods()
        .any(|pod| pod.template_hash.as_deref() != of_victim && pod.is_available(deployment.min_ready_seconds, soon));
    // With Recreate the victim may be seen to go before the restart is: the hold tells that it was about to be written.
    let was_restarted = hold.status.from_revision.is_some() && !hold.status.is_blocked();
    let rolls = was_restarted || workload.newest().and_then(|newest| newest.template_hash.as_deref()) != of_victim;
    let is_late = now >= hold.spec.deadline;
    if has_successor || deployment.strategy == Strategy::Recreate && rolls && !is_late {
        release(hold, Outcome::HandedOver, "the rollout of its Deployment replaces it".to_owned(), now)
    } else if is_late {
        // The webhook lets go of it without any controller.
        expired(input, workload, hold, "it went at its deadline, before a replacement was available")
    } else {
        let why = "the victim was removed by somebody else before a replacement was available";
        release(hold, Outcome::VictimGone, why.to_owned(), now)
    }
}

fn restart(
    input: &Input<'_>,
    deployment: &DeploymentView,
    protection: &Protection,
    hold: &HoldView,
    reverted: bool,
) -> Vec<Action> {
    let (name, victim, now) = (&deployment.name, &hold.spec.victim_name, input.now);
    let (reason, message) = match input.refused {
        Some(why) => ("RestartRefused", format!("Deployment {name} cannot be restarted to replace it{REFUSED}{why}")),
        None => ("Restarting", format!("restarting Deployment {name} to replace {victim}")),
    };
    let status = HoldStatus {
        phase: Phase::Active,
        reason: reason.to_owned(),
        message,
        from_revision: deployment.revision,
        restarted_at: None,
        reverted_at: hold.status.reverted_at.or(reverted.then_some(now)),
        ..hold.status.clone()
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
    let told = if record.second_try {
        let note = format!(
            "The restart for {victim} was taken back; restarting once more. To go back to an earlier release during a \
             handover, name it: kubectl rollout undo --to-revision"
        );
        event(hold, deployment, true, "RestartRenewed", "Restart", note)
    } else {
        let note = format!("Restarting to replace {victim} on node {} before it is evicted", hold.spec.victim_node);
        event(hold, deployment, false, "HandoverStarted", "Restart", note)
    };
    // Written even where it says so already: the precondition on the hold's version keeps a controller that sees an
    // old hold, and a newer Deployment, from a second restart.
    let mut steps = vec![Action::UpdateHold { hold: hold.object(), status }];
    steps.extend(held_event(deployment, hold));
    steps.push(Action::PatchTemplate {
        deployment: object_of(deployment),
        slot: Some(record.to.clone()),
        records: handover::with(&deployment.records, record),
        field_manager: protection.settings.field_manager.clone(),
    });
    steps.push(told);
    steps
}

/// The deadline has passed. The victim is released; where the policy says so, the template is put back first, while the
/// victim still serves.
fn expired(input: &Input<'_>, workload: &Workload<'_>, hold: &HoldView, why: &str) -> Vec<Action> {
    let why = hold.status.ending_message(why);
    let rolls_back = input.protection.is_some_and(|protection| protection.settings.on_failure == OnFailure::RollBack);
    // The hold is written first, for its version's sake: one that is over by now must not take the template back. The
    // release comes with the next reconcile, which sees the record or the refusal.
    let status = HoldStatus {
        phase: Phase::Active,
        reason: "RollingBack".to_owned(),
        message: why.clone(),
        ..hold.status.clone()
    };
    let undo =
        revisions::roll_back(input, workload, hold, status, &why).filter(|_| rolls_back && input.refused.is_none());
    undo.unwrap_or_else(|| {
        let is_back = workload.deployment.record_for(hold).is_some_and(|record| record.rolled_back);
        let why = if is_back { format!("{why}; the pod template was put back") } else { why };
        release(hold, Outcome::Expired, why, input.now)
    })
}

/// A released hold is completed when its victim is gone and the workload is whole again, or when its drain is over.
fn ended(input: &Input<'_>, hold: &HoldView, victim: Option<&PodView>, plan: &mut Plan) -> Vec<Action> {
    let came_back = leaving::landed_on_victim_node(input, hold);
    match (hold.status.phase, victim) {
        _ if came_back && !leaving::would_begin_on(input, &hold.spec.victim_node) => {
            vec![Action::UpdateHold { hold: hold.object(), status: with_remark(&hold.status, NODE_STAYED) }]
        }
        (Phase::Completed, _) if came_back => Vec::new(),
        (Phase::Completed, _) => completed(input, hold, victim, plan),
        (_, Some(victim)) => complete_if_victim_stayed(input, hold, victim, plan),
        (_, None) => {
            let whole = input.workload.is_none_or(|workload| is_fully_available(workload, input.now, plan));
            complete(hold, whole, plan, input.now)
        }
    }
}

fn is_fully_available(workload: &Workload<'_>, now: Timestamp, plan: &mut Plan) -> bool {
    let deployment = workload.deployment;
    if policy::supported(deployment, &Settings::default(), None).is_err() {
        return true;
    }
    match workload.newest_pods().filter_map(|pod| pod.available_at(deployment.min_ready_seconds)).min() {
        Some(at) if at <= now => return true,
        Some(at) => plan.wake(at),
        None => {}
    }
    false
}
