//! What Belay costs, printed beside what it may cost. `cargo xtask bench` runs it from a release build. Nothing here
//! decides whether a test passes: a busy machine only prints worse figures.

mod api;
mod baseline;
mod cluster;
mod costs;
mod h2load;
mod load;
mod machine;
mod memory;
mod planner;
mod process;
mod ready;
mod reviews;
mod served;
mod table;
mod waits;

use std::process::ExitCode;

/// As in the program itself.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures, and adds its lines.
type Measure = fn(&mut table::Table) -> anyhow::Result<()>;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    // A cache is filled in a process of its own, so that nothing that was freed before hides what it needs; and what
    // serves under load does nothing else.
    if let [what, pods] = args.as_slice()
        && let Ok(pods) = pods.parse()
    {
        match what.as_str() {
            costs::CHILD => return costs::child(pods),
            memory::CHILD => return memory::child(pods),
            planner::CHILD => return planner::child(pods),
            served::CHILD => return served::child(pods),
            _ => {}
        }
    }
    let parts: [(&str, Measure); 7] = [
        ("load", load::measure),
        ("waits", waits::measure),
        ("costs", costs::measure),
        ("baseline", baseline::measure),
        ("ready", ready::measure),
        ("memory", memory::measure),
        ("planner", planner::measure),
    ];
    // Cargo adds an argument of its own to all benchmarks.
    let asked: Vec<_> = args.iter().filter(|arg| *arg != "--bench").collect();
    if let Some(unknown) = asked.iter().find(|arg| parts.iter().all(|(name, _)| name != *arg)) {
        eprintln!("error: there are no figures {unknown:?}, only of {}", parts.map(|(name, _)| name).join(", "));
        return ExitCode::FAILURE;
    }
    let mut table = table::Table::default();
    machine::measure(&mut table);
    for (name, measure) in parts {
        if (asked.is_empty() || asked.iter().any(|arg| *arg == name))
            && let Err(error) = measure(&mut table)
        {
            table.note(name, format!("not measured: {error:#}"));
        }
    }
    print!("{table}");
    ExitCode::SUCCESS
}
