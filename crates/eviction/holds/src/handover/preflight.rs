//! The checks that a handover does no harm, above all before it starts. They need facts that are not cached.

use super::plan::{Context, Input, PreflightQuery};
use super::situation::Workload;
use super::{churn, method, proactive};
use crate::view::hold::HoldView;
use crate::view::{PodView, Strategy};

/// Returns what must be read before the open holds can be decided, or `None` if that is known or nothing is needed.
pub(super) fn query(input: &Input<'_>) -> Option<PreflightQuery> {
    let cx = input.protected()?;
    let workload = cx.workload;
    if input.preflight.is_some() || input.open_holds().next().is_none() {
        return None;
    }

    let has_begun = input
        .open_holds()
        .any(|hold| proactive::has_begun(hold, workload));
    let must_fit_quota = workload.must_do_no_harm() && !has_begun;
    let sample = quota_sample(workload).filter(|_| must_fit_quota);

    // The check at the start covers one extra pod. A rollout can add a second one.
    let replicas = workload.deployment.replicas.unsigned_abs() as usize;
    let has_grown = has_begun && workload.active_pods().count() > replicas + 1;

    let query = PreflightQuery {
        first_write: method::write_to_try(cx),
        quota_sample: sample.map(|pod| pod.name.to_string()),
        checks_members: workload.must_do_no_harm() && has_grown,
        needs_karpenter_version: churn::needs_karpenter_version(cx),
    };
    (query != PreflightQuery::default()).then_some(query)
}

/// Returns the pod whose quota a handover needs a second time. Returns `None` if a handover needs no extra pod, or if the
/// workload has an extra pod now, whose quota is about to be freed.
pub fn quota_sample<'a>(workload: &Workload<'a>) -> Option<&'a PodView> {
    let pods = workload
        .pods
        .iter()
        .filter(|pod| !pod.is_finished())
        .count();
    let deployment = workload.deployment;
    let is_surged = deployment.surge.is_some() || deployment.autoscaler_surge.is_some();
    let has_extra_pod =
        is_surged || usize::try_from(deployment.replicas).is_ok_and(|replicas| pods > replicas);
    if deployment.strategy == Strategy::Recreate || has_extra_pod {
        return None;
    }

    workload
        .active_pods()
        .min_by_key(|pod| (pod.created_at, &pod.name))
}

/// Returns the harm that starting this handover would do.
pub(super) fn harm(cx: Context<'_>, hold: &HoldView, victim: &PodView) -> Option<String> {
    if let Some(preflight) = cx.input.preflight
        && let Some(why) = &preflight.quota_rejection
    {
        return Some(format!(
            "a quota has no room for a replacement; raise it by one pod: {why}"
        ));
    }
    churn::reason_to_skip(cx, hold, victim)
}

/// Returns the harm that the extra pods of a handover and a rollout do together.
pub(super) fn harm_of_rollout(input: &Input<'_>) -> Option<String> {
    let why = input.preflight?.member_rejection.as_ref()?;
    Some(format!(
        "the replacement and a rollout take the quota that other pods need; raise the quota by one pod: {why}"
    ))
}
