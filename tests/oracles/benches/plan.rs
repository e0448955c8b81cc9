//! Compares planning time with Karpenter's code, on the same clusters in the same run. Run it with
//! `cargo xtask bench plan`.

#![expect(clippy::expect_used, reason = "a benchmark reports a failure by panicking")]

#[allow(dead_code, reason = "the module is shared with the other benchmarks")]
#[path = "../../../benches/figures/table.rs"]
mod table;

use belay_oracles::karpenter::Karpenter;
use belay_oracles::planned;
use belay_oracles::snapshots::{Snapshot, grid};
use belay_simulate::plan::{PlanOptions, Search, plan};
use belay_simulate::{Cluster, Options};
use serde_json::json;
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
    let options = PlanOptions { search, ..PlanOptions::default() };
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

/// Returns this process's peak resident memory, in MiB.
fn peak_memory() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("the process status is readable");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("the status has VmHWM");
    line.trim().trim_end_matches(" kB").parse::<f64>().expect("a number") / 1024.0
}

/// Reads a cluster like `belay plan --from`, and plans. Returns milliseconds, node sets and peak MiB.
fn from_file(file: &std::path::Path) -> (f64, usize, f64) {
    let snapshot = belay_snapshot::Cluster::read(&[file.to_owned().into()]).expect("the generated file is valid");
    let mut builder = planned::builder(&grid(1, 1, 1));
    snapshot.for_each_object(&mut |object| builder.add_object(object)).expect("the objects were already parsed once");
    let cluster = builder.finish(grid(1, 1, 1).now.parse().expect("a time"), Options::default());
    let (median_ms, sets) = time(&cluster, Search::Full, 1);
    (median_ms, sets, peak_memory())
}

/// Runs [`from_file`] on a large cluster in a child process.
fn from_large_file() -> (f64, usize, f64) {
    let file = std::env::temp_dir().join(format!("belay-bench-{}.json", std::process::id()));
    let list = json!({"apiVersion": "v1", "kind": "List", "items": grid(5_000, PODS_PER_NODE, 50).objects});
    std::fs::write(&file, list.to_string()).expect("the cluster file can be written");
    let program = std::env::current_exe().expect("the path of this binary");
    let output = std::process::Command::new(program).env(FILE, &file).output().expect("the child process starts");
    std::fs::remove_file(&file).expect("the cluster file can be removed");
    serde_json::from_slice(&output.stdout).expect("three numbers")
}

/// Returns Karpenter's decision time in milliseconds.
fn karpenter_millis(karpenter: &mut Karpenter, snapshot: &Snapshot) -> f64 {
    let theirs = karpenter.measure(snapshot, if snapshot.of_kind("Node").count() > LARGE { 1 } else { 3 });
    // Karpenter tries single-node consolidation only if multi-node consolidation finds nothing.
    let is_multi = theirs.command.is_some_and(|command| command.method == "multi");
    millis(if is_multi { theirs.multi } else { theirs.multi + theirs.single })
}

fn main() {
    if let Some(file) = std::env::var_os(FILE) {
        println!("{}", json!(from_file(file.as_ref())));
        return;
    }
    let mut table = Table::default();
    let (median_ms, sets, memory) = from_large_file();
    table.at_most(&format!("plan 5000 nodes in 50 pools, all {sets} sets, on one core"), median_ms, 5_000.0, "ms");
    table.at_most("… peak memory, including reading the input file", memory, 500.0, "MiB");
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
                let label = format!("plan {nodes} nodes in {pools} pools, all {sets} sets, on one core");
                table.at_most(&label, median_ms, 1_000.0, "ms");
                table.at_most("… per simulation", median_ms / sets as f64, 1.0, "ms");
            }
        }
        let format_column = |digits: usize, column: &dyn Fn(&(f64, f64)) -> f64| {
            timings.iter().map(|both| format!("{:.digits$}", column(both))).collect::<Vec<_>>().join(", ")
        };
        let (ours, theirs) = (format_column(2, &|both| both.0), format_column(0, &|both| both.1));
        let label = format!(
            "plan {nodes} nodes in {POOLS:?} pools, prefix search: {ours} ms; Karpenter: {theirs} ms; lowest ratio"
        );
        let min_speedup = timings.iter().map(|(ours, theirs)| theirs / ours).fold(f64::INFINITY, f64::min);
        if nodes >= LARGE {
            table.at_least(&label, min_speedup, 100.0, "times as fast");
        } else {
            table.note(&label, format!("{min_speedup:.0} times as fast"));
        }
    }
    print!("{table}");
}
