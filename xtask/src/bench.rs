//! `cargo xtask bench`: prints what Belay costs beside what it may cost, from a release build.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use clap::Args;

use crate::workspace;

/// Between these stands the table in docs/measurements.md.
const MARKS: [&str; 2] = ["<!-- figures: cargo xtask bench --write -->\n", "<!-- end of figures -->"];

/// What to measure.
#[derive(Args)]
pub(crate) struct BenchArgs {
    /// Only these figures: load, ready, memory, costs, waits, planner, plan, devices, advise.
    parts: Vec<String>,
    /// Put the table into docs/measurements.md. On a machine that does nothing else meanwhile.
    #[arg(long, conflicts_with = "parts")]
    write: bool,
}

/// The parts that are measured beside upstream's own code or on its control plane, each by a program of its own.
const BESIDE_UPSTREAM: [&str; 3] = ["plan", "devices", "advise"];

/// Builds and runs it.
pub(crate) fn run(args: &BenchArgs) -> anyhow::Result<()> {
    let (beside, others): (Vec<&str>, Vec<&str>) =
        args.parts.iter().map(String::as_str).partition(|part| BESIDE_UPSTREAM.contains(part));
    let mut table = String::new();
    if !others.is_empty() || beside.is_empty() {
        table.push_str(&measure("belay", "figures", &others)?);
    }
    for part in BESIDE_UPSTREAM.iter().filter(|part| args.parts.is_empty() || beside.contains(part)) {
        let lines = measure("belay-e2e", part, &[])?;
        // Its head is there already.
        let head = if table.is_empty() { 0 } else { 2 };
        table.extend(lines.split_inclusive('\n').skip(head));
    }
    print!("{table}");
    if !args.write {
        return Ok(());
    }
    let path = workspace::folder().join("docs/measurements.md");
    let page = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let written = put(&page, &table).with_context(|| format!("{} has no place for figures", path.display()))?;
    fs::write(&path, written).with_context(|| format!("cannot write {}", path.display()))
}

/// The table that a benchmark prints.
fn measure(package: &str, bench: &str, parts: &[&str]) -> anyhow::Result<String> {
    let mut command = workspace::cargo();
    command.args(["bench", "--quiet", "--package", package, "--bench", bench, "--"]).args(parts);
    let output = command.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    ensure!(output.status.success(), "the benchmark {bench} failed ({})", output.status);
    String::from_utf8(output.stdout).context("the benchmark printed no text")
}

/// The text with the table in its place; absent where it has none.
fn put(text: &str, table: &str) -> Option<String> {
    let [begin, end] = MARKS;
    let (before, rest) = text.split_once(begin)?;
    let (_, after) = rest.split_once(end)?;
    Some(format!("{before}{begin}\n{table}\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_a_place_for_figures() {
        let page = fs::read_to_string(workspace::folder().join("docs/measurements.md")).unwrap();
        assert!(put(&page, "| a |\n").is_some());
    }

    #[test]
    fn a_table_takes_the_place_of_the_one_before() {
        let [begin, end] = MARKS;
        let text = format!("one\n\n{begin}{end}\n\ntwo\n");
        let once = put(&text, "| a |\n").unwrap();
        assert_eq!(once, format!("one\n\n{begin}\n| a |\n\n{end}\n\ntwo\n"));
        assert_eq!(put(&once, "| a |\n").unwrap(), once);
        assert_eq!(put("one", "| a |\n"), None);
    }
}
