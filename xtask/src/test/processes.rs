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
    let began = Instant::now();
    loop {
        let left = marked_processes(&format!("{RUN}={}", std::process::id()));
        if left.is_empty() {
            return Ok(());
        }
        ensure!(began.elapsed() < GONE_WITHIN, "these processes were left running: {}", left.join(", "));
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Returns the processes that have this variable in their environment, as `PID name`.
fn marked_processes(variable: &str) -> Vec<String> {
    let own = std::process::id().to_string();
    let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .map(|entry| entry.path())
        .filter(|folder| is_marked(folder, variable))
        .filter_map(|folder| {
            let number = folder.file_name()?.to_string_lossy().into_owned();
            let name = std::fs::read_to_string(folder.join("comm")).ok()?;
            (number != own).then(|| format!("{number} {}", name.trim()))
        })
        .collect()
}

fn is_marked(process: &Path, variable: &str) -> bool {
    // The environment of another user's process is unreadable. Such a process is not part of this run.
    let environment = std::fs::read(process.join("environ")).unwrap_or_default();
    environment.split(|&byte| byte == 0).any(|entry| entry == variable.as_bytes())
}

#[cfg(test)]
mod tests;
