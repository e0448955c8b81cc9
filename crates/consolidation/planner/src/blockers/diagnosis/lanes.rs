//! Diagnosis of candidates that are not removed because of a budget, an obstacle or the time limit.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use belay_messages::wording::{MAX_SHOWN, abbreviated_list, counted};
use belay_plan::{LaneReport, LaneResult, Obstacle};

use super::price::hourly_price_suffix;
use crate::blockers::limits;
use crate::budget::Limit;
use crate::command::Command;
use crate::context::PlanContext;

/// Reports up to [`MAX_SHOWN`] budgets that allow at most one removal and have more candidates than they allow. Those
/// with the most candidates come first.
pub(super) fn small_budgets(context: &PlanContext<'_>) -> Vec<String> {
    let mut limited: Vec<(&Limit, Vec<usize>)> = context
        .budgets
        .limits()
        .iter()
        .map(|limit| (limit, Vec::new()))
        .collect();
    for (candidate, indices) in context.limits.iter().enumerate() {
        for index in indices {
            let (_, candidates) = &mut limited[*index];
            candidates.push(candidate);
        }
    }

    limited.retain(|(limit, candidates)| {
        limit.min_size(context.cluster).is_none()
            && limit.left < 2
            && candidates.len() > limit.left as usize
    });
    limited.sort_by_key(|(_, candidates)| Reverse(candidates.len()));

    let mut sentences = Vec::new();
    for (limit, candidates) in limited.iter().take(MAX_SHOWN) {
        let cost = hourly_price_suffix(context.price(candidates));
        let affected = format!("{}{cost}", counted(candidates.len(), "candidate node"));
        sentences.push(limits::too_small(context.cluster, limit, &affected));
    }
    sentences
}

/// Reports the most common obstacle to removing a single node, for up to [`MAX_SHOWN`] lanes. Lanes in which nothing
/// was found come first.
pub(super) fn obstacles(
    context: &PlanContext<'_>,
    lanes: &[LaneReport],
    commands: &[Command],
) -> Vec<String> {
    // Nodes that are removed, or that were already reported for another lane.
    let mut settled: BTreeSet<&str> = commands
        .iter()
        .flat_map(|command| context.names(&command.set))
        .collect();
    let lanes_with = |result| lanes.iter().filter(move |lane| lane.result == result);

    let mut sentences = Vec::new();
    for lane in lanes_with(LaneResult::NothingFound).chain(lanes_with(LaneResult::Found)) {
        if sentences.len() == MAX_SHOWN {
            break;
        }
        if let Some(obstacle) = most_common_obstacle(lane, &settled) {
            settled.insert(&obstacle.nodes[0]);
            sentences.push(describe_obstacle(lane, obstacle));
        }
    }
    sentences
}

/// Among the obstacles of single nodes that are not `settled`, returns the first one with the most common reason.
fn most_common_obstacle<'a>(
    lane: &'a LaneReport,
    settled: &BTreeSet<&str>,
) -> Option<&'a Obstacle> {
    let of_single_nodes: Vec<&Obstacle> = lane
        .obstacles
        .iter()
        .filter(|obstacle| matches!(&obstacle.nodes[..], [node] if !settled.contains(&**node)))
        .collect();
    let count = |reason| {
        of_single_nodes
            .iter()
            .filter(|other| other.reason == reason)
            .count()
    };

    of_single_nodes
        .iter()
        .copied()
        .min_by_key(|obstacle| Reverse(count(obstacle.reason)))
}

fn describe_obstacle(lane: &LaneReport, obstacle: &Obstacle) -> String {
    let node = &obstacle.nodes[0];
    let example = match &obstacle.pod {
        Some(pod) => format!("pod {pod} blocks removal of node {node}"),
        None => format!("node {node} must remain"),
    };
    let result = if lane.result == LaneResult::Found {
        "Not all nodes"
    } else {
        "No nodes"
    };

    format!(
        "{result} in {} can be removed. For example, {example}: {}.",
        lane.name, obstacle.message
    )
}

/// Lists the unfinished lanes. It omits the number of simulations, which varies between plans for the same cluster and
/// would make the controller write every plan.
pub(super) fn timeout(lanes: &[LaneReport]) -> Option<String> {
    if lanes.iter().all(|lane| lane.searched_to_end) {
        return None;
    }

    let mut partly_searched = Vec::new();
    let mut not_searched = Vec::new();
    for lane in lanes.iter().filter(|lane| !lane.searched_to_end) {
        if lane.sets > 0 {
            partly_searched.push(&*lane.name);
        } else {
            not_searched.push(&*lane.name);
        }
    }

    Some(format!(
        "The search timed out, so more nodes may be removable.{}{}",
        titled_list("Partly searched", &partly_searched),
        titled_list("Not searched", &not_searched)
    ))
}

/// Formats names as ` Title: a, b.`, or returns an empty string if there are none.
fn titled_list(title: &str, names: &[&str]) -> String {
    if names.is_empty() {
        return String::new();
    }
    format!(" {title}: {}.", abbreviated_list(names))
}
