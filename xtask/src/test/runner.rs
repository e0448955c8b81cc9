//! Runs one step of a test run: writes its output to a log file, and prints one line about its result.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context as _, anyhow, ensure};

use super::processes::RUN;

/// The log file of a step.
pub(super) struct Log(PathBuf);

impl Log {
    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Sends the command's output to this log, and marks the command as a process of this run.
    pub(super) fn attach<'a>(&self, command: &'a mut Command) -> anyhow::Result<&'a mut Command> {
        let file = File::options().append(true).open(&self.0);
        let file = file.with_context(|| format!("cannot write {}", self.0.display()))?;
        // A failed test prints the state of its cluster. A backtrace would only bury that.
        command.env(RUN, std::process::id().to_string()).env("RUST_BACKTRACE", "0");
        Ok(command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file))
    }

    /// Runs a command that must succeed.
    pub(super) fn run(&self, command: &mut Command) -> anyhow::Result<()> {
        let program = command.get_program().display().to_string();
        let status = self.attach(command)?.status().with_context(|| format!("cannot run {program}"))?;
        ensure!(status.success(), "{program} failed ({status})");
        Ok(())
    }
}

/// The results of the steps so far.
#[derive(Default)]
pub(super) struct Totals {
    pub(super) passed: usize,
    pub(super) failed: usize,
    pub(super) failed_steps: Vec<String>,
}

pub(super) struct Runner {
    logs: PathBuf,
    totals: Mutex<Totals>,
}

impl Runner {
    pub(super) fn new(logs: PathBuf) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
        Ok(Self { logs, totals: Mutex::default() })
    }

    /// Runs a step, and returns its value if it passed. If it failed, prints its log.
    pub(super) fn step<T>(&self, name: &str, work: impl FnOnce(&Log) -> anyhow::Result<T>) -> Option<T> {
        let (started, log) = (Instant::now(), Log(self.logs.join(format!("{name}.log"))));
        let created = File::create(log.path()).with_context(|| format!("cannot write {}", log.path().display()));
        let work = AssertUnwindSafe(|| work(&log));
        let result = created.and_then(|_| catch_unwind(work).unwrap_or_else(|_| Err(anyhow!("the step panicked"))));
        let seconds = started.elapsed().as_secs_f64();
        let text = String::from_utf8_lossy(&std::fs::read(log.path()).unwrap_or_default()).into_owned();
        let (passed, failed) = count_tests(&text);
        let mut totals = self.totals.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        totals.passed += passed;
        match &result {
            Ok(_) if passed == 0 => println!("ok      {name:28}{seconds:7.1} s"),
            Ok(_) => println!("ok      {name:28}{seconds:7.1} s  {passed:4} passed"),
            Err(error) => {
                totals.failed += failed.max(1);
                totals.failed_steps.push(name.to_owned());
                println!("{text}\nFAILED  {name:28}{seconds:7.1} s  {error:#}; the log is {}", log.path().display());
            }
        }
        result.ok()
    }

    pub(super) fn into_totals(self) -> Totals {
        self.totals.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

/// Adds up the passed and the failed tests in libtest's summaries.
fn count_tests(log: &str) -> (usize, usize) {
    let count = |outcome: &str| {
        let summaries = log.lines().filter(|line| line.starts_with("test result: "));
        summaries.filter_map(|line| line.split_once(outcome)?.0.rsplit(' ').next()?.parse::<usize>().ok()).sum()
    };
    (count(" passed;"), count(" failed;"))
}

#[cfg(test)]
mod tests;
