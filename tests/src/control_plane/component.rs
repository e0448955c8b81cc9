//! Supervises one control plane process: captures its log and reports an unexpected exit.

use std::fs::OpenOptions;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::flags::Component;
use crate::process::{self, Process, Signal, Spawner};

/// Number of log lines in a report, enough for the first goroutine of a Go panic.
const TAIL: usize = 25;

/// Components that exited unexpectedly. A test reports these instead of timing out on the consequences.
#[derive(Debug, Default)]
pub struct Problems {
    exits: Mutex<Vec<(Component, String)>>,
    changed: Notify,
}

impl Problems {
    /// Returns the report for this component, if it exited unexpectedly.
    pub fn for_component(&self, component: Component) -> Option<String> {
        let exits = self.exits.lock();
        let latest = exits.iter().rev().find(|(exited, _)| *exited == component);
        latest.map(|(_, text)| text.clone())
    }

    /// Returns all reports so far.
    pub fn all(&self) -> Vec<String> {
        self.exits
            .lock()
            .iter()
            .map(|(_, text)| text.clone())
            .collect()
    }

    /// Waits for an unexpected exit. Returns immediately if there has already been one.
    pub async fn wait_for_any(&self) -> String {
        loop {
            let changed = self.changed.notified();
            if let Some((_, text)) = self.exits.lock().first() {
                return text.clone();
            }
            changed.await;
        }
    }

    fn report(&self, component: Component, text: String) {
        self.exits.lock().push((component, text));
        self.changed.notify_waiters();
    }

    fn forget(&self, component: Component) {
        self.exits.lock().retain(|(exited, _)| *exited != component);
    }
}

#[derive(Debug)]
pub(super) struct Supervised {
    process: Arc<Process>,
    exit_expected: Arc<AtomicBool>,
}

impl Supervised {
    pub(super) async fn start(
        component: Component,
        mut command: std::process::Command,
        log: &Path,
        spawner: &Spawner,
        problems: Arc<Problems>,
    ) -> anyhow::Result<Self> {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("cannot write {}", log.display()))?;
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone().context("cannot copy a file handle")?)
            .stderr(file);
        problems.forget(component);
        let process = spawner
            .spawn(command)
            .await
            .with_context(|| format!("cannot start {component}"))?;
        let supervised = Self {
            process: Arc::new(process),
            exit_expected: Arc::default(),
        };
        let (process, exit_expected, log) = (
            supervised.process.clone(),
            supervised.exit_expected.clone(),
            log.to_owned(),
        );
        tokio::spawn(async move {
            let status = process.exited().await;
            if !exit_expected.load(Ordering::SeqCst) {
                let exit_status = process::describe(status);
                problems.report(
                    component,
                    format!(
                        "{component} ended by itself with {exit_status}; its last lines:\n{}",
                        tail(&log)
                    ),
                );
            }
        });
        Ok(supervised)
    }

    pub(super) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn is_running(&self) -> bool {
        self.process.status().is_none()
    }

    /// Sends SIGTERM, then SIGKILL after `grace`. Sends only SIGKILL if `grace` is zero.
    pub(super) async fn stop(self, grace: Duration) {
        self.exit_expected.store(true, Ordering::SeqCst);
        if grace.is_zero() {
            self.process.signal(Signal::KILL);
            self.process.exited().await;
        } else {
            self.process.terminate(grace).await;
        }
    }
}

impl Drop for Supervised {
    fn drop(&mut self) {
        // The watcher task also owns the process, so dropping this handle would not kill it.
        self.exit_expected.store(true, Ordering::SeqCst);
        self.process.signal(Signal::KILL);
    }
}

/// Returns the last lines of a log file.
pub(super) fn tail(log: &Path) -> String {
    crate::process::tail(log, TAIL)
}
