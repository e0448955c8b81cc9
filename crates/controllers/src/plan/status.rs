//! Pure functions that build the ConsolidationPlan's status and decide whether it must be written.
//!
//! A command is a set of nodes to remove, plus at most one replacement node. A lane is a group of candidate nodes that
//! is searched separately, such as the whole cluster or one pool.

#[cfg(test)]
mod tests;

use belay_simulate::plan::{CommandReport, KeptBy, Plan, TIME_WAS_UP};
use serde::Serialize;
use serde_json::{Map, Value};

use belay_api::consolidation_plan::{OmittedCounts, Published, Total};

/// Maximum size of a plan in bytes. It keeps the object below 256 KiB, including metadata and execution status.
const MAX_PLAN_BYTES: usize = 200 << 10;

/// A list that can be truncated, in the plan itself or in each command or lane.
#[derive(Clone, Copy)]
enum List {
    Excluded,
    Obstacles,
    Moves,
    InstanceTypes,
    Further,
    Lanes,
    Nodes,
    Diagnosis,
    KeptBy,
}

/// Converts a plan to its published form. While the result is too large, the largest list is halved.
pub(super) fn published(plan: &Plan, kept_by: Vec<KeptBy>) -> Published {
    let (savings, nodes) = totals(plan);
    let savings_per_hour = savings.map(|savings| format!("{:.4}", savings.abs()));
    let (total, blocker_count) = (Total { nodes, savings_per_hour }, kept_by.len());
    let mut truncated = Published { plan: plan.clone(), total, kept_by, left_out: None };
    let mut is_truncated = false;
    while size(&truncated) > MAX_PLAN_BYTES {
        let lists = List::ALL.into_iter().map(|list| (list.bytes(&truncated), list));
        let Some((1.., list)) = lists.max_by_key(|(bytes, _)| *bytes) else { break };
        list.halve(&mut truncated);
        is_truncated = true;
    }
    truncated.left_out = is_truncated.then(|| OmittedCounts {
        kept_by: blocker_count - truncated.kept_by.len(),
        ..count_omitted(plan, &truncated.plan)
    });
    truncated
}

/// Returns the total savings of all commands, if known, and the number of nodes that they remove.
fn totals(plan: &Plan) -> (Option<f64>, usize) {
    let savings = commands(plan).map(|command| command.savings_per_hour.as_ref()?.parse::<f64>().ok());
    (savings.sum(), commands(plan).map(|command| command.nodes.len()).sum())
}

/// Returns whether `new` timed out without improving on `old`, a plan for the same cluster state.
///
/// Searches that time out start from a different lane each time, so their results would otherwise keep changing.
pub(super) fn is_no_better(old: &Plan, new: &Plan) -> bool {
    let score = |plan: &Plan| {
        let savings = commands(plan).filter_map(|command| command.savings_per_hour.as_ref()?.parse::<f64>().ok());
        (savings.sum::<f64>(), totals(plan).1)
    };
    new.next_lane.is_some() && score(new) <= score(old)
}

impl List {
    const ALL: [Self; 9] = [
        Self::Excluded,
        Self::Obstacles,
        Self::Moves,
        Self::InstanceTypes,
        Self::Further,
        Self::Lanes,
        Self::Nodes,
        Self::Diagnosis,
        Self::KeptBy,
    ];

    /// Returns the size of the list's entries, excluding nested lists that are truncated separately. It is 0 only if
    /// the list is empty.
    fn bytes(self, Published { plan, kept_by, .. }: &Published) -> usize {
        let nested_size =
            |command: &CommandReport| sizes(&command.moves) + sizes(&command.nodes) + sizes(types(command));
        match self {
            Self::Excluded => sizes(&plan.excluded),
            Self::Obstacles => plan.lanes.iter().map(|lane| sizes(&lane.obstacles)).sum(),
            Self::Moves => commands(plan).map(|command| sizes(&command.moves)).sum(),
            Self::InstanceTypes => commands(plan).map(|command| sizes(types(command))).sum(),
            Self::Further => plan.further.iter().map(|command| size(command) - nested_size(command)).sum(),
            Self::Lanes => plan.lanes.iter().map(|lane| size(lane) - sizes(&lane.obstacles)).sum(),
            Self::Nodes => commands(plan).map(|command| sizes(&command.nodes)).sum(),
            Self::Diagnosis => sizes(&plan.diagnosis),
            Self::KeptBy => sizes(kept_by),
        }
    }

    fn halve(self, Published { plan, kept_by, .. }: &mut Published) {
        let Plan { command, further, lanes, excluded, diagnosis, .. } = plan;
        match self {
            Self::Excluded => halve([excluded]),
            Self::Obstacles => {
                let previous_lengths: Vec<usize> = lanes.iter().map(|lane| lane.obstacles.len()).collect();
                halve(lanes.iter_mut().map(|lane| &mut lane.obstacles));
                for (lane, previous_length) in lanes.iter_mut().zip(previous_lengths) {
                    lane.obstacles_left_out += previous_length - lane.obstacles.len();
                }
            }
            Self::Moves => halve(command.iter_mut().chain(further).map(|one| &mut one.moves)),
            Self::InstanceTypes => {
                let replacements = command.iter_mut().chain(further).filter_map(|one| one.replacement.as_mut());
                halve(replacements.map(|replacement| &mut replacement.instance_types));
            }
            Self::Further => halve([further]),
            Self::Lanes => halve([lanes]),
            Self::Nodes => halve(command.iter_mut().chain(further).map(|command| &mut command.nodes)),
            Self::Diagnosis => halve([diagnosis]),
            Self::KeptBy => halve([kept_by]),
        }
    }
}

/// Truncates the lists to half the length of the longest.
fn halve<'a, T: 'a>(lists: impl IntoIterator<Item = &'a mut Vec<T>>) {
    let lists: Vec<&mut Vec<T>> = lists.into_iter().collect();
    let length = lists.iter().map(|list| list.len()).max().unwrap_or_default() / 2;
    for list in lists {
        list.truncate(length);
    }
}

fn count_omitted(full: &Plan, truncated: &Plan) -> OmittedCounts {
    let omitted_from_commands = |length: fn(&CommandReport) -> usize| {
        commands(full).zip(commands(truncated)).map(|(full, truncated)| length(full) - length(truncated)).sum()
    };
    OmittedCounts {
        further: full.further.len() - truncated.further.len(),
        lanes: full.lanes.len() - truncated.lanes.len(),
        excluded: full.excluded.len() - truncated.excluded.len(),
        diagnosis: full.diagnosis.len() - truncated.diagnosis.len(),
        kept_by: 0,
        moves: omitted_from_commands(|command| command.moves.len()),
        nodes: omitted_from_commands(|command| command.nodes.len()),
        instance_types: omitted_from_commands(|command| types(command).len()),
    }
}

fn commands(plan: &Plan) -> impl Iterator<Item = &CommandReport> {
    plan.command.iter().chain(&plan.further)
}

fn types(command: &CommandReport) -> &[String] {
    command.replacement.as_ref().map_or(&[], |replacement| &replacement.instance_types)
}

fn size(value: &impl Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}

fn sizes<T: Serialize>(entries: &[T]) -> usize {
    entries.iter().map(size).sum()
}

/// Returns the merge patch from the stored status to `new`, or `None` if they differ only in the timestamp and in how
/// many node sets were searched. The patch includes only fields that appear in one of the two plans.
pub(super) fn patch(stored: &Map<String, Value>, new: &Published) -> Option<Map<String, Value>> {
    let Ok(Value::Object(new)) = serde_json::to_value(new) else { return None };
    (without_volatile_fields(stored.clone()) != without_volatile_fields(new.clone()))
        .then(|| replacement_patch(stored, new))
}

fn without_volatile_fields(mut plan: Map<String, Value>) -> Map<String, Value> {
    plan.remove("plannedFor");
    let lanes = plan.get_mut("lanes").and_then(Value::as_array_mut).into_iter().flatten();
    for lane in lanes.filter_map(Value::as_object_mut) {
        lane.retain(|key, _| key != "sets" && key != "obstaclesLeftOut");
    }
    if let Some(Value::Array(sentences)) = plan.get_mut("diagnosis") {
        sentences.retain(|sentence| !sentence.as_str().is_some_and(|text| text.starts_with(TIME_WAS_UP)));
    }
    plan
}

/// Builds a merge patch that replaces `old` with `new`, by setting removed fields to `null`.
fn replacement_patch(old: &Map<String, Value>, mut new: Map<String, Value>) -> Map<String, Value> {
    for (key, old) in old {
        if let (Value::Object(old), Value::Object(new)) = (old, new.entry(key).or_insert(Value::Null)) {
            *new = replacement_patch(old, std::mem::take(new));
        }
    }
    new
}

/// Returns the pool blockers that the stored plan does not list, so that each is reported once across leaders.
pub(super) fn new_blockers<'a>(stored: &Map<String, Value>, new: &'a Published) -> Vec<&'a KeptBy> {
    let stored_blockers = stored.get("keptBy").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
    let is_stored = |blocker: &KeptBy| {
        stored_blockers.iter().any(|entry| entry["nodePool"] == blocker.node_pool && entry["by"] == blocker.by)
    };
    new.kept_by.iter().filter(|blocker| !is_stored(blocker)).collect()
}
