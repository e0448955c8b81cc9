//! Compares the cost of Belay's target with that of Karpenter's search and with the lower bound, on fragmented
//! clusters. Run it with `cargo xtask bench savings`.

#![expect(
    clippy::expect_used,
    reason = "a benchmark reports a failure by panicking"
)]

#[allow(dead_code, reason = "the module is shared with the other benchmarks")]
#[path = "../../../benches/figures/table.rs"]
mod table;

use belay_objects::Options;
use belay_oracles::fragmented::{Family, Fragmented, fragmented};
use belay_oracles::snapshots::Snapshot;
use belay_plan::{HourlyPrice, PlanOptions};
use belay_planner::savings;
use belay_scheduler::scheduler::Search;

use table::Table;

const FAMILIES: [(Family, &str); 4] = [
    (Family::OnePool, "one NodePool"),
    (Family::TaintedPools, "tainted NodePools with 10% budgets"),
    (Family::Spread, "zone spread and anti-affinity"),
    (Family::GpuGroups, "GPU node groups"),
];
const NODES: [usize; 3] = [20, 60, 200];
const SEEDS: [u64; 3] = [1, 2, 3];

/// The result of one search. Costs are in dollars per hour.
struct Run {
    pods: usize,
    cost_before: f64,
    cost_after: f64,
    bound: Option<f64>,
    moves: usize,
}

fn run(family: Family, nodes: usize, seed: u64, search: Search) -> Run {
    let Fragmented { builder, pods } = fragmented(family, nodes, seed);
    let now = Snapshot::empty().now.parse().expect("a time");
    let options = PlanOptions {
        search,
        ..PlanOptions::default()
    };
    let target = savings(builder, now, &Options::default(), &options, &mut || true).target;
    Run {
        pods,
        cost_before: target.cost_per_hour.now.as_f64(),
        cost_after: target.cost_per_hour.after.as_f64(),
        bound: target.lower_bound_per_hour.map(HourlyPrice::as_f64),
        moves: target.pod_moves,
    }
}

/// The results of both searches on one cluster.
struct Case {
    belay: Run,
    karpenter: Run,
}

/// Returns the mean of a cost as a multiple of the lower bound. Returns `None` if a case has no bound.
fn mean_ratio(cases: &[Case], cost: fn(&Case) -> f64) -> Option<f64> {
    let sum: Option<f64> = cases
        .iter()
        .map(|case| Some(cost(case) / case.belay.bound?))
        .sum();
    Some(sum? / cases.len() as f64)
}

fn add_cost_row(table: &mut Table, family: &str, cases: &[Case]) {
    let label = format!("final cost, {family}");
    let before = mean_ratio(cases, |case| case.belay.cost_before);
    let karpenter = mean_ratio(cases, |case| case.karpenter.cost_after);
    match (
        before,
        karpenter,
        mean_ratio(cases, |case| case.belay.cost_after),
    ) {
        (Some(before), Some(karpenter), Some(belay)) => table.note(
            &format!("{label}; before: {before:.3}; Karpenter's search: {karpenter:.3}"),
            format!("{belay:.3} times the lower bound"),
        ),
        _ => table.note(&label, "not measured: a plan has no lower bound".to_owned()),
    }
}

fn main() {
    let mut table = Table::default();
    let mut all = Vec::new();
    for (family, label) in FAMILIES {
        let mut cases = Vec::new();
        for nodes in NODES {
            cases.extend(SEEDS.map(|seed| Case {
                belay: run(family, nodes, seed, Search::Full),
                karpenter: run(family, nodes, seed, Search::Prefixes),
            }));
        }
        add_cost_row(&mut table, label, &cases);
        all.extend(cases);
    }
    let worse = all
        .iter()
        .filter(|case| case.belay.cost_after > case.karpenter.cost_after)
        .count();
    let label = format!(
        "of {} clusters, those that cost more than after Karpenter's search",
        all.len()
    );
    table.at_most(&label, worse as f64, 0.0, "clusters");
    let total = |count: fn(&Case) -> usize| all.iter().map(count).sum::<usize>() as f64;
    let pods = total(|case| case.belay.pods);
    let label = format!(
        "pod moves in all clusters; Karpenter's search: {:.2}",
        total(|case| case.karpenter.moves) / pods
    );
    table.at_most(
        &label,
        total(|case| case.belay.moves) / pods,
        1.0,
        "per pod",
    );
    print!("{table}");
}
