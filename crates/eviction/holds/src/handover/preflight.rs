//! The checks before a workload's first replacement is started. They need facts that are not cached.

use super::plan::Input;
use super::situation::Workload;
use super::{churn, default_policy, method, proactive};
use crate::action::Action;
use crate::policy::Settings;
use crate::view::hold::{HoldView, Phase};
use crate::view::{PodView, Strategy};

/// What must be read before a handover starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreflightQuery {
    /// The write to try as a dry run.
    pub first_write: Option<Action>,
    /// The name of a pod that uses as much quota as the extra pod would.
    pub quota_sample: Option<String>,
    pub needs_karpenter_version: bool,
}

/// The result of a [`PreflightQuery`]. The default is that nothing prevents the handover.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Preflight {
    pub is_first_write_rejected: bool,
    /// Why a quota would reject the extra pod once the pods that it lacks now have returned.
    pub quota_rejection: Option<String>,
    /// Karpenter ignores a duration in `do-not-disrupt`.
    pub is_karpenter_outdated: bool,
}

/// Returns what must be read before the new holds can be decided, or `None` if that is known or nothing is needed.
pub(super) fn query(input: &Input<'_>) -> Option<PreflightQuery> {
    let (workload, settings) = input.protected_workload()?;
    let has_new_hold = input
        .open_holds()
        .any(|hold| hold.status.phase == Phase::Pending);
    if input.preflight.is_some() || !has_new_hold {
        return None;
    }

    let has_begun = input
        .open_holds()
        .any(|hold| proactive::has_begun(hold, workload));
    let must_fit_quota = default_policy::must_do_no_harm(workload) && !has_begun;
    let sample = quota_sample(workload).filter(|_| must_fit_quota);

    let query = PreflightQuery {
        first_write: method::write_to_try(input, workload, settings),
        quota_sample: sample.map(|pod| pod.name.to_string()),
        needs_karpenter_version: churn::needs_karpenter_version(input, workload, settings),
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
pub(super) fn harm(
    input: &Input<'_>,
    workload: &Workload<'_>,
    settings: &Settings,
    hold: &HoldView,
    victim: &PodView,
) -> Option<String> {
    let quota_rejection = input
        .preflight
        .and_then(|preflight| preflight.quota_rejection.as_ref());
    if let Some(why) = quota_rejection {
        return Some(format!(
            "a replacement would take the quota that other pods need; raise the quota by one pod: {why}"
        ));
    }
    churn::reason_to_skip(input, workload, settings, hold, victim)
}
