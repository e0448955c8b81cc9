//! Completes released holds, and archives or deletes completed ones.

use jiff::{SignedDuration, Timestamp};

use super::hold_status::{is_drain_over, with_remark};
use super::plan::{Input, Plan};
use super::progress::later;
use super::{proactive, revisions, startup};
use crate::action::Action;
use crate::history;
use crate::policy::{Mode, Trigger};
use crate::view::PodView;
use crate::view::hold::{HoldStatus, HoldView, Outcome, Phase};

/// How long a released hold waits for its workload to become available before it is completed anyway. The held pod is
/// gone by then, and recovery is up to the Deployment.
const RECOVERY_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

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
        (_, None) => complete_after_recovery(input, hold, plan),
    }
}

/// Completes a released hold whose pod is gone, once another pod is available. After a restart, that must be a pod of the
/// newest revision, because the restart can still need a rollback.
fn complete_after_recovery(input: &Input<'_>, hold: &HoldView, plan: &mut Plan) -> Vec<Action> {
    let now = input.now;
    if let Some(workload) = input.workload
        && workload.deployment.replicas > 0
    {
        let released_at = hold.status.released_at.unwrap_or(now);
        let pods: Vec<&PodView> = match hold.status.method {
            Some(Mode::Detach | Mode::Scale) => workload.active_pods().collect(),
            Some(Mode::Restart) | None => workload.newest_pods().collect(),
        };
        let due_at = pods
            .iter()
            .filter_map(|pod| pod.available_at(workload.min_ready_seconds()))
            .fold(later(released_at, RECOVERY_TIMEOUT), Timestamp::min);
        if now < due_at {
            plan.wake(due_at);
            return Vec::new();
        }
    }

    let status = HoldStatus {
        phase: Phase::Completed,
        completed_at: Some(now),
        ..hold.status.clone()
    };
    vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }]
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

    let is_removal_canceled = !proactive::is_triggered_by_node(input, &hold.spec.victim_node)
        || hold.status.node_removal_canceled_at.is_some();
    let starts_on_node_removal = input
        .protection
        .is_some_and(|protection| protection.settings.trigger == Trigger::OnNodeRemoval);
    // The default policy holds a pod only on a node with a removal signal.
    let has_lost_signal = input
        .protected_workload()
        .is_some_and(|(workload, settings)| {
            settings.is_default_policy() && !workload.has_removal_signal(victim)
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
    } else if is_removal_canceled && (starts_on_node_removal || has_lost_signal) && has_failed {
        // Record this now, because the node may be marked for removal again before the drain ends.
        status = with_node_removal_canceled(&status, input.now);
    }

    if status == hold.status {
        return Vec::new();
    }
    vec![Action::UpdateHold {
        hold: hold.object(),
        status,
    }]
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
    if let Some((workload, settings)) = input.protected_workload()
        && settings.is_default_policy()
        && startup::depends_on(workload, hold)
    {
        return Vec::new();
    }

    let (due_at, write) = history::next_write(hold, victim.is_some(), input.rules.history_ttl);
    if input.now < due_at {
        plan.wake(due_at);
        return Vec::new();
    }
    vec![write]
}
