//! Figures beside their targets.

use std::fmt;
use std::time::{Duration, Instant};

/// One line.
struct Line {
    what: String,
    measured: String,
    target: String,
    kept: Option<bool>,
}

/// All lines, in the order in which they were measured.
#[derive(Default)]
pub(crate) struct Table(Vec<Line>);

impl Table {
    /// A figure that may be at most so much, in this unit.
    pub(crate) fn at_most(&mut self, what: &str, measured: f64, most: f64, unit: &str) {
        let (measured_text, target) = (format!("{measured:.2} {unit}"), format!("at most {most} {unit}"));
        self.0.push(Line { what: what.to_owned(), measured: measured_text, target, kept: Some(measured <= most) });
    }

    /// A figure that must be at least so much, in this unit.
    pub(crate) fn at_least(&mut self, what: &str, measured: f64, least: f64, unit: &str) {
        let digits = if least < 10.0 { 2 } else { 0 };
        let (measured_text, target) = (format!("{measured:.digits$} {unit}"), format!("at least {least} {unit}"));
        self.0.push(Line { what: what.to_owned(), measured: measured_text, target, kept: Some(measured >= least) });
    }

    /// A figure without a target.
    pub(crate) fn note(&mut self, what: &str, measured: String) {
        self.0.push(Line { what: what.to_owned(), measured, target: String::new(), kept: None });
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| Figure | Measured | Target | |")?;
        writeln!(f, "|---|---|---|---|")?;
        for Line { what, measured, target, kept } in &self.0 {
            let kept = kept.map_or("", |kept| if kept { "kept" } else { "missed" });
            writeln!(f, "| {what} | {measured} | {target} | {kept} |")?;
        }
        Ok(())
    }
}

/// Milliseconds that something took, sorted.
pub(crate) struct Times(Vec<f64>);

impl Times {
    /// Does something so often; only `measured` counts: neither `prepare`, nor freeing what `measured` gives back.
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

    /// So many of a hundred took no longer.
    pub(crate) fn percentile(&self, hundredth: usize) -> f64 {
        let last = self.0.len().saturating_sub(1);
        self.0.get(last * hundredth / 100).copied().unwrap_or_default()
    }
}

impl From<Vec<f64>> for Times {
    fn from(mut all: Vec<f64>) -> Self {
        all.sort_by(f64::total_cmp);
        Self(all)
    }
}

/// What was measured of two by turns, pair by pair.
pub(crate) struct Turns<T = f64>(Vec<(T, T)>);

impl<T> Turns<T> {
    /// Measures both so often. They take turns at being first, in case that matters.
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
        (0..turns).map(pair).collect::<anyhow::Result<_>>().map(Self)
    }

    /// One figure of each.
    pub(crate) fn map(&self, figure: impl Fn(&T) -> f64) -> Turns {
        Turns(self.0.iter().map(|(one, other)| (figure(one), figure(other))).collect())
    }
}

impl Turns<Times> {
    /// Rows for 99 of 100 of what is measured beside what it is compared with: in the usual turn, where that may be so many
    /// times as much, and in all turns together, where one bad second of the machine decides.
    pub(crate) fn slowest(&self, table: &mut Table, what: &str, beside: &str, most: f64) {
        let slow = self.map(|times| times.percentile(99));
        let (one, other) = slow.medians();
        table.at_most(
            &format!("{what}, 99 of 100: {one:.2} ms; {beside}: {other:.2} ms"),
            slow.ratio(),
            most,
            "times as long",
        );
        let together = |of: fn(&(Times, Times)) -> &Times| {
            Times::from(self.0.iter().flat_map(|pair| &of(pair).0).copied().collect::<Vec<_>>()).percentile(99)
        };
        let (one, other) = (together(|pair| &pair.0), together(|pair| &pair.1));
        table.note("… in all turns together", format!("{one:.2} and {other:.2} ms"));
    }
}

impl Turns {
    pub(crate) fn medians(&self) -> (f64, f64) {
        (self.median(|(one, _)| one), self.median(|(_, other)| other))
    }

    /// The median of the pairs' ratios: a drift of the machine meets both of a pair.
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

/// A duration in milliseconds.
pub(crate) fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
