//! How long a plan takes, beside Karpenter's own code on the same clusters in the same run. `cargo xtask bench plan` runs it.

#![expect(clippy::expect_used, reason = "a measurement that cannot go on says why")]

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

/// From so many nodes on Belay has to be a hundred times as fast.
const LARGE: usize = 100;

/// As often as is quick.
const TIMES: usize = 9;

/// Milliseconds of a plan, and how many sets it simulated.
fn time(cluster: &Cluster, search: Search, times: usize) -> (f64, usize) {
    let options = PlanOptions { search, ..PlanOptions::default() };
    let mut sets = 0;
    let times = Times::of(
        times,
        |_| (),
        |()| {
            let plan = plan(cluster, &options, &mut || true);
            sets = plan.lanes.iter().map(|lane| lane.sets).sum();
            plan
        },
    );
    (times.percentile(50), sets)
}

/// Where this process writes a large cluster, and reads it as one that has nothing else in memory.
const FILE: &str = "BELAY_BENCH_CLUSTER";

/// The most memory that this process ever had, in MiB.
fn most_memory() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("the kernel tells it");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("it is there");
    line.trim().trim_end_matches(" kB").parse::<f64>().expect("a number") / 1024.0
}

/// Reads a cluster as `belay plan --from` does, and plans: milliseconds, sets, and MiB.
fn from_file(file: &std::path::Path) -> (f64, usize, f64) {
    let read = belay_snapshot::Cluster::read(&[file.to_owned().into()]).expect("a file of our own");
    let mut builder = planned::builder(&grid(1, 1, 1));
    read.give(&mut |object| builder.take(object)).expect("objects that were read once already");
    let cluster = builder.finish(grid(1, 1, 1).now.parse().expect("a time"), Options::default());
    let (took, sets) = time(&cluster, Search::Full, 1);
    (took, sets, most_memory())
}

/// The same in a process of its own.
fn from_large_file() -> (f64, usize, f64) {
    let file = std::env::temp_dir().join(format!("belay-bench-{}.json", std::process::id()));
    let list = json!({"apiVersion": "v1", "kind": "List", "items": grid(5_000, PODS_PER_NODE, 50).objects});
    std::fs::write(&file, list.to_string()).expect("room for it");
    let program = std::env::current_exe().expect("this program");
    let output = std::process::Command::new(program).env(FILE, &file).output().expect("it can be started");
    std::fs::remove_file(&file).expect("it is there");
    serde_json::from_slice(&output.stdout).expect("three numbers")
}

/// Milliseconds that Karpenter takes to decide.
fn theirs(karpenter: &mut Karpenter, snapshot: &Snapshot) -> f64 {
    let theirs = karpenter.measure(snapshot, if snapshot.of("Node").count() > LARGE { 1 } else { 3 });
    // It looks at single nodes where several found nothing.
    let is_multi = theirs.command.is_some_and(|command| command.method == "multi");
    millis(if is_multi { theirs.multi } else { theirs.multi + theirs.single })
}

fn main() {
    if let Some(file) = std::env::var_os(FILE) {
        println!("{}", json!(from_file(file.as_ref())));
        return;
    }
    let mut table = Table::default();
    let (took, sets, memory) = from_large_file();
    table.at_most(&format!("plan 5000 nodes in 50 pools, all {sets} sets, on one core"), took, 5_000.0, "ms");
    table.at_most("most memory for it, with the file that it was read from", memory, 500.0, "MiB");
    let mut karpenter = Karpenter::start();
    for nodes in NODES {
        let mut both = Vec::new();
        for pools in POOLS {
            let snapshot = grid(nodes, PODS_PER_NODE, pools);
            let cluster = planned::cluster(&snapshot);
            let (ours, _) = time(&cluster, Search::Prefixes, TIMES);
            both.push((ours, theirs(&mut karpenter, &snapshot)));
            if (nodes, pools) == (500, 9) {
                let (took, sets) = time(&cluster, Search::Full, TIMES);
                let what = format!("plan {nodes} nodes in {pools} pools, all {sets} sets, on one core");
                table.at_most(&what, took, 1_000.0, "ms");
                table.at_most("of that one simulation", took / sets as f64, 1.0, "ms");
            }
        }
        let list = |digits: usize, of: &dyn Fn(&(f64, f64)) -> f64| {
            both.iter().map(|both| format!("{:.digits$}", of(both))).collect::<Vec<_>>().join(", ")
        };
        let (ours, theirs) = (list(2, &|both| both.0), list(0, &|both| both.1));
        let what = format!(
            "plan {nodes} nodes in {POOLS:?} pools as Karpenter does: {ours} ms; its own code: {theirs} ms; the least ratio"
        );
        let least = both.iter().map(|(ours, theirs)| theirs / ours).fold(f64::INFINITY, f64::min);
        if nodes >= LARGE {
            table.at_least(&what, least, 100.0, "times as fast");
        } else {
            table.note(&what, format!("{least:.0} times as fast"));
        }
    }
    print!("{table}");
}
