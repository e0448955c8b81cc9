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

use jiff::Timestamp;

use super::plan::{Input, Plan};
use super::proactive;
use super::situation::Workload;
use crate::action::Action;
use crate::drain::is_unrequested;
use crate::policy::{AutoReason, Mode, Protection, Settings, default_mode};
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
    let change = if settings.is_auto {
        change_during_hold(workload, settings, open_holds)
    } else {
        None
    };
    let (mut mode, auto_reason) = change.unwrap_or((settings.mode, settings.auto_reason));

    // The other methods would count a detached pod as a pod of its ReplicaSet.
    if workload.has_detached_pod() {
        mode = Mode::Detach;
    }

    if mode == settings.mode && auto_reason == settings.auto_reason {
        return Cow::Borrowed(protection);
    }
    let mut changed = protection.clone();
    changed.settings.mode = mode;
    changed.settings.auto_reason = auto_reason;
    Cow::Owned(changed)
}

/// Returns the method and the reason that the open holds impose on `Auto`, or `None` if those in `settings` apply.
fn change_during_hold<'h>(
    workload: &Workload<'_>,
    settings: &Settings,
    mut open_holds: impl Iterator<Item = &'h HoldView> + Clone,
) -> Option<(Mode, Option<AutoReason>)> {
    if let Some((mode, reason)) = open_holds.clone().find_map(fallback_of) {
        return Some((mode, Some(reason)));
    }
    if settings.mode != Mode::Detach {
        return None;
    }

    // A restart that has started continues, even after an upgrade from a Belay version that preferred Restart.
    let has_restarted = open_holds
        .clone()
        .any(|hold| workload.deployment.record_for(hold).is_some());
    if has_restarted {
        return Some((Mode::Restart, None));
    }

    let has_short_grace_period =
        open_holds.any(|hold| shortens_grace_period(workload, hold.spec.grace_period_seconds));
    if has_short_grace_period && settings.auto_reason == Some(AutoReason::Preferred) {
        return Some((Mode::Detach, Some(AutoReason::GracePeriod)));
    }
    None
}

/// Returns whether an eviction with this grace period would stop the pod sooner than its template allows.
pub fn shortens_grace_period(workload: &Workload<'_>, requested: Option<i64>) -> bool {
    let own = workload.deployment.template.grace_period_seconds;
    requested
        .zip(own)
        .is_some_and(|(requested, own)| requested < own)
}

/// Returns the method that the hold has fallen back to, with the reason.
fn fallback_of(hold: &HoldView) -> Option<(Mode, AutoReason)> {
    let mode = hold.status.method?;
    let reason = FALLBACKS
        .into_iter()
        .find(|reason| reason.as_str() == hold.status.method_reason)?;
    Some((mode, reason))
}

fn has_fallen_back(settings: &Settings) -> bool {
    settings
        .auto_reason
        .is_some_and(|reason| FALLBACKS.contains(&reason))
}

fn supports(workload: &Workload<'_>, settings: &Settings, mode: Mode) -> bool {
    let with_mode = Settings {
        mode,
        ..settings.clone()
    };
    workload.supported(&with_mode).is_ok()
}

/// Returns the plan that switches the open holds to another method, if `plan` shows that the current one has failed.
/// Only `Auto` falls back, at most once, and only to a method that the workload supports.
pub(super) fn fall_back(
    input: &Input<'_>,
    workload: &Workload<'_>,
    settings: &Settings,
    plan: &Plan,
) -> Option<Plan> {
    if !settings.may_fall_back() || has_fallen_back(settings) || workload.has_detached_pod() {
        return None;
    }
    let has_protected_pod = input.holds.iter().any(|(hold, victim)| {
        is_unrequested(hold)
            && victim.is_some_and(|pod| proactive::requires_detach(settings, pod, input.now))
    });
    if has_protected_pod {
        return None;
    }
    let reason = failure_of_method(input, plan)?;

    let mode = if settings.mode == Mode::Detach {
        default_mode(workload.deployment)
    } else {
        Mode::Detach
    };
    if !supports(workload, settings, mode) {
        return None;
    }

    let sequences = input
        .open_holds()
        .map(|hold| vec![switch_method(hold, mode, reason, input.now)])
        .collect();
    Some(Plan {
        sequences,
        ..Plan::default()
    })
}

/// Returns how the current method has failed, based on the status that the open holds have after `plan`.
fn failure_of_method(input: &Input<'_>, plan: &Plan) -> Option<AutoReason> {
    let mut statuses = input
        .open_holds()
        .map(|hold| plan.status_of(hold))
        .filter(|status| !status.phase.is_released());

    // A rejected replacement pod would be rejected with any method, so only Belay's own write counts.
    if input.refused.is_some() && statuses.clone().any(HoldStatus::is_refused) {
        return Some(AutoReason::WriteRejected);
    }

    let was_reverted =
        statuses.any(|status| status.reverted_at.is_some()) || plan.actions().any(renews_surge);
    was_reverted.then_some(AutoReason::Reverted)
}

fn renews_surge(action: &Action) -> bool {
    matches!(action, Action::Surge { record: Some(record), .. } if record.renewed)
}

/// Returns the update that stores the new method in the hold, and clears the progress of the old one.
fn switch_method(hold: &HoldView, mode: Mode, reason: AutoReason, now: Timestamp) -> Action {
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
        ..hold.status.waiting(SWITCHING, message, false, now)
    };
    Action::UpdateHold {
        hold: hold.object(),
        status,
    }
}

/// Adds the method and its reason to the plan's updates of open holds.
pub(super) fn record(input: &Input<'_>, plan: &mut Plan) {
    let Some(Protection { settings, .. }) = input.protection else {
        return;
    };

    for action in plan.actions_mut() {
        let Action::UpdateHold { hold, status } = action else {
            continue;
        };
        let is_open = input.open_holds().any(|open| open.uid == hold.uid);
        if is_open && (status.method != Some(settings.mode) || has_fallen_back(settings)) {
            status.method = Some(settings.mode);
            settings
                .method_reason()
                .clone_into(&mut status.method_reason);
        }
    }
}

#[cfg(test)]
mod tests;
