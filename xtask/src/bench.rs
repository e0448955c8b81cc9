//! `cargo xtask bench`: measures a build with optimizations, and prints the results with their targets.

mod known_misses;

use std::fs;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use belay_test_programs::{self as programs, NEEDS, Need};
use clap::Args;

use crate::workspace::{self, BELAY_BIN, Executable};

/// The markers around the table in contributing/benchmarks.md.
const MARKS: [&str; 2] = [
    "<!-- figures: cargo xtask bench --write -->\n",
    "<!-- end of figures -->",
];

/// The arguments of `bench`.
#[derive(Args)]
pub(crate) struct BenchArgs {
    /// Run only these benchmarks. `execute` takes about three hours, and runs only if you specify it.
    #[arg(value_parser = [
        "load", "ready", "memory", "planner", "forecast", "serve", "shapes", "plan", "savings", "upgrade", EXECUTE,
    ])]
    parts: Vec<String>,
    /// Update the table in contributing/benchmarks.md. Use an otherwise idle machine.
    #[arg(long, conflicts_with = "parts")]
    write: bool,
    /// The arguments of the benchmark `execute`: `static [SEED...]` or `changing [SEED...]`. The default is both.
    #[arg(last = true, requires = "parts")]
    execute_args: Vec<String>,
}

/// The binary with all parts that have no separate one.
const FIGURES: &str = "figures";

/// The benchmarks that use upstream code, generated clusters or a real control plane. Each has a separate binary.
const STANDALONE: [&str; 3] = ["plan", "savings", "upgrade"];

/// The benchmark that compares `Execute` mode with Karpenter alone. It prints a separate table.
const EXECUTE: &str = "execute";

/// Builds and runs the benchmarks.
pub(crate) fn run(args: &BenchArgs) -> anyhow::Result<()> {
    let runs_execute = args.parts.iter().any(|part| part == EXECUTE);
    ensure!(
        runs_execute || args.execute_args.is_empty(),
        "only the benchmark {EXECUTE} accepts arguments after --"
    );
    let is_selected =
        |part: &str| args.parts.is_empty() || args.parts.iter().any(|one| one == part);
    let figure_parts: Vec<&str> = args
        .parts
        .iter()
        .map(String::as_str)
        .filter(|part| !STANDALONE.contains(part) && *part != EXECUTE)
        .collect();
    let figures = (args.parts.is_empty() || !figure_parts.is_empty()).then_some(FIGURES);
    let benches: Vec<&str> = figures
        .into_iter()
        .chain(STANDALONE.into_iter().filter(|part| is_selected(part)))
        .collect();
    let built = build(
        benches
            .iter()
            .copied()
            .chain(runs_execute.then_some(EXECUTE)),
    )?;
    let mut table = String::new();
    for bench in benches {
        let mut command = command(&built, bench)?;
        if bench == FIGURES {
            command.args(&figure_parts);
            if is_selected("load") {
                command.env("BELAY_PEER_WEBHOOK", programs::peer_webhook()?);
            }
        }
        if bench == "plan" {
            // It times Karpenter's code, so recorded responses do not suffice.
            command.env(NEEDS, Need::list(&[Need::Oracles]));
        }
        // Keep only the first table's header.
        let header_lines = if table.is_empty() { 0 } else { 2 };
        let rows: String = measure(&mut command, bench)?
            .split_inclusive('\n')
            .skip(header_lines)
            .map(known_misses::mark)
            .collect();
        // A later failure must not discard these results.
        print!("{rows}");
        table.push_str(&rows);
    }
    if args.write {
        write(&table)?;
    }
    if runs_execute {
        let status = command(&built, EXECUTE)?.args(&args.execute_args).status();
        let status = status.with_context(|| format!("cannot run the benchmark {EXECUTE}"))?;
        ensure!(
            status.success(),
            "the benchmark {EXECUTE} failed or missed a target ({status})"
        );
    }
    let failed = failed_rows(&table);
    ensure!(
        failed.is_empty(),
        "these targets were missed or not measured:\n{}",
        failed.join("\n")
    );
    Ok(())
}

/// Builds `belay` and the benchmarks. With one build per package, the dependencies would get different features, and be
/// compiled several times.
fn build<'a>(benches: impl Iterator<Item = &'a str>) -> anyhow::Result<Vec<Executable>> {
    let mut cargo = workspace::cargo();
    cargo.args([
        "build",
        "--locked",
        "--workspace",
        "--bin=belay",
        "--release",
    ]);
    workspace::build(cargo.args(benches.map(|bench| format!("--bench={bench}"))))
}

/// Returns a command that runs a benchmark on the `belay` binary that was built with it, unless `BELAY_BIN` is set.
fn command(built: &[Executable], bench: &str) -> anyhow::Result<Command> {
    let executable = find(built, bench)?;
    let mut command = Command::new(&executable.path);
    command.current_dir(&executable.package);
    if std::env::var_os(BELAY_BIN).is_none() {
        command.env(BELAY_BIN, &find(built, "belay")?.path);
    }
    Ok(command)
}

fn find<'a>(built: &'a [Executable], target: &str) -> anyhow::Result<&'a Executable> {
    built
        .iter()
        .find(|executable| executable.target == target)
        .with_context(|| format!("cargo did not build {target}"))
}

/// Returns the rows whose target was missed or that could not be measured.
fn failed_rows(table: &str) -> Vec<&str> {
    table
        .lines()
        .filter(|row| row.ends_with("| missed |") || row.contains("| not measured: "))
        .collect()
}

/// Replaces the table in contributing/benchmarks.md.
fn write(table: &str) -> anyhow::Result<()> {
    let path = workspace::root_dir().join("contributing/benchmarks.md");
    let page =
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let updated = replace_table(&page, table)
        .with_context(|| format!("{} has no table markers", path.display()))?;
    fs::write(&path, updated).with_context(|| format!("cannot write {}", path.display()))
}

/// Runs a benchmark and returns its table.
fn measure(command: &mut Command, bench: &str) -> anyhow::Result<String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run the benchmark {bench}"))?;
    ensure!(
        output.status.success(),
        "the benchmark {bench} failed ({})",
        output.status
    );
    String::from_utf8(output.stdout).context("the benchmark's output is not UTF-8")
}

/// Replaces the text between the markers with `table`. Returns `None` if a marker is missing.
fn replace_table(text: &str, table: &str) -> Option<String> {
    let [begin, end] = MARKS;
    let (before, rest) = text.split_once(begin)?;
    let (_, after) = rest.split_once(end)?;
    Some(format!("{before}{begin}\n{table}\n{end}{after}"))
}

#[cfg(test)]
mod tests;
