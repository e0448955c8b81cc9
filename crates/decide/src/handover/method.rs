//! Determines the method of a handover that is in progress.
//!
//! [`crate::policy::protection`] chooses a method from the workload's spec. This module adds what only the pods and the
//! holds show. `Auto` falls back to another method once, if its first write is rejected or reverted. The fallback is
//! stored in the holds, so that the webhook and a new leader continue with it.
//!
//! # Active holds
//!
//! - `SwitchingMethod`: The first write of `handover: Auto` was rejected or reverted, so Belay continues with the method
//!   in `status.method`.

use std::borrow::Cow;

use super::plan::{Input, Plan};
use super::situation::Workload;
use crate::action::Action;
use crate::policy::{AutoReason, Mode, Protection, Settings, default_mode};
use crate::view::PodView;
use crate::view::hold::{HoldStatus, HoldView};

/// The reason of a hold whose method has just changed.
pub const SWITCHING: &str = "SwitchingMethod";

/// The reasons that are stored in a hold, because nothing else shows them later.
const FALLBACKS: [AutoReason; 2] = [AutoReason::WriteRejected, AutoReason::Reverted];

/// Returns the protection with the method that applies to these open holds.
pub fn current<'a, 'h>(
    workload: &Workload<'_>,
    protection: &'a Protection,
    open_holds: impl Iterator<Item = &'h HoldView> + Clone,
) -> Cow<'a, Protection> {
    let settings = &protection.settings;
    let changed = settings
        .is_auto
        .then(|| change_during_hold(workload, settings, open_holds))
        .flatten();
    let (mut mode, auto_reason) = changed.unwrap_or((settings.mode, settings.auto_reason));
    // The other methods would count a detached pod as a pod of its ReplicaSet.
    if workload.active_pods().any(PodView::is_detached) {
        mode = Mode::Detach;
    }
    if (mode, auto_reason) == (settings.mode, settings.auto_reason) {
        return Cow::Borrowed(protection);
    }
    Cow::Owned(Protection {
        settings: Settings {
            mode,
            auto_reason,
            ..settings.clone()
        },
        ..protection.clone()
    })
}

/// Returns the method that `Auto` uses instead of the one in `settings`, with the reason.
fn change_during_hold<'h>(
    workload: &Workload<'_>,
    settings: &Settings,
    mut open_holds: impl Iterator<Item = &'h HoldView> + Clone,
) -> Option<(Mode, Option<AutoReason>)> {
    let deployment = workload.deployment;
    if let Some(fallback) = open_holds.clone().find_map(fallback_of) {
        return Some((fallback.0, Some(fallback.1)));
    }
    if settings.mode != Mode::Detach {
        return None;
    }
    // A restart that has begun continues, also after an upgrade from a version that chose it first.
    if open_holds
        .clone()
        .any(|hold| deployment.record_for(hold).is_some())
    {
        return Some((Mode::Restart, None));
    }
    let shortens =
        open_holds.any(|hold| shortens_grace_period(workload, hold.spec.grace_period_seconds));
    (shortens && settings.auto_reason == Some(AutoReason::Preferred))
        .then_some((Mode::Detach, Some(AutoReason::GracePeriod)))
}

/// Returns whether an eviction with this grace period would stop the pod sooner than its template allows.
pub fn shortens_grace_period(workload: &Workload<'_>, requested: Option<i64>) -> bool {
    let own = workload.deployment.template.grace_period_seconds;
    requested
        .zip(own)
        .is_some_and(|(requested, own)| requested < own)
}

fn fallback_of(hold: &HoldView) -> Option<(Mode, AutoReason)> {
    hold.status.method.zip(
        FALLBACKS
            .into_iter()
            .find(|reason| reason.as_str() == hold.status.method_reason),
    )
}

fn supports(workload: &Workload<'_>, settings: &Settings, mode: Mode) -> bool {
    workload
        .supported(&Settings {
            mode,
            ..settings.clone()
        })
        .is_ok()
}

/// Returns the plan that switches the open holds to another method, if `plan` shows that the current one has failed.
pub(super) fn fall_back(
    input: &Input<'_>,
    workload: &Workload<'_>,
    settings: &Settings,
    plan: &Plan,
) -> Option<Plan> {
    let has_fallen_back = settings
        .auto_reason
        .is_some_and(|reason| FALLBACKS.contains(&reason));
    if !settings.is_auto || has_fallen_back || workload.active_pods().any(PodView::is_detached) {
        return None;
    }
    let mut statuses = input
        .open_holds()
        .map(|hold| plan.status_of(hold))
        .filter(|it| !it.phase.is_released());
    let renews_surge = |action: &Action| matches!(action, Action::Surge { record: Some(record), .. } if record.renewed);
    // A rejected replacement pod would be rejected with any method, so only Belay's own write counts.
    let is_rejected = |status: &HoldStatus| input.refused.is_some() && status.is_refused();
    let reason = if statuses.clone().any(is_rejected) {
        AutoReason::WriteRejected
    } else if statuses.any(|status| status.reverted_at.is_some())
        || plan.sequences.iter().flatten().any(renews_surge)
    {
        AutoReason::Reverted
    } else {
        return None;
    };
    let mode = if settings.mode == Mode::Detach {
        default_mode(workload.deployment)
    } else {
        Mode::Detach
    };
    if !supports(workload, settings, mode) {
        return None;
    }
    let switch = |hold: &HoldView| {
        let message = format!(
            "switching to handover: {}, because {}",
            mode.as_str(),
            reason.describe()
        );
        let status = HoldStatus {
            method: Some(mode),
            method_reason: reason.as_str().to_owned(),
            from_revision: None,
            restarted_at: None,
            reverted_at: None,
            ..hold.status.waiting(SWITCHING, message, false, input.now)
        };
        vec![Action::UpdateHold {
            hold: hold.object(),
            status,
        }]
    };
    Some(Plan {
        sequences: input.open_holds().map(switch).collect(),
        ..Plan::default()
    })
}

/// Adds the method and its reason to the plan's updates of open holds.
pub(super) fn record(input: &Input<'_>, plan: &mut Plan) {
    let Some(Protection { settings, .. }) = input.protection else {
        return;
    };
    for action in plan.sequences.iter_mut().flatten() {
        if let Action::UpdateHold { hold, status } = action
            && input.open_holds().any(|open| open.uid == hold.uid)
            && (status.method != Some(settings.mode)
                || FALLBACKS.map(Some).contains(&settings.auto_reason))
        {
            status.method = Some(settings.mode);
            settings
                .method_reason()
                .clone_into(&mut status.method_reason);
        }
    }
}

#[cfg(test)]
mod tests;
