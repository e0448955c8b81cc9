//! Diagnosis of candidates that are not removed because of a budget, an obstacle or the time limit.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use belay_core::wording::{MAX_SHOWN, abbreviated_list, counted};
use belay_plan_types::{LaneReport, LaneResult, Obstacle};

use super::price::hourly_price_suffix;
use crate::blockers::limits;
use crate::budget::Limit;
use crate::command::Command;
use crate::context::PlanContext;

/// Reports budgets that allow fewer than two nodes and so prevent merging, those with the most candidates first.
pub(super) fn small_budgets(context: &PlanContext<'_>) -> Vec<String> {
    let mut limited: Vec<(&Limit, Vec<usize>)> = context
        .budgets
        .limits()
        .iter()
        .map(|limit| (limit, Vec::new()))
        .collect();
    for (candidate, limits) in context.limits.iter().enumerate() {
        limits
            .iter()
            .for_each(|limit| limited[*limit].1.push(candidate));
    }
    limited.retain(|(limit, candidates)| {
        limit.min_size(context.cluster).is_none()
            && limit.left < 2
            && candidates.len() > limit.left as usize
    });
    limited.sort_by_key(|(_, candidates)| Reverse(candidates.len()));
    let sentence = |(limit, candidates): (&Limit, Vec<usize>)| {
        let cost = hourly_price_suffix(context.price(&candidates));
        limits::too_small(
            context.cluster,
            limit,
            &format!("{}{cost}", counted(candidates.len(), "candidate node")),
        )
    };
    limited.into_iter().take(MAX_SHOWN).map(sentence).collect()
}

/// Reports each lane's most common obstacle to removing a single node. Lanes without a command come first.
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
    let sentences = lanes_with(LaneResult::NothingFound)
        .chain(lanes_with(LaneResult::Found))
        .filter_map(|lane| {
            let is_unsettled_single =
                |one: &&Obstacle| matches!(&one.nodes[..], [node] if !settled.contains(&**node));
            let single: Vec<&Obstacle> =
                lane.obstacles.iter().filter(is_unsettled_single).collect();
            let count = |one: &&Obstacle| {
                single
                    .iter()
                    .filter(|other| other.reason == one.reason)
                    .count()
            };
            let obstacle = single.iter().copied().rev().max_by_key(count)?;
            let node = &obstacle.nodes[0];
            settled.insert(node);
            let example = match &obstacle.pod {
                Some(pod) => format!("pod {pod} blocks removal of node {node}"),
                None => format!("node {node} must remain"),
            };
            let result = if lane.result == LaneResult::Found {
                "Not all nodes"
            } else {
                "No nodes"
            };
            Some(format!(
                "{result} in {} can be removed. For example, {example}: {}.",
                lane.name, obstacle.message
            ))
        });
    sentences.take(MAX_SHOWN).collect()
}

/// Lists the unfinished lanes. It omits the number of simulations, which varies between plans for the same cluster and
/// would make the controller write each of them.
pub(super) fn timeout(lanes: &[LaneReport]) -> Option<String> {
    let unfinished: Vec<&LaneReport> = lanes.iter().filter(|lane| !lane.searched_to_end).collect();
    unfinished.first()?;
    let list = |title: &str, was_reached: bool| {
        let names: Vec<&str> = unfinished
            .iter()
            .filter(|lane| (lane.sets > 0) == was_reached)
            .map(|lane| &*lane.name)
            .collect();
        if names.is_empty() {
            String::new()
        } else {
            format!(" {title}: {}.", abbreviated_list(&names))
        }
    };
    Some(format!(
        "The search timed out, so more nodes may be removable.{}{}",
        list("Partly searched", true),
        list("Not searched", false)
    ))
}
