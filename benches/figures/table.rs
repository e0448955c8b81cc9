//! The table of benchmark results and their targets, and the statistics for it.

use std::fmt;
use std::time::{Duration, Instant};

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
    /// Times `measured` repeatedly. The durations exclude `prepare` and dropping the result of `measured`.
    pub(crate) fn of<T, R>(
        times: usize,
        mut prepare: impl FnMut(usize) -> T,
        mut measured: impl FnMut(T) -> R,
    ) -> Self {
        let one = |at| {
            let prepared = prepare(at);
            let started = Instant::now();
            let left = measured(prepared);
            let took = started.elapsed();
            drop(left);
            millis(took)
        };
        Self::from((0..times).map(one).collect::<Vec<f64>>())
    }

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

impl Turns<Times> {
    /// Adds two rows that compare p99 latencies. The first has the median over the rounds, with a ratio of at most
    /// `most`. The second pools all rounds and has no target, because one slow second can dominate it.
    pub(crate) fn slowest(&self, table: &mut Table, what: &str, beside: &str, most: f64) {
        let slow = self.map(|times| times.percentile(99));
        let (one, other) = slow.medians();
        table.at_most(
            &format!("{what}, p99: {one:.2} ms; {beside}: {other:.2} ms"),
            slow.ratio(),
            most,
            "times as long",
        );
        let together = |of: fn(&(Times, Times)) -> &Times| {
            Times::from(
                self.0
                    .iter()
                    .flat_map(|pair| &of(pair).0)
                    .copied()
                    .collect::<Vec<_>>(),
            )
            .percentile(99)
        };
        let (one, other) = (together(|pair| &pair.0), together(|pair| &pair.1));
        table.note(
            "… p99 over all rounds",
            format!("{one:.2} and {other:.2} ms"),
        );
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

impl<T> From<Vec<(T, T)>> for Turns<T> {
    fn from(pairs: Vec<(T, T)>) -> Self {
        Self(pairs)
    }
}

pub(crate) fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
