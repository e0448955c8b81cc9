//! The counters of a soak run, and the table that reports them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use strum::IntoEnumIterator as _;

use super::judge::{EvictionCounts, Finding, Invariant};
use super::plan::Target;
use crate::load::LoadStats;

/// Runs with at least this many drains must include a fault. The first fault occurs within seconds ([`super::plan`]),
/// but a shorter run can finish before it.
const MIN_DRAINS_WITH_FAULT: usize = 20;

/// What a soak has counted so far.
#[derive(Debug, Clone, Default)]
pub struct Tally {
    pub(super) seed: u64,
    pub(super) planned: usize,
    pub(super) parallel: usize,
    pub(super) took: Duration,
    pub(super) interrupted: bool,
    pub(super) scenes: usize,
    pub(super) drains: BTreeMap<Target, usize>,
    pub(super) setbacks: BTreeMap<&'static str, usize>,
    /// Number of probe evictions, and how many of them no webhook entry responded to.
    pub(super) probes: Option<(usize, usize)>,
    /// Number of drain retries, by reason.
    pub(super) retries: BTreeMap<&'static str, usize>,
    /// The longest drain, from its first attempt to its success.
    pub(super) longest: Duration,
    pub(super) faults: BTreeMap<&'static str, usize>,
    pub(super) outcomes: BTreeMap<String, usize>,
    pub(super) requests: u64,
    /// Requests that failed because of stale endpoints during a control plane outage.
    pub(super) endpoint_lag_failures: u64,
    pub(super) evictions: EvictionCounts,
    pub(super) violations: BTreeMap<Invariant, u64>,
    /// Bytes in use, by component, at the start and at the end.
    pub(super) memory: Vec<(String, u64, u64)>,
}

impl Tally {
    /// Returns the number of successful drains.
    pub fn drained(&self) -> usize {
        self.drains.values().sum()
    }

    /// Returns whether every drain succeeded without violations. A run without requests, holds or faults proves
    /// nothing, and is not clean.
    pub fn is_clean(&self) -> bool {
        let has_traffic = self.requests > 0 && self.evictions.held > 0;
        let has_required_fault =
            self.planned < MIN_DRAINS_WITH_FAULT || self.faults.values().any(|count| *count > 0);
        self.violations.values().all(|count| *count == 0)
            && self.drained() == self.planned
            && has_traffic
            && has_required_fault
    }

    pub(super) fn record_drain(&mut self, target: Target, took: Duration) {
        *self.drains.entry(target).or_default() += 1;
        self.longest = self.longest.max(took);
    }

    pub(super) fn record_requests(&mut self, stats: &LoadStats) {
        self.requests += stats.ok + stats.failed();
    }

    pub(super) fn record_evictions(&mut self, counts: EvictionCounts) {
        self.evictions.asked += counts.asked;
        self.evictions.held += counts.held;
        self.evictions.unanswered += counts.unanswered;
        self.evictions.passed += counts.passed;
    }

    pub(super) fn record_finding(&mut self, finding: &Finding) {
        *self.violations.entry(finding.invariant).or_default() += finding.times;
    }

    /// Returns a one-line progress report.
    pub(super) fn progress(&self) -> String {
        let faults: usize = self.faults.values().sum();
        let violations: Vec<String> = self
            .violations
            .iter()
            .filter(|(_, count)| **count > 0)
            .map(|(invariant, count)| format!("{count} {invariant}"))
            .collect();
        let verdict = if violations.is_empty() {
            "no violations".to_owned()
        } else {
            violations.join(", ")
        };
        format!(
            "{:5.1} min  {} of {} drains, {faults} faults, {} requests checked; {verdict}",
            self.took.as_secs_f64() / 60.0,
            self.drained(),
            self.planned,
            self.requests,
        )
    }

    fn rows(&self) -> Vec<(String, String)> {
        let mut rows = Vec::new();
        let mut row = |label: &str, value: String| rows.push((label.to_owned(), value));
        let interrupted = if self.interrupted {
            ", interrupted"
        } else {
            ""
        };
        row(
            "drains",
            format!("{} of {}{interrupted}", self.drained(), self.planned),
        );
        for target in Target::iter() {
            row(
                &format!("… {target}"),
                self.drains
                    .get(&target)
                    .copied()
                    .unwrap_or_default()
                    .to_string(),
            );
        }
        for (setback, count) in &self.setbacks {
            row(&format!("with a setback: {setback}"), count.to_string());
        }
        if let Some((sent, unanswered)) = self.probes {
            row(
                "probe evictions that failed open",
                format!("{unanswered} of {sent}"),
            );
        }
        row(
            "sets of workloads",
            format!(
                "{}, {} at a time, seed {}",
                self.scenes, self.parallel, self.seed
            ),
        );
        row(
            "time",
            format!(
                "{:.1} min, longest drain {:.0} s",
                self.took.as_secs_f64() / 60.0,
                self.longest.as_secs_f64()
            ),
        );
        row(
            "drain retries",
            self.retries.values().sum::<usize>().to_string(),
        );
        for (reason, count) in &self.retries {
            row(&format!("… {reason}"), count.to_string());
        }
        row("faults", self.faults.values().sum::<usize>().to_string());
        for (kind, count) in &self.faults {
            row(&format!("… {kind}"), count.to_string());
        }
        row("eviction requests", self.evictions.asked.to_string());
        row("… held by Belay", self.evictions.held.to_string());
        row(
            "… failed because no webhook replica responded",
            self.evictions.unanswered.to_string(),
        );
        row("… allowed", self.evictions.passed.to_string());
        for (outcome, count) in &self.outcomes {
            row(&format!("holds that ended as {outcome}"), count.to_string());
        }
        row("requests sent", self.requests.to_string());
        row(
            "… lost to stale endpoints during a control plane outage",
            self.endpoint_lag_failures.to_string(),
        );
        for (component, start, end) in &self.memory {
            row(
                &format!("memory of {component}, start and end"),
                format!("{}, {}", mebibytes(*start), mebibytes(*end)),
            );
        }
        for invariant in Invariant::iter() {
            row(
                &format!("**{invariant}**"),
                format!(
                    "**{}**",
                    self.violations.get(&invariant).copied().unwrap_or_default()
                ),
            );
        }
        rows
    }
}

/// Renders a Markdown table. Counts that must be 0 are bold.
impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.rows();
        let length = |text: &String| text.chars().count();
        let label_width = rows
            .iter()
            .map(|(label, _)| length(label))
            .max()
            .unwrap_or_default();
        let value_width = rows
            .iter()
            .map(|(_, value)| length(value))
            .max()
            .unwrap_or_default();
        writeln!(f, "| {:label_width$} | {:value_width$} |", "What", "Count")?;
        writeln!(
            f,
            "|-{}-|-{}-|",
            "-".repeat(label_width),
            "-".repeat(value_width)
        )?;
        for (label, value) in rows {
            writeln!(f, "| {label:label_width$} | {value:value_width$} |")?;
        }
        Ok(())
    }
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

#[cfg(test)]
mod tests;
