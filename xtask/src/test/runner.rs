//! Runs the steps of a test run: writes their output to log files, and prints their results.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context as _, ensure};

use super::processes::RUN;
use super::steps::Step;

/// The results of the steps so far.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) failed_steps: Vec<String>,
}

pub(super) struct Runner {
    logs: PathBuf,
    /// The number of concurrent steps.
    jobs: usize,
    keep_going: bool,
    totals: Mutex<Totals>,
}

impl Runner {
    pub(super) fn new(logs: PathBuf, jobs: usize, keep_going: bool) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&logs)
            .with_context(|| format!("cannot create {}", logs.display()))?;
        Ok(Self {
            logs,
            jobs,
            keep_going,
            totals: Mutex::default(),
        })
    }

    /// Returns whether a failure keeps further steps from starting.
    pub(super) fn has_stopped(&self) -> bool {
        !self.keep_going && !lock(&self.totals).failed_steps.is_empty()
    }

    /// Runs the steps concurrently, and starts them in their order.
    pub(super) fn run(&self, steps: Vec<Step<'_>>) {
        let waiting = Mutex::new(steps.into_iter());
        let next = || lock(&waiting).next();
        std::thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| {
                    while !self.has_stopped()
                        && let Some(mut step) = next()
                    {
                        self.step(&step.name, &mut step.command);
                    }
                });
            }
        });
    }

    /// Runs a step that later steps depend on, and returns whether it passed. It can take minutes, and nothing else
    /// prints during that time.
    pub(super) fn prepare(&self, name: &str, command: &mut Command) -> bool {
        println!("running {name:28}the log is {}", self.log(name).display());
        self.step(name, command)
    }

    /// Runs a step, and returns whether it passed. If it fails, prints its log.
    fn step(&self, name: &str, command: &mut Command) -> bool {
        let log = self.log(name);
        let started = Instant::now();
        let result = run_logged(command, &log);
        let line = format!("{name:28}{:7.1} s", started.elapsed().as_secs_f64());

        let text = String::from_utf8_lossy(&std::fs::read(&log).unwrap_or_default()).into_owned();
        let (passed, failed) = count_tests(&text);
        let mut totals = lock(&self.totals);
        totals.passed += passed;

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
        result.is_ok()
    }

    pub(super) fn finish(self) -> Totals {
        std::mem::take(&mut *lock(&self.totals))
    }

    fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a command that must succeed, and marks it as a process of this run.
fn run_logged(command: &mut Command, log: &Path) -> anyhow::Result<()> {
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
    let status = command
        .status()
        .with_context(|| format!("cannot run {program}"))?;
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

#[cfg(test)]
mod tests;
