//! `cargo xtask bench`: measures a build with optimizations, and prints the results with their targets.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use belay_test_programs as programs;
use clap::Args;

use crate::workspace;

/// The markers around the table in contributing/benchmarks.md.
const MARKS: [&str; 2] = ["<!-- figures: cargo xtask bench --write -->\n", "<!-- end of figures -->"];

/// The arguments of `bench`.
#[derive(Args)]
pub(crate) struct BenchArgs {
    /// Run only these benchmarks. `execute` takes about three hours, and runs only if you specify it.
    #[arg(value_parser = [
        "load", "waits", "costs", "baseline", "ready", "memory", "planner", "budgets", "read", "forecast", "shapes",
        "plan", "savings", "devices", "advise", "related", EXECUTE,
    ])]
    parts: Vec<String>,
    /// The build to measure. The image and the release archives use `dist`, and `cargo install` uses `release`.
    #[arg(long, default_value = "dist", value_parser = ["dist", "release"], conflicts_with = "write")]
    profile: String,
    /// Update the table in contributing/benchmarks.md. Use an otherwise idle machine.
    #[arg(long, conflicts_with = "parts")]
    write: bool,
    /// The arguments of the benchmark `execute`: `static [SEED...]` or `changing [SEED...]`. The default is both.
    #[arg(last = true, requires = "parts")]
    execute_args: Vec<String>,
}

/// The benchmarks that use upstream code, generated clusters or a real control plane. Each has a separate binary.
const STANDALONE: [&str; 5] = ["plan", "savings", "devices", "advise", "related"];

/// The benchmark that compares `Execute` mode with Karpenter alone. It prints a separate table.
const EXECUTE: &str = "execute";

/// Builds and runs the benchmarks.
pub(crate) fn run(args: &BenchArgs) -> anyhow::Result<()> {
    let runs_execute = args.parts.iter().any(|part| part == EXECUTE);
    ensure!(runs_execute || args.execute_args.is_empty(), "only the benchmark {EXECUTE} accepts arguments after --");
    let (standalone, figure_parts): (Vec<&str>, Vec<&str>) =
        args.parts.iter().map(String::as_str).partition(|part| STANDALONE.contains(part) || *part == EXECUTE);
    let mut table = String::new();
    if !figure_parts.is_empty() || standalone.is_empty() {
        let is_selected = |part| figure_parts.is_empty() || figure_parts.contains(&part);
        let mut peers = Vec::new();
        if is_selected("load") {
            peers.push(("BELAY_PEER_WEBHOOK", programs::peer_webhook()?));
        }
        if is_selected("baseline") {
            peers.push(("BELAY_BASELINE_FIGURES", baseline()?));
        }
        table.push_str(&measure(&args.profile, "belay", "figures", &figure_parts, &peers)?);
    }
    for part in STANDALONE.iter().filter(|part| args.parts.is_empty() || standalone.contains(part)) {
        let package = if matches!(*part, "advise" | "related") { "belay-e2e" } else { "belay-oracles" };
        let lines = measure(&args.profile, package, part, &[], &[])?;
        // Keep only the first table's header.
        let header_lines = if table.is_empty() { 0 } else { 2 };
        table.extend(lines.split_inclusive('\n').skip(header_lines));
    }
    print!("{table}");
    if args.write {
        write(&table)?;
    }
    if runs_execute {
        compare_with_karpenter(&args.profile, &args.execute_args)?;
    }
    let failed = failed_rows(&table);
    ensure!(failed.is_empty(), "these targets were missed or not measured:\n{}", failed.join("\n"));
    Ok(())
}

/// Runs the benchmark `execute`, which exits with code 1 if it misses a target.
fn compare_with_karpenter(profile: &str, args: &[String]) -> anyhow::Result<()> {
    let mut command = workspace::cargo();
    command
        .args(["bench", "--quiet", "--profile", profile, "--package", "belay-e2e", "--bench", EXECUTE, "--"])
        .args(args);
    let status = command.status().context("cannot run cargo")?;
    ensure!(status.success(), "the benchmark {EXECUTE} failed or missed a target ({status})");
    Ok(())
}

/// Returns the rows whose target was missed or that could not be measured.
fn failed_rows(table: &str) -> Vec<&str> {
    table.lines().filter(|row| row.ends_with("| missed |") || row.contains("| not measured: ")).collect()
}

/// Replaces the table in contributing/benchmarks.md.
fn write(table: &str) -> anyhow::Result<()> {
    let path = workspace::root_dir().join("contributing/benchmarks.md");
    let page = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let updated = replace_table(&page, table).with_context(|| format!("{} has no table markers", path.display()))?;
    fs::write(&path, updated).with_context(|| format!("cannot write {}", path.display()))
}

/// Builds the benchmark of Belay's first version from source, and returns its path.
fn baseline() -> anyhow::Result<PathBuf> {
    let source = programs::released::FIRST.source()?;
    let mut command = workspace::cargo();
    command.args(["bench", "--no-run", "--locked", "--package=belay", "--bench=figures"]);
    // Use a separate target directory, because Cargo would confuse that version's packages with the current ones.
    let built = workspace::build(command.arg("--target-dir=target").current_dir(&source))
        .with_context(|| format!("cannot build the benchmark in {}", source.display()))?;
    built
        .into_iter()
        .find(|executable| executable.target == "figures")
        .map(|executable| executable.path)
        .context("cargo did not build the benchmark")
}

/// Runs a benchmark and returns its table. `peers` are environment variables with the paths of binaries to compare with.
fn measure(
    profile: &str,
    package: &str,
    bench: &str,
    parts: &[&str],
    peers: &[(&str, PathBuf)],
) -> anyhow::Result<String> {
    let mut command = workspace::cargo();
    command.envs(peers.iter().cloned());
    command.args(["bench", "--quiet", "--profile", profile, "--package", package, "--bench", bench, "--"]).args(parts);
    let output = command.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    ensure!(output.status.success(), "the benchmark {bench} failed ({})", output.status);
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
