//! Compares `consolidation.mode: Execute` with Karpenter alone, in two NodePools with identical workloads on a real
//! control plane. Run it with `cargo xtask bench execute`.
//!
//! Progress is printed to standard error, and the table to standard output.

mod audit_log;
mod changing_load;
mod instance_types;
mod stage;
mod static_load;
#[allow(dead_code, reason = "the module is shared with the other benchmarks")]
#[path = "../../../benches/figures/table.rs"]
mod table;
mod waste;
mod workloads;

use std::process::ExitCode;

use anyhow::{Context as _, bail};

use crate::table::Table;

const USAGE: &str = "usage: execute [static [SEED...] | changing [SEED...]]";

const STATIC_SEEDS: [u64; 5] = [1, 2, 3, 4, 5];
const CHANGING_SEEDS: [u64; 3] = [1, 2, 3];

fn parse_seed(text: &str) -> anyhow::Result<u64> {
    text.parse()
        .with_context(|| format!("the seed {text:?} is not a non-negative integer; {USAGE}"))
}

fn measure(args: &[&str]) -> anyhow::Result<Table> {
    let (mut table, duration) = (Table::default(), changing_load::duration()?);
    let seeds: Vec<u64> = args
        .iter()
        .skip(1)
        .copied()
        .map(parse_seed)
        .collect::<anyhow::Result<_>>()?;
    let (static_seeds, changing_seeds): (&[u64], &[u64]) = match args {
        [] => (&STATIC_SEEDS, &CHANGING_SEEDS),
        ["static"] => (&STATIC_SEEDS, &[]),
        ["static", ..] => (&seeds, &[]),
        ["changing"] => (&[], &CHANGING_SEEDS),
        ["changing", ..] => (&[], &seeds),
        _ => bail!("{USAGE}"),
    };
    static_load::run(&mut table, static_seeds);
    changing_load::run(&mut table, changing_seeds, duration);
    Ok(table)
}

/// Reports a failed run. The table gets only the first line of the error, which can include logs.
fn add_failure(table: &mut Table, label: &str, error: &anyhow::Error) {
    let message = format!("{error:#}");
    eprintln!("{label} failed: {message}");
    table.note(
        label,
        format!(
            "not measured: {}",
            message.lines().next().unwrap_or_default()
        ),
    );
}

fn main() -> anyhow::Result<ExitCode> {
    // `cargo bench` adds `--bench`.
    let args: Vec<String> = std::env::args()
        .skip(1)
        .filter(|arg| arg != "--bench")
        .collect();
    let table = measure(&args.iter().map(String::as_str).collect::<Vec<_>>())?.to_string();
    print!("{table}");
    let has_failed = table.contains("| missed |") || table.contains("| not measured: ");
    Ok(if has_failed {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}
