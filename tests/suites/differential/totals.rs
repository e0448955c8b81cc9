//! Sums up the pairs of a run.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::ensure;

use super::case::{Case, Client, Hook};
use super::drain::{Outcome, Pair, REQUESTS_PER_SECOND};
use super::judge;

/// The length of an outage varies by this many requests, because kube-proxy syncs once per second at each end of it.
const RESOLUTION: u64 = 2 * REQUESTS_PER_SECOND as u64;

#[derive(Default)]
pub(super) struct Totals {
    rows: BTreeMap<String, Row>,
    problems: Vec<String>,
}

#[derive(Default)]
struct Row {
    pairs: usize,
    /// The pairs in which Belay kept more and fewer pods ready.
    ready: [usize; 2],
    /// The pairs in which Belay's outage was shorter and longer.
    outages: [usize; 2],
    /// The rest is without Belay and with it.
    failed_requests: [u64; 2],
    finished: [usize; 2],
    /// The durations of the pairs in which both drains finished.
    durations: [Vec<Duration>; 2],
}

impl Totals {
    /// Adds a pair, and prints its results.
    pub(super) fn add(&mut self, case: &Case, pair: &anyhow::Result<Pair>) {
        let problems = match pair {
            Ok(pair) => judge::violations(case, pair),
            Err(error) => vec![format!("{error:#}")],
        };
        println!("{case:?}");
        if let Ok(pair) = pair {
            println!("  without Belay: {:?}\n  with Belay: {:?}", pair.plain, pair.belay);
            self.rows.entry(group(case)).or_default().add(pair);
        }
        for problem in problems {
            println!("  violation in seed {}: {problem}", case.seed);
            self.problems.push(format!("seed {}: {problem}", case.seed));
        }
    }

    pub(super) fn ensure_clean(&self) -> anyhow::Result<()> {
        ensure!(self.problems.is_empty(), "Belay made drains worse:\n{}", self.problems.join("\n"));
        ensure!(self.rows.values().any(|row| row.ready[0] > 0), "Belay protected no drain");
        Ok(())
    }
}

fn group(case: &Case) -> String {
    match case {
        Case { client: Client::Once, .. } => "Client that evicts once".to_owned(),
        _ if case.stops_first() => "Auto, strategy Recreate".to_owned(),
        Case { hook: Hook::Sleep, handover, .. } => format!("{handover}, preStop sleep"),
        Case { handover, .. } => format!("{handover}, no preStop sleep"),
    }
}

impl Row {
    fn add(&mut self, Pair { plain, belay }: &Pair) {
        self.pairs += 1;
        match belay.fewest_ready.cmp(&plain.fewest_ready) {
            Ordering::Greater => self.ready[0] += 1,
            Ordering::Less => self.ready[1] += 1,
            Ordering::Equal => {}
        }
        // An outage that does not end is as long as it is observed.
        let has_recovered = plain.ready > 0 && belay.ready > 0;
        let failed = |outcome: &Outcome| if has_recovered { outcome.failed_requests } else { 0 };
        self.outages[0] += usize::from(failed(belay) + RESOLUTION < failed(plain));
        self.outages[1] += usize::from(failed(plain) + RESOLUTION < failed(belay));
        for (side, outcome) in [plain, belay].into_iter().enumerate() {
            self.failed_requests[side] += failed(outcome);
            self.finished[side] += usize::from(outcome.is_finished);
            self.durations[side].extend((plain.is_finished && belay.is_finished).then_some(outcome.duration));
        }
    }
}

fn median_seconds(durations: &[Duration]) -> u64 {
    let mut sorted = durations.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).map_or(0, Duration::as_secs)
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| Case | Pairs | More / fewer ready pods | Shorter / longer outage | Failed requests | Finished drains | \
             Median drain |\n|---|---|---|---|---|---|---|"
        )?;
        for (name, Row { pairs, ready, outages, failed_requests: failed, finished, durations }) in &self.rows {
            let [plain, belay] = durations.each_ref().map(|side| median_seconds(side));
            writeln!(
                f,
                "| {name} | {pairs} | {} / {} | {} / {} | {} → {} | {} → {} | {plain} s → {belay} s |",
                ready[0], ready[1], outages[0], outages[1], failed[0], failed[1], finished[0], finished[1]
            )?;
        }
        Ok(())
    }
}
