//! Reports a workload's last available pod whose replacement does not become ready. [`super::wait`] keeps that pod.
//!
//! # Events
//!
//! - `ReplacementFailing` (Warning, Hold, workload): The replacement of the workload's last available pod makes no
//!   progress. Belay keeps the old pod until the deadline in the message. Follow the runbook for
//!   `BelayReplacementFailing`.

#[cfg(test)]
mod tests;

use jiff::Timestamp;

use super::plan::Plan;
use super::progress::Handover;
use super::situation::Workload;
use super::startup;
use crate::action::{Action, Event};
use crate::answer::format_time;
use crate::time::LONGEST_STARTUP;
use crate::view::PodView;
use crate::view::hold::{HoldView, WaitReason};

/// Returns whether the hold continues without progress, only because its pod is the last.
pub(super) fn is_stalled(hold: &HoldView) -> bool {
    let wait = hold.status.wait;
    wait.is_some_and(|wait| wait.reason == WaitReason::LastPod)
}

/// Emits `ReplacementFailing` if the hold of a last pod has made progress so far, and now continues for another reason.
pub(super) fn report_stall(
    handover: &Handover<'_>,
    hold: &HoldView,
    reason: WaitReason,
    plan: &mut Plan,
    now: Timestamp,
) {
    let has_stalled = reason != WaitReason::Progress
        && hold
            .status
            .wait
            .is_some_and(|stored| stored.reason == WaitReason::Progress);
    if !has_stalled || !handover.is_last_pod || handover.awaited.pod().is_none() {
        return;
    }

    let note = format!(
        "Keeping pod {}, the last available pod, until {} at the latest: {}{}",
        hold.spec.victim_name,
        format_time(hold.spec.deadline, now),
        handover.awaited.describe(handover.workload),
        handover.awaited.lock_hint()
    );
    let event = Event::for_hold(hold, "ReplacementFailing", "Hold", note);
    plan.add(vec![Action::Event(event.warning())]);
}

/// Returns whether the workload's only ready pod has waited for five minutes, and no slow start explains that.
///
/// The reason of the hold is not enough. Nodes that launch and never join, for example, remain `Progress`.
pub fn has_waited_too_long(
    workload: &Workload<'_>,
    hold: &HoldView,
    victim: &PodView,
    now: Timestamp,
) -> bool {
    let others = || workload.active_pods().filter(|pod| pod.uid != victim.uid);
    if hold.status.phase.is_released() || others().any(|pod| pod.ready_since.is_some()) {
        return false;
    }

    let expected = startup::expected(workload, victim, now);
    let is_starting = others().any(|pod| {
        let starting = pod.startup.underway().filter(|it| !it.is_failing);
        pod.node.is_some() && starting.is_some_and(|it| now.duration_since(it.since) < expected)
    });
    !is_starting && now.duration_since(hold.spec.requested_at) >= LONGEST_STARTUP
}
