//! Releases the holds that the default policy no longer needs, such as those behind a workload's first handover.

use std::ops::ControlFlow;

use super::hold_status::release;
use super::plan::{Input, Plan};
use super::situation::Workload;
use super::{default_policy, proactive};
use crate::answer::Allowed;
use crate::policy::Settings;
use crate::view::hold::Outcome;

/// Releases each such hold whose handover has not started. Breaks if it released any, so that none of them starts one.
///
/// The webhook holds the pod again if the reason no longer applies at the next request.
pub(super) fn release_holds(
    input: &Input<'_>,
    workload: &Workload<'_>,
    settings: &Settings,
    plan: &mut Plan,
) -> ControlFlow<()> {
    let mut flow = ControlFlow::Continue(());
    for (hold, victim) in input.holds.iter().copied() {
        let Some(victim) = victim.filter(|victim| victim.is_active()) else {
            continue;
        };
        if hold.status.phase.is_released() || proactive::has_begun(hold, workload) {
            continue;
        }

        let why = match default_policy::exemption(workload, settings, victim, input.now) {
            None => continue,
            Some(Allowed::NoRemovalSignal) => "the pod's node has no removal signal",
            Some(Allowed::LeftToBudget) => "a PodDisruptionBudget protects the last pod",
            Some(_) => "another pod is available on a node that is not being removed",
        };
        plan.add(release(hold, Outcome::NotNeeded, why.to_owned(), input.now));
        flow = ControlFlow::Break(());
    }
    flow
}
