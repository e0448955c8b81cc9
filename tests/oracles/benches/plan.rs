//! Compares planning time with Karpenter's code, on the same clusters in the same run. Run it with
//! `cargo xtask bench plan`.

#[allow(dead_code, reason = "the module is shared with the other benchmarks")]
#[path = "../../../benches/figures/table.rs"]
mod table;

use std::time::Instant;

use belay_oracles::karpenter::Karpenter;
use belay_oracles::planned;
use belay_oracles::snapshots::{Snapshot, grid};
use belay_plan::PlanOptions;
use belay_planner::plan;
use belay_scheduler::Cluster;
use belay_scheduler::scheduler::Search;

use table::{Table, Times, millis};

const NODES: [usize; 2] = [100, 500];
const POOLS: usize = 9;
const PODS_PER_NODE: usize = 10;
const REPETITIONS: usize = 9;

/// Returns the median time of Karpenter's search in Belay, in milliseconds.
fn belay_millis(cluster: &Cluster) -> f64 {
    let options = PlanOptions {
        search: Search::Prefixes,
        ..PlanOptions::default()
    };
    let mut times = Vec::new();
    for _ in 0..REPETITIONS {
        let started = Instant::now();
        let _plan = std::hint::black_box(plan(cluster, &options, &mut || true));
        times.push(millis(started.elapsed()));
    }
    Times::from(times).percentile(50)
}

/// Returns Karpenter's decision time in milliseconds.
fn karpenter_millis(karpenter: &mut Karpenter, snapshot: &Snapshot) -> f64 {
    let theirs = karpenter.measure(snapshot, 3);
    // Karpenter tries single-node consolidation only if multi-node consolidation finds nothing.
    let is_multi = theirs
        .command
        .is_some_and(|command| command.method == "multi");
    millis(if is_multi {
        theirs.multi
    } else {
        theirs.multi + theirs.single
    })
}

fn main() {
    let mut table = Table::default();
    let mut karpenter = Karpenter::start();
    for nodes in NODES {
        let snapshot = grid(nodes, PODS_PER_NODE, POOLS);
        let ours = belay_millis(&planned::cluster(&snapshot));
        let theirs = karpenter_millis(&mut karpenter, &snapshot);
        let label = format!(
            "plan {nodes} nodes in {POOLS} pools, prefix search: {ours:.2} ms; Karpenter: {theirs:.0} ms"
        );
        table.at_least(&label, theirs / ours, 100.0, "times as fast");
    }
    print!("{table}");
}
