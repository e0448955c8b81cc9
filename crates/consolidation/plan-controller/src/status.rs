//! Pure functions that build the ConsolidationPlan's status and decide whether it must be written.
//!
//! A command is a set of nodes to remove, plus at most one replacement node. A lane is a group of candidate nodes that
//! is searched separately, such as the whole cluster or one pool.

#[cfg(test)]
mod tests;

use crate::resource::{Published, Total};
use belay_messages::WarningReason;
use belay_plan::{HourlyPrice, KeptBy, Plan, Savings};
use serde_json::{Map, Value};

use super::messages;
use super::truncate::{commands, truncate};

/// Converts a plan to its published form, which is limited in size.
pub(super) fn published(
    plan: Plan,
    savings: Savings,
    kept_by: Vec<KeptBy>,
    max_bytes: usize,
) -> Published {
    let total = total(&plan);
    let mut published = Published {
        plan,
        savings,
        total,
        kept_by,
        left_out: None,
    };

    messages::limit_lengths(&mut published);
    truncate(&mut published, max_bytes);
    published
}

/// Returns the total savings of all commands, if known, and the number of nodes that they remove.
fn total(plan: &Plan) -> Total {
    Total {
        nodes: commands(plan).map(|command| command.nodes.len()).sum(),
        savings_per_hour: commands(plan).map(|command| command.savings_per_hour).sum(),
    }
}

/// Returns whether `new` timed out without improving on `old`, a plan for the same cluster state.
///
/// Searches that time out start from a different lane each time, so their results would otherwise keep changing.
pub(super) fn is_no_better(old: &Plan, new: &Plan) -> bool {
    let score = |plan: &Plan| {
        let savings = commands(plan).filter_map(|command| command.savings_per_hour);
        (savings.sum::<HourlyPrice>(), total(plan).nodes)
    };
    let has_timed_out = new.next_lane.is_some();
    has_timed_out && score(new) <= score(old)
}

/// Returns whether the search for `new` timed out without improving on `old`, a target for the same cluster state.
pub(super) fn is_no_cheaper(old: &Savings, new: &Savings) -> bool {
    let cost = |savings: &Savings| savings.target.cost_per_hour.after;
    let has_timed_out = new
        .warnings
        .iter()
        .any(|warning| warning.reason == WarningReason::SearchTimedOut);
    has_timed_out && cost(new) >= cost(old)
}

/// Returns the merge patch from the stored status to `new`, or `None` if they differ only in the timestamp and in the
/// counts of searched node sets and omitted obstacles. The patch includes only fields that one of the two plans has.
pub(super) fn patch(stored: &Map<String, Value>, new: &Published) -> Option<Map<String, Value>> {
    let Ok(Value::Object(new)) = serde_json::to_value(new) else {
        return None;
    };
    if without_volatile_fields(stored.clone()) == without_volatile_fields(new.clone()) {
        return None;
    }
    Some(replacement_patch(stored, new))
}

fn without_volatile_fields(mut plan: Map<String, Value>) -> Map<String, Value> {
    plan.remove("plannedFor");
    if let Some(Value::Array(lanes)) = plan.get_mut("lanes") {
        for lane in lanes.iter_mut().filter_map(Value::as_object_mut) {
            lane.retain(|key, _| key != "sets" && key != "obstaclesLeftOut");
        }
    }
    plan
}

/// Builds a merge patch that replaces `old` with `new`, by setting removed fields to `null`.
fn replacement_patch(old: &Map<String, Value>, mut new: Map<String, Value>) -> Map<String, Value> {
    for (key, old_value) in old {
        let new_value = new.entry(key).or_insert(Value::Null);
        if let (Value::Object(old_fields), Value::Object(new_fields)) = (old_value, new_value) {
            *new_fields = replacement_patch(old_fields, std::mem::take(new_fields));
        }
    }
    new
}

/// Returns the pool blockers that the stored plan does not list, so that each is reported once across leaders.
pub(super) fn new_blockers<'a>(stored: &Map<String, Value>, new: &'a Published) -> Vec<&'a KeptBy> {
    let stored_blockers = stored
        .get("keptBy")
        .and_then(Value::as_array)
        .map_or(&[][..], Vec::as_slice);
    let is_stored = |blocker: &KeptBy| {
        stored_blockers
            .iter()
            .any(|entry| entry["nodePool"] == blocker.node_pool && entry["by"] == blocker.by)
    };
    new.kept_by
        .iter()
        .filter(|blocker| !is_stored(blocker))
        .collect()
}
