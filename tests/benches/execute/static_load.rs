//! Scales the workloads down once, and compares the pools' costs when consolidation has finished.

use std::fmt;
use std::time::{Duration, Instant};

use crate::add_failure;
use crate::stage::{BUDGET, Counts, PoolSize, SAMPLE_INTERVAL, Stage, with_stage};
use crate::table::Table;
use crate::workloads::{Load, pod_count};

/// The pools are stable after this time without a change. Belay searches at least once per minute, and Karpenter
/// needs about 25 seconds to start a command.
const QUIET_PERIOD: Duration = Duration::from_secs(75);

/// How long Belay skips a node after a withdrawal or an unplanned launch.
const BACKOFF: Duration = Duration::from_mins(2);

const STABLE_WITHIN: Duration = Duration::from_mins(20);

/// The result of one seed.
struct Outcome {
    before: [PoolSize; 2],
    after: [PoolSize; 2],
    counts: Counts,
    /// The NodeClaims that Karpenter created in Belay's pool during consolidation.
    unplanned: usize,
    is_stable: bool,
}

impl Outcome {
    /// Returns the final cost of Belay's pool as a percentage of the other pool's.
    fn cost_percent(&self) -> f64 {
        100.0 * self.after[1].cost / self.after[0].cost
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [alone, belay] = [0, 1].map(|pool: usize| {
            let (before, after) = (self.before[pool].cost, self.after[pool].cost);
            format!(
                "{before:.4} to {after:.4} per hour, {} evictions",
                self.counts.evictions[pool]
            )
        });
        write!(
            f,
            "Karpenter alone: {alone}; Belay: {belay}, {} commands, {} withdrawn, {} unplanned nodes",
            self.counts.commands, self.counts.withdrawals, self.unplanned
        )
    }
}

/// Measures each seed on a new cluster, and adds the results to the table.
pub(crate) fn run(table: &mut Table, seeds: &[u64]) {
    let mut outcomes = Vec::new();
    for &seed in seeds {
        let label = format!("static load, seed {seed}");
        match with_stage(Duration::ZERO, async |stage: &mut Stage| {
            Box::pin(measure(stage, seed, &label)).await
        }) {
            Ok(outcome) => {
                let row = format!("{label}; {outcome}");
                eprintln!("{row}; {:.2}% of Karpenter's cost", outcome.cost_percent());
                table.at_most(&row, outcome.cost_percent(), 101.0, "% of Karpenter's cost");
                outcomes.push(outcome);
            }
            Err(error) => add_failure(table, &label, &error),
        }
    }
    if outcomes.is_empty() {
        return;
    }
    let mean = outcomes.iter().map(Outcome::cost_percent).sum::<f64>() / outcomes.len() as f64;
    table.at_most(
        &format!("static load, mean of {} seeds", outcomes.len()),
        mean,
        95.0,
        "% of Karpenter's cost",
    );
    let unplanned: usize = outcomes.iter().map(|outcome| outcome.unplanned).sum();
    let commands: usize = outcomes.iter().map(|outcome| outcome.counts.commands).sum();
    let label = format!("… {unplanned} unplanned nodes after {commands} commands");
    table.at_most(
        &label,
        (20 * unplanned) as f64 / commands.max(1) as f64,
        1.0,
        "per 20 commands",
    );
    let unstable = outcomes.iter().filter(|outcome| !outcome.is_stable).count();
    let label = format!(
        "… seeds whose pools were not stable after {} minutes",
        STABLE_WITHIN.as_secs() / 60
    );
    table.at_most(&label, unstable as f64, 0.0, "seeds");
}

async fn measure(stage: &mut Stage, seed: u64, label: &str) -> anyhow::Result<Outcome> {
    let mut load = Load::from_seed(seed);
    let remaining = load.scaled_down();
    eprintln!(
        "{label}: growing to {} pods per pool, then scaling to {}",
        pod_count(&load.peak),
        pod_count(&remaining)
    );
    stage.grow(&load.peak, seed).await?;
    stage.apply(&remaining).await?;
    stage.wait_for_pods(pod_count(&remaining)).await?;

    let before = stage.sizes().await?;
    let initial_claims = stage.counts().await?.claims_by_karpenter;
    stage.set_budgets(BUDGET).await?;
    let started = Instant::now();
    let mut is_stable = wait_until_stable(stage, label, started, QUIET_PERIOD).await?;
    let mut counts = stage.counts().await?;
    if is_stable && (counts.withdrawals > 0 || counts.claims_by_karpenter > initial_claims) {
        is_stable = wait_until_stable(stage, label, started, BACKOFF).await?;
        counts = stage.counts().await?;
    }
    let unplanned = counts.claims_by_karpenter.saturating_sub(initial_claims);
    Ok(Outcome {
        before,
        after: stage.sizes().await?,
        counts,
        unplanned,
        is_stable,
    })
}

/// Waits for a period without a command of Belay, a pending pod or a change of cost. Returns `false` on timeout.
async fn wait_until_stable(
    stage: &Stage,
    label: &str,
    started: Instant,
    period: Duration,
) -> anyhow::Result<bool> {
    let (mut previous, mut quiet_since) = (None, Instant::now());
    while started.elapsed() < STABLE_WITHIN {
        let sizes = stage.sizes().await?;
        if previous != Some(sizes) {
            let [alone, belay] = sizes;
            eprintln!(
                "{label}, {} s: Karpenter alone: {alone}; Belay: {belay}",
                started.elapsed().as_secs()
            );
            (previous, quiet_since) = (Some(sizes), Instant::now());
        } else if stage.is_executing().await? || stage.pods_in_phase("Pending").await? != [0; 2] {
            quiet_since = Instant::now();
        } else if quiet_since.elapsed() >= period {
            return Ok(true);
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    Ok(false)
}
