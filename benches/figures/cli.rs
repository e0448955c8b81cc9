//! Runs the CLI or its reference on one core, and measures it from the start of the process to its exit.

use std::ffi::OsStr;
use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use crate::memory::resident;
use crate::process::cpu_time_of_children;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(crate) struct Run {
    pub(crate) elapsed: Duration,
    pub(crate) cpu_time: Duration,
    /// The peak resident memory, in MiB.
    pub(crate) peak: f64,
    pub(crate) output: String,
}

/// Runs `belay` in a directory. The arguments are separated by spaces.
pub(crate) fn run(directory: &Path, args: &str) -> anyhow::Result<Run> {
    run_program(&crate::api::binary(), directory, args)
}

/// Lets `jq` parse `dump.json`. Unlike a command of Belay, this reference does not change when Belay becomes faster.
pub(crate) fn run_jq(directory: &Path) -> anyhow::Result<Run> {
    run_program("jq".as_ref(), directory, "-c .kind dump.json")
        .context("this benchmark requires jq")
}

fn run_program(program: &OsStr, directory: &Path, args: &str) -> anyhow::Result<Run> {
    let (mut command, output) = (Command::new("taskset"), directory.join("output"));
    command
        .arg("--cpu-list")
        .arg(first_allowed_core()?)
        .arg(program);
    command
        .args(args.split(' '))
        .current_dir(directory)
        .stdout(File::create(&output)?);
    let (earlier, started) = (cpu_time_of_children()?, Instant::now());
    let mut child = command
        .spawn()
        .context("cannot start taskset (Debian: util-linux)")?;
    let mut peak = 0.0_f64;
    loop {
        if let Some(status) = child.try_wait()? {
            ensure!(
                status.success(),
                "{} {args} failed ({status})",
                program.display()
            );
            let (elapsed, cpu_time) = (
                started.elapsed(),
                cpu_time_of_children()?.saturating_sub(earlier),
            );
            return Ok(Run {
                elapsed,
                cpu_time,
                peak,
                output: std::fs::read_to_string(output)?,
            });
        }
        peak = peak.max(resident(child.id(), "VmHWM:"));
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn first_allowed_core() -> anyhow::Result<String> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let list = status
        .lines()
        .find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    Ok(list
        .context("/proc/self/status lists no CPUs")?
        .trim()
        .chars()
        .take_while(char::is_ascii_digit)
        .collect())
}
