//! Groups the remaining nodes by fix, and estimates what each fix would save.

use std::collections::BTreeMap;

use belay_plan_types::{BlockerReport, HourlyPrice, PlanOptions, Reason};
use belay_simulate::ids::NodeId;
use belay_simulate::model::Cluster;

use super::optimize::estimate;
use crate::blockers::{Blocker, Blockers, Fix, NodePartition};
use crate::budget::Horizon;
use crate::candidate::Candidate;

/// The number of blockers whose savings are estimated.
const MAX_ESTIMATES: usize = 10;

/// Groups the nodes by fix, most expensive group first.
pub(super) fn blocker_reports(
    cluster: &Cluster,
    options: &PlanOptions,
    remaining: &[(NodeId, Blocker)],
    has_time: &mut dyn FnMut() -> bool,
) -> Vec<BlockerReport> {
    let mut groups: BTreeMap<(Reason, &Fix), (&Blocker, Vec<NodeId>)> = BTreeMap::new();
    for (id, blocker) in remaining {
        if let Some(fix) = &blocker.fix {
            groups
                .entry((blocker.reason, fix))
                .or_insert((blocker, Vec::new()))
                .1
                .push(*id);
        }
    }
    let cost = |nodes: &[NodeId]| {
        nodes
            .iter()
            .filter_map(|node| cluster.nodes[*node].price)
            .sum::<f64>()
    };
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by(|(_, (_, one)), (_, (_, other))| cost(other).total_cmp(&cost(one)));
    let mut estimates = 0..MAX_ESTIMATES;
    let mut savings = |blocker: &Blocker, nodes: &[NodeId]| {
        estimates.next().filter(|_| has_time())?;
        let savings = savings_after_fix(cluster, options, blocker, nodes, has_time);
        // An estimate that the deadline interrupted is too low.
        (savings > 0.0 && has_time()).then(|| HourlyPrice::new(savings))
    };
    let report = |((reason, fix), (first, nodes)): ((Reason, &Fix), (&Blocker, Vec<NodeId>))| {
        BlockerReport {
            reason,
            nodes: nodes
                .iter()
                .map(|node| cluster.node_name(*node).to_owned())
                .collect(),
            cost_per_hour: HourlyPrice::new(cost(&nodes)),
            savings_per_hour: savings(first, &nodes),
            message: first.message.clone(),
            fix: fix.describe(cluster.options.setting_style),
        }
    };
    groups.into_iter().map(report).collect()
}

/// Estimates the hourly savings if `fixed` no longer kept these nodes.
fn savings_after_fix(
    cluster: &Cluster,
    options: &PlanOptions,
    fixed: &Blocker,
    nodes: &[NodeId],
    has_time: &mut dyn FnMut() -> bool,
) -> f64 {
    let in_pools = nodes
        .iter()
        .copied()
        .filter(|node| cluster.nodes[*node].pool.is_some());
    let nodes = NodePartition::without_exclusions(cluster, in_pools);
    let blockers = Blockers::new(cluster, options, Horizon::Eventually, &nodes);
    let within_limits = |candidates: &[Candidate]| -> Vec<Candidate> {
        candidates
            .iter()
            .filter(|one| fixed.is_limit() || blockers.limit(one.node).is_none())
            .cloned()
            .collect()
    };
    let empty = within_limits(&nodes.empty);
    let in_use = within_limits(&nodes.in_use);
    empty.iter().filter_map(|one| one.price).sum::<f64>()
        + estimate(cluster, options, &in_use, &empty, has_time)
}
