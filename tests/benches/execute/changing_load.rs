//! Scales the workloads up and down repeatedly, and compares the pools' total costs and evictions.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::add_failure;
use crate::stage::{BUDGET, Counts, SAMPLE_INTERVAL, Stage, with_stage};
use crate::table::Table;
use crate::waste::Waste;
use crate::workloads::{Load, pod_count};

const MINUTES: u64 = 30;

/// The environment variable that shortens the run.
const MINUTES_VARIABLE: &str = "BELAY_BENCH_MINUTES";

const CHANGE_INTERVAL: Duration = Duration::from_mins(3);
const CONSOLIDATE_AFTER: Duration = Duration::from_secs(30);

/// Returns the duration of the run.
pub(crate) fn duration() -> anyhow::Result<Duration> {
    let Ok(text) = std::env::var(MINUTES_VARIABLE) else {
        return Ok(Duration::from_mins(MINUTES));
    };
    let minutes = text
        .parse::<u64>()
        .ok()
        .filter(|minutes| (1..=MINUTES).contains(minutes));
    let minutes = minutes
        .with_context(|| format!("{MINUTES_VARIABLE} must be an integer from 1 to {MINUTES}"))?;
    Ok(Duration::from_mins(minutes))
}

/// Measures each seed on a new cluster, and adds the results to the table. The targets apply to the totals.
pub(crate) fn run(table: &mut Table, seeds: &[u64], duration: Duration) {
    let (mut distances, mut evictions, mut measured) = ([0.0; 2], [0; 2], 0);
    for &seed in seeds {
        let label = format!(
            "changing load for {} minutes, seed {seed}",
            duration.as_secs() / 60
        );
        match with_stage(CONSOLIDATE_AFTER, async |stage: &mut Stage| {
            Box::pin(measure(stage, seed, duration)).await
        }) {
            Ok((costs, counts, waste)) => {
                add_seed(table, &label, costs, &counts, &waste);
                measured += 1;
                distances = [0, 1].map(|pool| distances[pool] + costs[pool] - waste.bound);
                evictions = [0, 1].map(|pool| evictions[pool] + counts.evictions[pool]);
            }
            Err(error) => add_failure(table, &label, &error),
        }
    }
    if measured > 0 {
        let share = 100.0 * distances[1] / distances[0];
        table.at_most(
            &format!("changing load, distance to the lower bound over {measured} seeds"),
            share,
            50.0,
            "% of Karpenter's distance",
        );
        table.at_most(
            "… total evictions",
            evictions[1] as f64 / evictions[0].max(1) as f64,
            1.0,
            "times as many",
        );
    }
}

fn add_seed(table: &mut Table, label: &str, costs: [f64; 2], counts: &Counts, waste: &Waste) {
    let [alone, belay] = [0, 1].map(|pool| {
        format!(
            "{:.4} USD, {} evictions",
            costs[pool], counts.evictions[pool]
        )
    });
    let row = format!("{label}; Karpenter alone: {alone}; Belay: {belay}");
    table.note(
        &row,
        format!("{:.1}% of Karpenter's cost", 100.0 * costs[1] / costs[0]),
    );
    table.note("… lower bound", format!("{:.4} USD", waste.bound));
    for (cause, amount) in &waste.by_cause {
        table.note(
            &format!("… unused capacity of {cause}"),
            format!("{amount:.4} USD"),
        );
    }
    table.note(
        "… of all that, savings of the target while Belay was idle",
        format!("{:.4} USD", waste.unexecuted),
    );
    table.note(
        "… Belay's commands",
        format!(
            "{} started, {} withdrawn",
            counts.commands, counts.withdrawals
        ),
    );
}

/// Returns what each pool cost in USD from the first load change to the end, and the final counts.
async fn measure(
    stage: &mut Stage,
    seed: u64,
    duration: Duration,
) -> anyhow::Result<([f64; 2], Counts, Waste)> {
    let mut load = Load::from_seed(seed);
    eprintln!(
        "changing load, seed {seed}: growing to {} pods per pool",
        pod_count(&load.peak)
    );
    stage.grow(&load.peak, seed).await?;
    stage.set_budgets(BUDGET).await?;

    let mut sizes = stage.sizes().await?;
    eprintln!(
        "changing load, 0 s: Karpenter alone: {}; Belay: {}",
        sizes[0], sizes[1]
    );
    let (started, mut waste) = (Instant::now(), Waste::default());
    let (mut totals, mut sampled_at, mut change) = ([0.0_f64; 2], started, 0_u32);
    loop {
        change += 1;
        let workloads = load.wave(change);
        stage.apply(&workloads).await?;
        let changed_at = Instant::now();
        let until = (CHANGE_INTERVAL * change).min(duration);
        while started.elapsed() < until {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let (current, now) = (stage.sizes().await?, Instant::now());
            let hours = now.duration_since(sampled_at).as_secs_f64() / 3600.0;
            for (total, size) in totals.iter_mut().zip(sizes) {
                *total += size.cost * hours;
            }
            (sizes, sampled_at) = (current, now);
            waste
                .sample(stage, &workloads, changed_at.elapsed(), hours)
                .await?;
        }
        let counts = stage.counts().await?;
        let pending = stage.pods_in_phase("Pending").await?;
        let [alone, belay] = [0, 1].map(|pool: usize| {
            let (size, total, evictions) = (sizes[pool], totals[pool], counts.evictions[pool]);
            format!(
                "{size}, {} pending pods, total {total:.4} USD and {evictions} evictions",
                pending[pool]
            )
        });
        eprintln!(
            "changing load, {} s, {} pods: Karpenter alone: {alone}; Belay: {belay}, {} commands, {} withdrawn",
            started.elapsed().as_secs(),
            pod_count(&workloads),
            counts.commands,
            counts.withdrawals
        );
        if until == duration {
            return Ok((totals, counts, waste));
        }
    }
}
