//! Prints Belay's latency, throughput and memory use with their targets. `cargo xtask bench` runs this from a release
//! build. No test depends on the results, because they get worse on a busy machine.

mod api;
mod cli;
mod cluster;
mod forecast;
mod h2load;
mod load;
mod machine;
mod memory;
mod planner;
mod process;
mod ready;
mod repeated;
mod reviews;
mod served;
mod shapes;
mod table;

use std::process::ExitCode;

/// The same allocator as in the `belay` binary.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A benchmark that adds its rows to the table.
type Measure = fn(&mut table::Table) -> anyhow::Result<()>;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    // Caches are populated in a child process, so that previously freed memory does not hide their size. The server under
    // load also has a dedicated process.
    if let [mode, pods] = args.as_slice()
        && let Ok(pods) = pods.parse()
    {
        match mode.as_str() {
            memory::CHILD => return memory::child(pods),
            planner::CHILD => return planner::child(pods),
            served::CHILD => return served::child(pods),
            _ => {}
        }
    }
    let parts: [(&str, Measure); 7] = [
        ("load", load::measure),
        ("ready", ready::measure),
        ("memory", memory::measure),
        ("planner", planner::measure),
        ("forecast", forecast::measure),
        ("serve", repeated::measure),
        ("shapes", shapes::measure),
    ];
    // Cargo passes `--bench` to every benchmark.
    let selected: Vec<_> = args.iter().filter(|arg| *arg != "--bench").collect();
    if let Some(unknown) = selected
        .iter()
        .find(|arg| parts.iter().all(|(name, _)| name != *arg))
    {
        eprintln!(
            "error: unknown benchmark {unknown:?}; expected one of {}",
            parts.map(|(name, _)| name).join(", ")
        );
        return ExitCode::FAILURE;
    }
    let mut table = table::Table::default();
    machine::measure(&mut table);
    for (name, measure) in parts {
        if (selected.is_empty() || selected.iter().any(|arg| *arg == name))
            && let Err(error) = measure(&mut table)
        {
            table.note(name, format!("not measured: {error:#}"));
        }
    }
    print!("{table}");
    ExitCode::SUCCESS
}
