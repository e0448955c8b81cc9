//! Chooses the order of the nodes for `belay drain`.
//!
//! It simulates at most three orders with one node at a time: by [`Rank`], alphabetical, and the better one with its
//! blocked nodes last. So the order does not depend on `--parallel`.

use std::cmp::Reverse;
use std::collections::HashMap;

use belay_core::IntOrPercent;
use belay_decide::order::nodes::Rank;
use belay_simulate::drain::{NodeIndex, PodIndex, State};

use crate::inventory::Inventory;
use crate::query::{Drain, NodeSelection};
use crate::report::{Forecast, Harm, NodeResult, Severity};
use crate::run::NodeOrder;
use crate::simulation::forecast_drains;

/// What an order costs. The lowest is the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    blocked_nodes: usize,
    endless_outages: usize,
    outages: usize,
    outage_seconds: u64,
    moves: usize,
}

impl From<&Forecast> for Cost {
    fn from(forecast: &Forecast) -> Self {
        let outages = forecast
            .findings
            .iter()
            .filter(|one| one.severity == Severity::Downtime)
            .map(|one| one.impact);
        Self {
            blocked_nodes: forecast
                .nodes
                .iter()
                .filter(|node| node.result == NodeResult::Blocked)
                .count(),
            endless_outages: outages
                .clone()
                .filter(|impact| impact.harm == Harm::Endless)
                .count(),
            outages: outages.clone().count(),
            outage_seconds: outages.map(|impact| impact.total_seconds).sum(),
            moves: forecast.nodes.iter().map(|node| node.pods.len()).sum(),
        }
    }
}

pub(crate) fn choose(inventory: &Inventory<'_>, drain: &Drain) -> NodeOrder {
    let targets = inventory.model.targets();
    if matches!(drain.nodes, NodeSelection::Named(_)) || targets.len() < 2 {
        return NodeOrder {
            queue: targets.to_vec(),
            can_reorder: false,
        };
    }
    let state = State::new(inventory.model, false);
    let rank = |node: &NodeIndex| rank(inventory, &state.node_name(*node), state.pods_on(*node));
    let serial = Drain {
        parallel: None,
        ..drain.clone()
    };
    let simulate = |queue: Vec<NodeIndex>, can_reorder: bool| {
        let order = NodeOrder { queue, can_reorder };
        let forecast = forecast_drains(inventory, &serial, Some(&order));
        (Cost::from(&forecast), forecast.nodes, order)
    };
    let mut ranked = targets.to_vec();
    ranked.sort_by_cached_key(rank);
    // No order helps the pods then.
    if drain.cordons_all_nodes(inventory.model) && !drain.scale_up {
        return NodeOrder {
            queue: ranked,
            can_reorder: false,
        };
    }

    let mut alphabetical = targets.to_vec();
    alphabetical.sort_by_cached_key(|node| (rank(node).stage, rank(node).is_started));
    let mut best = simulate(ranked, true);
    if alphabetical != best.2.queue {
        best = std::cmp::min_by_key(best, simulate(alphabetical, true), |(cost, ..)| *cost);
    }
    let (cost, nodes, order) = best;
    if cost.blocked_nodes == 0 {
        return order;
    }
    let mut results: Vec<_> = order.queue.iter().copied().zip(nodes).collect();
    results.sort_by_cached_key(|(node, forecast)| {
        (rank(node).stage, forecast.result == NodeResult::Blocked)
    });
    let (repaired_cost, _, repaired) =
        simulate(results.into_iter().map(|(node, _)| node).collect(), false);
    if repaired_cost.blocked_nodes < cost.blocked_nodes {
        repaired
    } else {
        order
    }
}

fn rank(inventory: &Inventory<'_>, name: &String, mut pods: Vec<PodIndex>) -> Rank {
    let stage = inventory.stage(name, &pods);
    pods.retain(|pod| inventory.is_evictable(*pod));
    let (pinned, movable): (Vec<PodIndex>, Vec<PodIndex>) = pods
        .iter()
        .partition(|pod| inventory.pod(**pod).needs_own_node);
    Rank {
        stage,
        is_started: Reverse(pods.iter().any(|pod| inventory.pod(*pod).is_left_detached)),
        fragile_pods: movable
            .iter()
            .filter(|pod| inventory.is_fragile(**pod))
            .count() as u32,
        pinned_pods: Reverse(pinned.len() as u32),
        movable_pods: movable.len() as u32,
    }
}

/// Returns a higher `--parallel` with its duration, if that saves at least a fifth of the time and is no worse.
pub(crate) fn faster(
    inventory: &Inventory<'_>,
    drain: &Drain,
    order: &NodeOrder,
    current: &Forecast,
) -> Option<(u32, u64)> {
    let nodes = order.queue.len() as u32;
    let limit = drain
        .parallel?
        .round_up(nodes)
        .saturating_mul(2)
        .max(nodes.div_ceil(4))
        .min(nodes);
    let before = current
        .estimated_seconds
        .filter(|_| limit > drain.settings(inventory.model).parallel)?;
    let parallel = Some(IntOrPercent::Int(limit));
    let forecast = forecast_drains(
        inventory,
        &Drain {
            parallel,
            ..drain.clone()
        },
        Some(order),
    );
    let is_no_worse = is_no_worse(&forecast, current);
    forecast
        .estimated_seconds
        .filter(|after| is_no_worse && after * 5 < before * 4)
        .map(|after| (limit, after))
}

/// Returns whether no workload has a new finding, or a longer or an additional outage.
fn is_no_worse(forecast: &Forecast, current: &Forecast) -> bool {
    let known: HashMap<_, _> = current
        .findings
        .iter()
        .map(|one| ((&one.workload, one.reason), one))
        .collect();

    let mut harms = forecast
        .findings
        .iter()
        .filter(|one| one.severity != Severity::Warning);
    harms.all(|new| {
        known.get(&(&new.workload, new.reason)).is_some_and(|old| {
            // The worst severity and the worst harm sort first.
            new.severity >= old.severity
                && new.ready.map(|pods| pods.fewest) >= old.ready.map(|pods| pods.fewest)
                && new.impact.harm >= old.impact.harm
                && new.impact.times <= old.impact.times
                && new.impact.seconds <= old.impact.seconds
                && new.impact.total_seconds <= old.impact.total_seconds
        })
    })
}
