//! Measures the resident memory of a process that contains only the caches.

use std::process::{Command, ExitCode};

use crate::cluster::{Size, populated_caches};
use crate::table::Table;

/// The argument that makes a child process populate the caches.
pub(crate) const CHILD: &str = "fill-caches";

/// Pod counts, each with the memory limit for the whole process in MiB.
const TARGETS: [(usize, f64); 3] = [(10_000, 64.0), (50_000, 128.0), (150_000, 300.0)];

/// Returns the environment variables that the image sets, such as the delay before freed memory is returned to the OS.
pub(crate) fn environment() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("../../Dockerfile").lines();
    lines.filter_map(|line| line.strip_prefix("ENV ")?.split_once('='))
}

/// Measures cache memory. The targets include startup memory, which is approximated by the child process's.
pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    for (pods, limit) in TARGETS {
        let Resident { after, peak } = run(CHILD, pods)?;
        table.at_most(
            &format!("handover and deletion cost caches with {pods} pods"),
            after,
            limit,
            "MiB",
        );
        table.note("… peak memory while listing", format!("{peak:.2} MiB"));
    }
    Ok(())
}

/// Resident memory in MiB.
pub(crate) struct Resident {
    pub(crate) after: f64,
    pub(crate) peak: f64,
}

/// Runs a child process and parses the memory use that it prints.
pub(crate) fn run(child: &str, pods: usize) -> anyhow::Result<Resident> {
    let program = std::env::current_exe()?;
    let output = Command::new(program)
        .args([child, &pods.to_string()])
        .envs(environment())
        .output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let figures: Vec<f64> = text
        .split_whitespace()
        .map_while(|figure| figure.parse().ok())
        .collect();
    match figures.as_slice() {
        [after, peak] => Ok(Resident {
            after: *after,
            peak: *peak,
        }),
        _ => anyhow::bail!(
            "{child} with {pods} pods printed {text:?} ({})",
            output.status
        ),
    }
}

/// Populates the caches, and prints the resident memory afterward and at its peak, in MiB.
pub(crate) fn child(pods: usize) -> ExitCode {
    let caches = populated_caches(Size { pods });
    println!("{} {}", own_resident("VmRSS:"), own_resident("VmHWM:"));
    drop(caches);
    ExitCode::SUCCESS
}

pub(crate) fn own_resident(key: &str) -> f64 {
    resident(std::process::id(), key)
}

/// Reads a memory field of `/proc/PID/status`, in MiB.
pub(crate) fn resident(process: u32, key: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(key));
    let kib: f64 = line
        .and_then(|line| line.split_whitespace().next()?.parse().ok())
        .unwrap_or_default();
    kib / 1024.0
}
