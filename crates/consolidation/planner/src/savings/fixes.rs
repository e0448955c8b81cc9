//! Groups the remaining nodes by fix, and estimates what each fix would save.
//!
//! A *merge* replaces several nodes with fewer. A disruption budget that allows one node at a time is no node's blocker,
//! but it prevents every merge. Such a budget is reported only if a merge would save money.

use std::collections::BTreeMap;

use belay_messages::Reason;
use belay_plan::{BlockerReport, HourlyPrice, PlanOptions};
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::Cluster;
use belay_scheduler::scheduler::{PlacementLimits, Simulator};

use super::optimize::estimate;
use crate::blockers::remaining::merge_limits;
use crate::blockers::{Blocker, Blockers, Fix, NodePartition};
use crate::budget::Horizon;
use crate::candidate::Candidate;
use crate::context::PlanContext;
use crate::lanes;

/// The number of blockers whose savings are estimated.
const MAX_ESTIMATES: usize = 10;

/// The number of sets that the search for one merge simulates.
const MAX_SIMULATIONS: usize = 100;

/// The nodes that have the same reason and the same fix.
struct FixGroup<'a> {
    /// The blocker of the first node.
    first: &'a Blocker,
    fix: &'a Fix,
    nodes: Vec<NodeId>,
    effect: Effect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// The blocker is the reason why each of the nodes remains.
    KeepsNodes,
    /// The blocker only keeps the nodes from being removed together.
    PreventsMerge,
}

impl FixGroup<'_> {
    fn cost(&self, cluster: &Cluster) -> f64 {
        self.nodes
            .iter()
            .filter_map(|node| cluster.nodes[*node].price)
            .sum()
    }
}

/// Groups the nodes that have a fix by reason and fix, most expensive group first.
pub(super) fn blocker_reports(
    cluster: &Cluster,
    options: &PlanOptions,
    remaining: &[(NodeId, Blocker)],
    has_time: &mut dyn FnMut() -> bool,
) -> Vec<BlockerReport> {
    let limited_nodes = merge_limits(cluster, options, remaining);
    let mut prevented_merges = group_by_fix(&limited_nodes, Effect::PreventsMerge);
    prevented_merges.retain(|group| group.nodes.len() > 1);

    let mut groups = group_by_fix(remaining, Effect::KeepsNodes);
    groups.append(&mut prevented_merges);
    groups.sort_by(|one, other| other.cost(cluster).total_cmp(&one.cost(cluster)));

    let mut reports = Vec::new();
    for (rank, group) in groups.iter().enumerate() {
        let mut savings_per_hour = None;
        if rank < MAX_ESTIMATES && has_time() {
            let savings = savings_after_fix(cluster, options, group, has_time);
            // An estimate that the deadline interrupted can be too low.
            if savings > 0.0 && has_time() {
                savings_per_hour = Some(HourlyPrice::new(savings));
            }
        }

        if group.effect == Effect::PreventsMerge && savings_per_hour.is_none() {
            continue;
        }
        reports.push(BlockerReport {
            reason: group.first.reason,
            nodes: group
                .nodes
                .iter()
                .map(|node| cluster.node_name(*node).to_owned())
                .collect(),
            cost_per_hour: HourlyPrice::new(group.cost(cluster)),
            savings_per_hour,
            message: group.first.message.clone(),
            fix: group.fix.describe(cluster.options.setting_style),
        });
    }
    reports
}

/// Omits the nodes whose blocker has no fix.
fn group_by_fix(remaining: &[(NodeId, Blocker)], effect: Effect) -> Vec<FixGroup<'_>> {
    let mut groups: BTreeMap<(Reason, &Fix), FixGroup<'_>> = BTreeMap::new();
    for (node, blocker) in remaining {
        let Some(fix) = &blocker.fix else {
            continue;
        };
        let group = groups.entry((blocker.reason, fix)).or_insert(FixGroup {
            first: blocker,
            fix,
            nodes: Vec::new(),
            effect,
        });
        group.nodes.push(*node);
    }
    groups.into_values().collect()
}

/// Estimates the hourly savings if the group's blocker no longer kept its nodes.
fn savings_after_fix(
    cluster: &Cluster,
    options: &PlanOptions,
    group: &FixGroup<'_>,
    has_time: &mut dyn FnMut() -> bool,
) -> f64 {
    let in_pools = group
        .nodes
        .iter()
        .copied()
        .filter(|node| cluster.nodes[*node].pool.is_some());
    let nodes = NodePartition::without_exclusions(cluster, in_pools);
    let blockers = Blockers::new(cluster, options, Horizon::Eventually, &nodes);

    // Skip the nodes whose budget or minimum size allows no removal, unless the fix is for such a limit.
    let within_limits = |candidates: &[Candidate]| -> Vec<Candidate> {
        candidates
            .iter()
            .filter(|candidate| group.first.is_limit() || blockers.limit(candidate.node).is_none())
            .cloned()
            .collect()
    };
    let empty = within_limits(&nodes.empty);
    let in_use = within_limits(&nodes.in_use);

    let empty_price: f64 = empty.iter().filter_map(|candidate| candidate.price).sum();
    let savings = empty_price + estimate(cluster, options, &in_use, &empty, has_time);
    if savings <= 0.0 && group.effect == Effect::PreventsMerge {
        return best_merge(cluster, options, &in_use, has_time);
    }
    savings
}

/// Returns the hourly savings of the best merge that a short search without budgets finds. Unlike [`estimate`], this
/// simulates every placement rule.
fn best_merge(
    cluster: &Cluster,
    options: &PlanOptions,
    candidates: &[Candidate],
    has_time: &mut dyn FnMut() -> bool,
) -> f64 {
    let mut context = PlanContext::new(cluster, options, candidates);
    context.limits.fill(Box::default());
    let mut simulator = Simulator::new(cluster);
    simulator.set_limits(PlacementLimits::from(options));

    let mut lanes = lanes::create(&context);
    let mut simulations = 0..MAX_SIMULATIONS;
    lanes::search(&context, &mut lanes, &mut simulator, &mut || {
        simulations.next().is_some() && has_time()
    });

    let commands = lanes.iter().flat_map(|lane| &lane.found);
    commands
        .filter(|command| command.set.len() > 1)
        .filter_map(|command| command.savings)
        .fold(0.0, f64::max)
}
