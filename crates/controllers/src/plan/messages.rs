//! Adapts the plan's messages for the ConsolidationPlan. They are written for `belay plan` and name its flags, but the
//! controller is configured with Helm values.

#[cfg(test)]
mod tests;

use belay_api::consolidation_plan::Published;

/// A message can quote input of any length, such as a value in the instance types ConfigMap.
const MAX_MESSAGE_BYTES: usize = 2048;

/// The flags of `belay plan` and their Helm values. If one flag starts with another, the longer one comes first.
const HELM_VALUES: [(&str, &str); 9] = [
    ("--instance-types FILE", "consolidation.instanceTypes"),
    ("--instance-types", "consolidation.instanceTypes"),
    ("--prices FILE", "consolidation.instanceTypes"),
    ("--prices", "consolidation.instanceTypes"),
    ("--group-label", "consolidation.groupLabel"),
    ("--deadline", "consolidation.deadline"),
    ("--min-savings", "consolidation.minSavings"),
    ("--preferences", "consolidation.preferences"),
    ("--feature-gates SpotToSpotConsolidation", "consolidation.spotToSpot"),
];

/// Replaces flags with Helm values in every message, and limits its length.
pub(super) fn adapt_all(Published { plan, savings, kept_by, .. }: &mut Published) {
    let obstacles = plan.lanes.iter_mut().flat_map(|lane| &mut lane.obstacles);
    obstacles.for_each(|obstacle| adapt(&mut obstacle.message));
    plan.excluded.iter_mut().for_each(|excluded| adapt(&mut excluded.message));
    plan.diagnosis.iter_mut().for_each(adapt);
    plan.unread.iter_mut().for_each(|unread| adapt(&mut unread.message));
    kept_by.iter_mut().map(|blocker| &mut blocker.message).for_each(adapt);
    savings.warnings.iter_mut().for_each(|warning| adapt(&mut warning.message));
    savings.blockers.iter_mut().flat_map(|blocker| [&mut blocker.message, &mut blocker.fix]).for_each(adapt);
    for node in &mut savings.nodes {
        node.message.iter_mut().for_each(adapt);
        if let Some(autoscaler) = &mut node.autoscaler {
            autoscaler.fix.iter_mut().chain([&mut autoscaler.message]).for_each(adapt);
        }
    }
    adapt(&mut savings.prices.message);
}

fn adapt(message: &mut String) {
    for (flag, value) in HELM_VALUES {
        if message.contains(flag) {
            *message = message
                .replace(&format!("Pass {flag}"), &format!("Set {value}"))
                .replace(&format!("pass {flag}"), &format!("set {value}"))
                .replace(flag, value);
        }
    }
    message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
}
