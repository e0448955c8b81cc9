//! Limits the length of the messages in the ConsolidationPlan.

use belay_api::consolidation_plan::Published;

/// A message can quote input of any length, such as a value in the instance types ConfigMap.
const MAX_MESSAGE_BYTES: usize = 2048;

pub(super) fn limit_lengths(
    Published {
        plan,
        savings,
        kept_by,
        ..
    }: &mut Published,
) {
    let obstacles = plan.lanes.iter_mut().flat_map(|lane| &mut lane.obstacles);
    obstacles.for_each(|obstacle| limit_length(&mut obstacle.message));
    plan.excluded
        .iter_mut()
        .for_each(|excluded| limit_length(&mut excluded.message));
    plan.diagnosis.iter_mut().for_each(limit_length);
    plan.unread
        .iter_mut()
        .for_each(|unread| limit_length(&mut unread.message));
    kept_by
        .iter_mut()
        .map(|blocker| &mut blocker.message)
        .for_each(limit_length);
    for warning in &mut savings.warnings {
        limit_length(&mut warning.message);
        warning
            .objects
            .truncate(belay_plan_types::Warning::MAX_OBJECTS);
    }
    savings
        .blockers
        .iter_mut()
        .flat_map(|blocker| [&mut blocker.message, &mut blocker.fix])
        .for_each(limit_length);
    for node in &mut savings.nodes {
        node.message.iter_mut().for_each(limit_length);
        if let Some(autoscaler) = &mut node.autoscaler {
            autoscaler
                .fix
                .iter_mut()
                .chain([&mut autoscaler.message])
                .for_each(limit_length);
        }
    }
    limit_length(&mut savings.prices.message);
}

fn limit_length(message: &mut String) {
    message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
}
