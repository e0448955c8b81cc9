//! Limits the length of the messages in the ConsolidationPlan.

use crate::resource::Published;
use belay_messages::Warning;
use belay_plan::{Plan, Savings};

/// A message can quote input of any length, such as a value in the instance types ConfigMap.
const MAX_MESSAGE_BYTES: usize = 2048;

pub(super) fn limit_lengths(published: &mut Published) {
    limit_in_plan(&mut published.plan);
    for blocker in &mut published.kept_by {
        limit_length(&mut blocker.message);
    }
    limit_in_savings(&mut published.savings);
}

fn limit_in_plan(plan: &mut Plan) {
    for obstacle in plan.lanes.iter_mut().flat_map(|lane| &mut lane.obstacles) {
        limit_length(&mut obstacle.message);
    }
    for excluded in &mut plan.excluded {
        limit_length(&mut excluded.message);
    }
    for line in &mut plan.diagnosis {
        limit_length(line);
    }
    for unread in &mut plan.unread {
        limit_length(&mut unread.message);
    }
}

fn limit_in_savings(savings: &mut Savings) {
    for warning in &mut savings.warnings {
        limit_length(&mut warning.message);
        warning.objects.truncate(Warning::MAX_OBJECTS);
    }

    for blocker in &mut savings.blockers {
        limit_length(&mut blocker.message);
        limit_length(&mut blocker.fix);
    }

    for node in &mut savings.nodes {
        if let Some(message) = &mut node.message {
            limit_length(message);
        }
        if let Some(autoscaler) = &mut node.autoscaler {
            limit_length(&mut autoscaler.message);
            if let Some(fix) = &mut autoscaler.fix {
                limit_length(fix);
            }
        }
    }

    limit_length(&mut savings.prices.message);
}

fn limit_length(message: &mut String) {
    message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
}
