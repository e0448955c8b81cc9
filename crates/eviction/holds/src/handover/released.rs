//! Completes released holds, and archives or deletes completed ones.

use jiff::Timestamp;

use super::hold_status::{is_drain_over, with_remark};
use super::plan::{Input, Plan};
use super::{proactive, revisions, startup};
use crate::action::Action;
use crate::history;
use crate::policy::{DEFAULT_READINESS_DEADLINE_SECONDS, Mode, Trigger};
use crate::view::PodView;
use crate::view::hold::{HoldStatus, HoldView, Outcome, Phase, deadline};

/// Plans the next step of each hold that is released or completed. A stuck restart is rolled back first.
pub(super) fn reconcile(input: &Input<'_>, plan: &mut Plan) {
    for (hold, victim) in input.holds.iter().copied() {
        if hold.status.phase.is_released() {
            let steps = revisions::roll_back_if_stuck(input, hold, victim, plan)
                .unwrap_or_else(|| next_step(input, hold, victim, plan));
            plan.add(steps);
        }
    }
}

fn next_step(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Vec<Action> {
    let cx = input.protected();
    let landed_on_same_node = cx.is_some_and(|cx| proactive::landed_on_victim_node(cx, hold));
    if landed_on_same_node && !is_node_triggering(input, hold) {
        return vec![Action::update(
            hold,
            with_node_removal_canceled(&hold.status, input.now),
        )];
    }

    match (hold.status.phase, victim) {
        (Phase::Completed, _) if landed_on_same_node => Vec::new(),
        (Phase::Completed, _) => delete_after_ttl(input, hold, victim, plan),
        (_, Some(victim)) => complete_if_not_evicted(input, hold, victim, plan),
        (_, None) => complete_after_recovery(input, hold, plan),
    }
}

fn is_node_triggering(input: &Input<'_>, hold: &HoldView) -> bool {
    let cx = input.protected();
    cx.is_some_and(|cx| proactive::is_triggered_by_node(cx, &hold.spec.victim_node))
}

/// Completes a released hold whose pod is gone, once another pod is available. After a restart, that must be a pod of the
/// newest revision, because the restart can still need a rollback. After the default timeout, the recovery is up to the
/// Deployment.
fn complete_after_recovery(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> Vec<Action> {
    let now = input.now;
    if let Some(workload) = input.workload
        && workload.deployment.replicas > 0
    {
        let released_at = hold.status.released_at.unwrap_or(now);
        let timeout = deadline(released_at, DEFAULT_READINESS_DEADLINE_SECONDS);
        let pods: Vec<&PodView> = match hold.status.method {
            Some(Mode::Detach | Mode::Scale) => workload.active_pods().collect(),
            Some(Mode::Restart) | None => workload.newest_pods().collect(),
        };
        let due_at = pods
            .iter()
            .filter_map(|pod| pod.available_at(workload.min_ready_seconds()))
            .fold(timeout, Timestamp::min);
        if !plan.is_due(due_at, now) {
            return Vec::new();
        }
    }

    let status = HoldStatus {
        phase: Phase::Completed,
        completed_at: Some(now),
        ..hold.status.clone()
    };
    vec![Action::update(hold, status)]
}

/// Completes a released hold whose pod was not evicted, once its drain is over. If the node's removal triggers
/// proactive handovers, the hold remains released until that removal has been canceled, which
/// prevents another one.
fn complete_if_not_evicted(
    input: &Input<'_>,
    hold: &HoldView,
    victim: &PodView,
    plan: &mut Plan,
) -> Vec<Action> {
    if victim.terminating {
        return Vec::new();
    }

    let is_removal_canceled =
        !is_node_triggering(input, hold) || hold.status.node_removal_canceled_at.is_some();
    // The default policy holds a pod only on a node with a removal signal.
    let depends_on_signal = input.protected().is_some_and(|cx| {
        cx.settings.trigger == Trigger::OnNodeRemoval
            || (cx.settings.is_default_policy() && !cx.workload.has_removal_signal(victim))
    });
    let has_failed = hold.status.outcome.is_some_and(Outcome::is_failure);

    let mut status = hold.status.clone();
    if is_drain_over(input, hold, plan) {
        status = with_remark(
            &status,
            "the pod was not evicted, so its next eviction starts a new hold",
        );
        if is_removal_canceled {
            status.phase = Phase::Completed;
            status.completed_at = Some(input.now);
        }
    } else if is_removal_canceled && depends_on_signal && has_failed {
        // Record this now, because the node may be marked for removal again before the drain ends.
        status = with_node_removal_canceled(&status, input.now);
    }

    if status == hold.status {
        return Vec::new();
    }
    vec![Action::update(hold, status)]
}

/// Records that the hold's node is no longer being removed. Keeps the time of an earlier record.
fn with_node_removal_canceled(status: &HoldStatus, now: Timestamp) -> HoldStatus {
    HoldStatus {
        node_removal_canceled_at: status.node_removal_canceled_at.or(Some(now)),
        ..status.clone()
    }
}

/// Archives or deletes a completed hold when that is due. The hold is kept while its pod's drain continues, because it
/// records the release, and while the default policy needs it to estimate a startup.
fn delete_after_ttl(
    input: &Input<'_>,
    hold: &HoldView,
    victim: Option<&PodView>,
    plan: &mut Plan,
) -> Vec<Action> {
    if victim.is_some() && !is_drain_over(input, hold, plan) {
        return Vec::new();
    }
    if let Some(cx) = input.protected()
        && cx.settings.is_default_policy()
        && startup::depends_on(cx.workload, hold)
    {
        return Vec::new();
    }

    let (due_at, write) = history::next_write(hold, victim.is_some(), input.rules.history_ttl);
    if !plan.is_due(due_at, input.now) {
        return Vec::new();
    }
    vec![write]
}
