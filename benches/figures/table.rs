//! The table of benchmark results and their targets, and the statistics for it.

use std::fmt;
use std::time::Duration;

struct Line {
    what: String,
    measured: String,
    target: String,
    met: Option<bool>,
}

/// All rows, in measurement order.
#[derive(Default)]
pub(crate) struct Table(Vec<Line>);

impl Table {
    /// Adds a result with an upper limit.
    pub(crate) fn at_most(&mut self, what: &str, measured: f64, most: f64, unit: &str) {
        let (measured_text, target) = (
            format!("{measured:.2} {unit}"),
            format!("at most {most} {unit}"),
        );
        self.0.push(Line {
            what: what.to_owned(),
            measured: measured_text,
            target,
            met: Some(measured <= most),
        });
    }

    /// Adds a result with a lower limit.
    pub(crate) fn at_least(&mut self, what: &str, measured: f64, least: f64, unit: &str) {
        let digits = if least < 10.0 { 2 } else { 0 };
        let (measured_text, target) = (
            format!("{measured:.digits$} {unit}"),
            format!("at least {least} {unit}"),
        );
        self.0.push(Line {
            what: what.to_owned(),
            measured: measured_text,
            target,
            met: Some(measured >= least),
        });
    }

    /// Adds a result without a target.
    pub(crate) fn note(&mut self, what: &str, measured: String) {
        self.0.push(Line {
            what: what.to_owned(),
            measured,
            target: String::new(),
            met: None,
        });
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| Benchmark | Measured | Target | |")?;
        writeln!(f, "|---|---|---|---|")?;
        for Line {
            what,
            measured,
            target,
            met,
        } in &self.0
        {
            let verdict = met.map_or("", |met| if met { "met" } else { "missed" });
            writeln!(f, "| {what} | {measured} | {target} | {verdict} |")?;
        }
        Ok(())
    }
}

/// Sorted durations in milliseconds.
pub(crate) struct Times(Vec<f64>);

impl Times {
    pub(crate) fn percentile(&self, percent: usize) -> f64 {
        let last = self.0.len().saturating_sub(1);
        self.0
            .get(last * percent / 100)
            .copied()
            .unwrap_or_default()
    }
}

impl From<Vec<f64>> for Times {
    fn from(mut all: Vec<f64>) -> Self {
        all.sort_by(f64::total_cmp);
        Self(all)
    }
}

/// Paired measurements of two subjects, one pair per turn (a measurement round).
pub(crate) struct Turns<T = f64>(Vec<(T, T)>);

impl<T> Turns<T> {
    /// Measures both subjects for `turns` rounds. The order alternates, to cancel any effect of running first.
    pub(crate) fn take(
        turns: usize,
        mut one: impl FnMut() -> anyhow::Result<T>,
        mut other: impl FnMut() -> anyhow::Result<T>,
    ) -> anyhow::Result<Self> {
        let pair = |turn: usize| {
            if turn.is_multiple_of(2) {
                return Ok((one()?, other()?));
            }
            let first = other()?;
            Ok((one()?, first))
        };
        (0..turns)
            .map(pair)
            .collect::<anyhow::Result<_>>()
            .map(Self)
    }

    /// Reduces each measurement to one number.
    pub(crate) fn map(&self, figure: impl Fn(&T) -> f64) -> Turns {
        Turns(
            self.0
                .iter()
                .map(|(one, other)| (figure(one), figure(other)))
                .collect(),
        )
    }
}

impl Turns {
    pub(crate) fn medians(&self) -> (f64, f64) {
        (self.median(|(one, _)| one), self.median(|(_, other)| other))
    }

    /// Returns the median of the pairs' ratios. A change in machine speed affects both halves of a pair equally.
    pub(crate) fn ratio(&self) -> f64 {
        self.median(|(one, other)| one / other)
    }

    fn median(&self, figure: fn((f64, f64)) -> f64) -> f64 {
        Times::from(self.0.iter().copied().map(figure).collect::<Vec<_>>()).percentile(50)
    }
}

pub(crate) fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
