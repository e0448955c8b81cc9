//! Finds the processes that a test run left behind.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;

/// Set for every process of a run, and inherited by its children.
pub(super) const RUN: &str = "BELAY_TEST_RUN";

/// How long processes may take to exit after they were killed.
const GONE_WITHIN: Duration = Duration::from_secs(5);

/// Fails if a process of this run is still running.
pub(super) fn ensure_none_left() -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let leftovers = marked_processes(&format!("{RUN}={}", std::process::id()));
        if leftovers.is_empty() {
            return Ok(());
        }
        ensure!(
            started.elapsed() < GONE_WITHIN,
            "these processes were left running: {}",
            leftovers.join(", ")
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Returns the processes that have this variable in their environment, as `PID name`.
fn marked_processes(variable: &str) -> Vec<String> {
    let own_pid = std::process::id().to_string();
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .map(|entry| entry.path())
        .filter(|directory| is_marked(directory, variable))
        .filter_map(|directory| {
            let pid = directory.file_name()?.to_string_lossy().into_owned();
            let name = std::fs::read_to_string(directory.join("comm")).ok()?;
            (pid != own_pid).then(|| format!("{pid} {}", name.trim()))
        })
        .collect()
}

fn is_marked(process: &Path, variable: &str) -> bool {
    // The environment of another user's process is unreadable. Such a process is not part of this run.
    let environment = std::fs::read(process.join("environ")).unwrap_or_default();
    environment
        .split(|&byte| byte == 0)
        .any(|entry| entry == variable.as_bytes())
}

#[cfg(test)]
mod tests;
