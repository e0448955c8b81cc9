//! One run of `belay drain -o json`, and its events.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::tools::{Exit, Running};
use belay_e2e::world::eventually;
use serde_json::Value;

/// Timeout for a run.
pub(super) const RUN_WITHIN: Duration = Duration::from_mins(4);

pub(super) struct Run {
    pub(super) process: Running,
}

impl Run {
    /// Returns the events of one kind so far.
    pub(super) fn events(&self, kind: &str) -> Vec<Value> {
        let lines = self
            .process
            .lines()
            .into_iter()
            .filter(|line| !line.stderr && line.text.contains(kind));
        let events = lines.filter_map(|line| serde_json::from_str::<Value>(&line.text).ok());
        events.filter(|event| event["event"] == kind).collect()
    }

    /// Waits for an event that has `text` in any field. Fails as soon as the run exits without one.
    pub(super) async fn event(&self, kind: &str, text: &str) -> anyhow::Result<Value> {
        let find = || {
            self.events(kind)
                .into_iter()
                .find(|event| event.to_string().contains(text))
        };
        let what = format!("the event {kind} with {text:?}");
        eventually(&what, RUN_WITHIN, async || {
            ensure!(find().is_some() || !self.process.is_running(), "{self}");
            Ok(())
        })
        .await?;
        if let Some(event) = find() {
            return Ok(event);
        }
        let exit = self.process.exit(RUN_WITHIN).await?;
        find().with_context(|| format!("{what} is missing: {exit}"))
    }

    /// Waits for the exit. Checks its code, and that the standard output consists of events.
    pub(super) async fn exits_with(&self, code: i32) -> anyhow::Result<Exit> {
        let exit = self.process.exit(RUN_WITHIN).await?;
        ensure!(exit.code == Some(code), "expected exit code {code}: {exit}");
        for line in exit.stdout().lines() {
            let event: Value = serde_json::from_str(line).unwrap_or_default();
            ensure!(
                event["time"].is_string() && event["event"].is_string(),
                "not an event: {line}"
            );
        }
        Ok(exit)
    }

    pub(super) async fn summary(&self) -> anyhow::Result<Value> {
        self.event("Summary", "").await
    }

    /// Returns the summary's time without a ready pod for a workload, in seconds.
    pub(super) async fn observed_downtime(&self, name: &str) -> anyhow::Result<f64> {
        let (summary, suffix) = (self.summary().await?, format!("/{name}"));
        let mut rows = summary["workloads"].as_array().into_iter().flatten();
        let row = rows.find(|row| {
            row["workload"]
                .as_str()
                .is_some_and(|workload| workload.ends_with(&suffix))
        });
        row.and_then(|row| row["observedSeconds"].as_f64())
            .with_context(|| format!("no {name} in {summary}"))
    }

    pub(super) fn stderr_contains(&self, text: &str) -> bool {
        self.process
            .lines()
            .iter()
            .any(|line| line.stderr && line.text.contains(text))
    }

    /// Sends SIGKILL, and waits until the process has exited. Its `--exec` command can still be running.
    pub(super) async fn kill(&self) -> anyhow::Result<()> {
        self.process.kill();
        eventually("the run is killed", RUN_WITHIN, async || {
            ensure!(!self.process.is_running());
            Ok(())
        })
        .await
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.process
            .lines()
            .iter()
            .try_for_each(|line| write!(f, "\n  {}", line.text))
    }
}
