//! Compares planning time with Karpenter's code, on the same clusters in the same run. Run it with
//! `cargo xtask bench plan`.

#![expect(
    clippy::expect_used,
    reason = "a benchmark reports a failure by panicking"
)]

#[path = "devices/peak_memory.rs"]
mod peak_memory;
#[allow(dead_code, reason = "the module is shared with the other benchmarks")]
#[path = "../../../benches/figures/table.rs"]
mod table;

use std::time::Instant;

use belay_objects::Options;
use belay_oracles::karpenter::Karpenter;
use belay_oracles::planned;
use belay_oracles::snapshots::{Snapshot, grid};
use belay_plan_types::{PlanOptions, Search};
use belay_planner::{plan, savings};
use belay_simulate::Cluster;
use serde::{Deserialize, Serialize};
use serde_json::json;

use peak_memory::peak_memory;
use table::{Table, Times, millis};

const NODES: [usize; 4] = [10, 50, 100, 500];
const POOLS: [usize; 3] = [1, 3, 9];
const PODS_PER_NODE: usize = 10;

/// With at least this many nodes, Belay must be 100 times as fast as Karpenter.
const LARGE: usize = 100;

/// Limited to keep the benchmark short.
const REPETITIONS: usize = 9;

/// Returns the median planning time in milliseconds, and the number of node sets simulated.
fn time(cluster: &Cluster, search: Search, repetitions: usize) -> (f64, usize) {
    let options = PlanOptions {
        search,
        ..PlanOptions::default()
    };
    let mut sets = 0;
    let times = Times::of(
        repetitions,
        |_| (),
        |()| {
            let plan = plan(cluster, &options, &mut || true);
            sets = plan.lanes.iter().map(|lane| lane.sets).sum();
            plan
        },
    );
    (times.percentile(50), sets)
}

/// The environment variable with the path of a large cluster file. A child process reads it, so that its memory use is
/// measured in isolation.
const FILE: &str = "BELAY_BENCH_CLUSTER";

/// The figures of one cluster file.
#[derive(Serialize, Deserialize)]
struct Figures {
    command_ms: f64,
    sets: usize,
    /// Includes `command_ms`, and building the models.
    with_target_ms: f64,
    nodes_after: usize,
    peak_mib: f64,
}

/// Reads a cluster and computes the next command and the target, like `belay plan --from FILE -o json`.
fn from_file(file: &std::path::Path) -> Figures {
    let snapshot = belay_snapshot::Cluster::read(&[file.to_owned().into()])
        .expect("the generated file is valid");
    let mut builder = planned::builder(&grid(1, 1, 1));
    snapshot
        .for_each_object(&mut |object| builder.add_object(object))
        .expect("the objects were already parsed once");
    let (now, started) = (grid(1, 1, 1).now.parse().expect("a time"), Instant::now());
    let (command_ms, sets) = time(
        &builder.clone().finish(now, Options::default()),
        Search::Full,
        1,
    );
    let target = savings(
        builder,
        now,
        &Options::default(),
        &PlanOptions::default(),
        &mut || true,
    )
    .target;
    let with_target_ms = millis(started.elapsed());
    Figures {
        command_ms,
        sets,
        with_target_ms,
        nodes_after: target.nodes.after,
        peak_mib: peak_memory(),
    }
}

/// Runs [`from_file`] on a generated cluster in a child process.
fn from_generated_file(nodes: usize, pools: usize) -> Figures {
    let file = std::env::temp_dir().join(format!("belay-bench-{}.json", std::process::id()));
    let list = json!({"apiVersion": "v1", "kind": "List", "items": grid(nodes, PODS_PER_NODE, pools).objects});
    std::fs::write(&file, list.to_string()).expect("the cluster file can be written");
    let program = std::env::current_exe().expect("the path of this binary");
    let output = std::process::Command::new(program)
        .env(FILE, &file)
        .output()
        .expect("the child process starts");
    std::fs::remove_file(&file).expect("the cluster file can be removed");
    serde_json::from_slice(&output.stdout).expect("the child process prints its figures")
}

/// Returns Karpenter's decision time in milliseconds.
fn karpenter_millis(karpenter: &mut Karpenter, snapshot: &Snapshot) -> f64 {
    let theirs = karpenter.measure(
        snapshot,
        if snapshot.of_kind("Node").count() > LARGE {
            1
        } else {
            3
        },
    );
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
    if let Some(file) = std::env::var_os(FILE) {
        println!("{}", json!(from_file(file.as_ref())));
        return;
    }
    let mut table = Table::default();
    let (medium, large) = (from_generated_file(500, 9), from_generated_file(5_000, 50));
    let label = format!(
        "plan 5000 nodes in 50 pools, all {} sets, on one core",
        large.sets
    );
    table.at_most(&label, large.command_ms, 5_000.0, "ms");
    for (nodes, figures, limit) in [(500, &medium, 3_000.0), (5_000, &large, 30_000.0)] {
        let label = format!(
            "plan {nodes} nodes with the target of {} nodes, on one core",
            figures.nodes_after
        );
        table.at_most(&label, figures.with_target_ms, limit, "ms");
    }
    table.at_most(
        "… peak memory, including reading the input file",
        large.peak_mib,
        500.0,
        "MiB",
    );
    let mut karpenter = Karpenter::start();
    for nodes in NODES {
        let mut timings = Vec::new();
        for pools in POOLS {
            let snapshot = grid(nodes, PODS_PER_NODE, pools);
            let cluster = planned::cluster(&snapshot);
            let (ours, _) = time(&cluster, Search::Prefixes, REPETITIONS);
            timings.push((ours, karpenter_millis(&mut karpenter, &snapshot)));
            if (nodes, pools) == (500, 9) {
                let (median_ms, sets) = time(&cluster, Search::Full, REPETITIONS);
                let label =
                    format!("plan {nodes} nodes in {pools} pools, all {sets} sets, on one core");
                table.at_most(&label, median_ms, 1_000.0, "ms");
                table.at_most("… per simulation", median_ms / sets as f64, 1.0, "ms");
            }
        }
        let format_column = |digits: usize, column: &dyn Fn(&(f64, f64)) -> f64| {
            timings
                .iter()
                .map(|both| format!("{:.digits$}", column(both)))
                .collect::<Vec<_>>()
                .join(", ")
        };
        let (ours, theirs) = (
            format_column(2, &|both| both.0),
            format_column(0, &|both| both.1),
        );
        let label = format!(
            "plan {nodes} nodes in {POOLS:?} pools, prefix search: {ours} ms; Karpenter: {theirs} ms; lowest ratio"
        );
        let min_speedup = timings
            .iter()
            .map(|(ours, theirs)| theirs / ours)
            .fold(f64::INFINITY, f64::min);
        if nodes >= LARGE {
            table.at_least(&label, min_speedup, 100.0, "times as fast");
        } else {
            table.note(&label, format!("{min_speedup:.0} times as fast"));
        }
    }
    print!("{table}");
}
