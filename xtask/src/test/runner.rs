//! Runs one step of a test run: writes its output to a log file, records its times, and prints its result.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};

use super::cpu;
use super::processes::RUN;
use super::times::StepTime;

/// The file in the log directory to which every run appends the times of each step.
const TIMES: &str = "times.tsv";
const HEADER: &str = "run\tstep\tseconds\tresult\tcpu_seconds\n";

pub(super) struct Outcome {
    pub(super) has_passed: bool,
    /// The tests in libtest's closing list of failures. It is empty if the process crashed before that list.
    pub(super) failed_tests: Vec<String>,
}

/// The results of the steps so far.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) failed_steps: Vec<String>,
    pub(super) times: Vec<StepTime>,
}

pub(super) struct Runner {
    logs: PathBuf,
    /// When the run started, in seconds since 1970. It identifies the run in [`TIMES`].
    id: u64,
    times: File,
    totals: Mutex<Totals>,
}

impl Runner {
    pub(super) fn new(logs: PathBuf) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&logs)
            .with_context(|| format!("cannot create {}", logs.display()))?;
        let path = logs.join(TIMES);
        let cannot_write = || format!("cannot write {}", path.display());
        let mut times = File::options()
            .create(true)
            .append(true)
            .open(&path)
            .with_context(cannot_write)?;
        // A file with other columns gets a second header.
        if !std::fs::read_to_string(&path)
            .with_context(cannot_write)?
            .contains(HEADER)
        {
            times
                .write_all(HEADER.as_bytes())
                .with_context(cannot_write)?;
        }
        let id = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs();
        Ok(Self {
            logs,
            id,
            times,
            totals: Mutex::default(),
        })
    }

    /// Appends a row immediately, so that an interrupted run keeps its times.
    fn record_times(&self, name: &str, wall: Duration, cpu: Duration, has_passed: bool) {
        let result = if has_passed { "ok" } else { "failed" };
        let row = format!(
            "{}\t{name}\t{:.1}\t{result}\t{:.1}\n",
            self.id,
            wall.as_secs_f64(),
            cpu.as_secs_f64()
        );
        if let Err(error) = (&self.times).write_all(row.as_bytes()) {
            eprintln!("cannot write {}: {error}", self.logs.join(TIMES).display());
        }
    }

    /// Runs a step that later steps depend on, and returns whether it passed. It can take minutes, and nothing else
    /// prints during that time.
    pub(super) fn prepare(&self, name: &'static str, command: &mut Command) -> bool {
        println!("running {name:28}the log is {}", self.log(name).display());
        self.step(name, name, command).has_passed
    }

    /// Runs a step of a stage. If it fails, prints its log.
    pub(super) fn step(&self, stage: &'static str, name: &str, command: &mut Command) -> Outcome {
        let (started, log) = (Instant::now(), self.log(name));
        let mut cpu = Duration::ZERO;
        let result = run_logged(command, &log, &mut cpu);
        let wall = started.elapsed();
        self.record_times(name, wall, cpu, result.is_ok());
        let text = String::from_utf8_lossy(&std::fs::read(&log).unwrap_or_default()).into_owned();
        let (passed, failed) = count_tests(&text);
        let line = format!(
            "{name:28}{:7.1} s {:7.1} CPU-s",
            wall.as_secs_f64(),
            cpu.as_secs_f64()
        );
        let mut totals = self.totals();
        totals.passed += passed;
        totals.times.push(StepTime {
            stage,
            started,
            wall,
            cpu,
        });
        match &result {
            Ok(()) if passed == 0 => println!("ok      {line}"),
            Ok(()) => println!("ok      {line}  {passed:4} passed"),
            Err(error) => {
                totals.failed += failed.max(1);
                totals.failed_steps.push(name.to_owned());
                println!(
                    "{text}\nFAILED  {line}  {error:#}; the log is {}",
                    log.display()
                );
            }
        }
        Outcome {
            has_passed: result.is_ok(),
            failed_tests: failed_tests(&text),
        }
    }

    /// Records the times of the whole run, and returns its results.
    pub(super) fn finish(self, wall: Duration) -> Totals {
        let totals = std::mem::take(&mut *self.totals());
        self.record_times(
            "total",
            wall,
            totals.times.iter().map(|time| time.cpu).sum(),
            totals.failed_steps.is_empty(),
        );
        totals
    }

    fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }

    fn totals(&self) -> MutexGuard<'_, Totals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs a command that must succeed, and marks it as a process of this run. Sets `cpu` even if it fails.
fn run_logged(command: &mut Command, log: &Path, cpu: &mut Duration) -> anyhow::Result<()> {
    let file = File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
    // A failed test prints the state of its cluster. A backtrace would only bury that.
    command
        .env(RUN, std::process::id().to_string())
        .env("RUST_BACKTRACE", "0");
    command
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file);
    let program = command.get_program().display().to_string();
    let mut child = command
        .spawn()
        .with_context(|| format!("cannot run {program}"))?;
    *cpu = cpu::measure_until_exit(&child);
    let status = child
        .wait()
        .with_context(|| format!("cannot wait for {program}"))?;
    ensure!(status.success(), "{status}");
    Ok(())
}

/// Adds up the passed and the failed tests in libtest's summaries.
fn count_tests(log: &str) -> (usize, usize) {
    let count = |outcome: &str| {
        let summaries = log.lines().filter(|line| line.starts_with("test result: "));
        summaries
            .filter_map(|line| {
                line.split_once(outcome)?
                    .0
                    .rsplit(' ')
                    .next()?
                    .parse::<usize>()
                    .ok()
            })
            .sum()
    };
    (count(" passed;"), count(" failed;"))
}

/// Returns the names in the list that libtest prints before its summary.
fn failed_tests(log: &str) -> Vec<String> {
    let before_summary = log
        .rsplit_once("\n\ntest result: FAILED")
        .map_or("", |(before, _)| before);
    let list = before_summary
        .rsplit_once("\nfailures:\n")
        .map_or("", |(_, list)| list);
    list.lines().map(|line| line.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests;
