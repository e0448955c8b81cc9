//! Prints the results of each case, and sums up a run.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::ensure;

use super::case::Case;
use super::judge;
use super::upgrade::{Drain, Outcome, Pair, Protection};

#[derive(Default)]
pub(super) struct Totals {
    /// The table's rows, by the position of their case in the run.
    rows: BTreeMap<usize, String>,
    problems: Vec<String>,
    plain: Sums,
    belay: Sums,
}

#[derive(Default)]
struct Sums {
    drains: usize,
    finished: usize,
    duration: Duration,
    outage: Duration,
}

impl Totals {
    /// Adds a case, and prints its results, so that an interrupted run can continue with the missing seeds.
    pub(super) fn add(
        &mut self,
        position: usize,
        case: &Case,
        protection: Protection,
        pair: &anyhow::Result<Pair>,
    ) {
        let problems = match pair {
            Ok(pair) => judge::violations(case, protection, pair),
            Err(error) => vec![format!("{error:#}")],
        };
        println!("Case {}: steps {:?}", case.name, case.steps);
        if let Ok(pair) = pair {
            print_details(case, pair, !problems.is_empty());
            let (plain, belay) = (&pair.plain, &pair.belay);
            let cells = [
                drain_times(plain),
                drain_times(belay),
                outages(plain),
                outages(belay),
            ]
            .join(" | ");
            let row = format!("| {} | {cells} | {} |", case.name, problems.len());
            println!("{row}");
            self.rows.insert(position, row);
            self.plain.add(plain);
            self.belay.add(belay);
        }
        for problem in problems {
            println!("  violation in {}: {problem}", case.name);
            self.problems.push(format!("{}: {problem}", case.name));
        }
    }

    pub(super) fn ensure_clean(&self) -> anyhow::Result<()> {
        ensure!(
            self.problems.is_empty(),
            "Belay made upgrades worse:\n{}",
            self.problems.join("\n")
        );
        Ok(())
    }
}

fn print_details(case: &Case, Pair { plain, belay }: &Pair, with_timelines: bool) {
    for (workload, (plain, belay)) in case
        .workloads
        .iter()
        .zip(plain.workloads.iter().zip(&belay.workloads))
    {
        println!(
            "  {} on {:?} {:?}: outage {:.0} s → {:.0} s, fewest ready pods {} → {}",
            workload.name,
            workload.nodes,
            workload.traits,
            plain.outage.as_secs_f64(),
            belay.outage.as_secs_f64(),
            plain.fewest_ready,
            belay.fewest_ready
        );
        if with_timelines
            && (belay.outage > plain.outage || belay.fewest_ready < plain.fewest_ready)
        {
            print!(
                "  Without Belay:\n{}  With Belay:\n{}",
                plain.timeline, belay.timeline
            );
        }
    }
    for name in &belay.stalled {
        println!("  the handover of {name} stopped belay drain");
    }
    if with_timelines {
        for run in &belay.transcript {
            println!("  {run}");
        }
    }
    for note in belay.notes.values() {
        println!("  {note}");
    }
}

/// Lists the seconds of each drain. Concurrent drains are separated by a slash.
fn drain_times(outcome: &Outcome) -> String {
    let time = |drain: &Drain| {
        format!(
            "{:.0}{}",
            drain.duration.as_secs_f64(),
            if drain.is_finished {
                ""
            } else {
                " (unfinished)"
            }
        )
    };
    let steps = outcome
        .steps
        .iter()
        .map(|step| step.drains.iter().map(time).collect::<Vec<_>>().join("/"));
    steps.collect::<Vec<_>>().join(", ")
}

/// Lists the summed outage of each step in seconds, and their total.
fn outages(outcome: &Outcome) -> String {
    let steps: Vec<String> = outcome
        .steps
        .iter()
        .map(|step| format!("{:.0}", step.outage.as_secs_f64()))
        .collect();
    let total = format!("{:.0}", outcome.outage().as_secs_f64());
    if steps.len() > 1 {
        format!("{} = {total}", steps.join(" + "))
    } else {
        total
    }
}

impl Sums {
    fn add(&mut self, outcome: &Outcome) {
        self.outage += outcome.outage();
        for drain in outcome.drains() {
            self.drains += 1;
            self.finished += usize::from(drain.is_finished);
            self.duration += drain.duration;
        }
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| Case | Drains without Belay (s) | With Belay | Outage without Belay (s) | With Belay | Violations |"
        )?;
        writeln!(f, "|---|---|---|---|---|---|")?;
        self.rows
            .values()
            .try_for_each(|row| writeln!(f, "{row}"))?;
        let sides = [&self.plain, &self.belay];
        let drains = sides.map(|it| {
            format!(
                "{} ({} of {} finished)",
                it.duration.as_secs(),
                it.finished,
                it.drains
            )
        });
        let [plain, belay] = sides.map(|it| it.outage.as_secs());
        writeln!(
            f,
            "| Total | {} | {plain} | {belay} | {} |",
            drains.join(" | "),
            self.problems.len()
        )
    }
}
