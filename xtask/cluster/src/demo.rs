//! `cargo xtask demo`: drains a node without Belay and with it, while a client counts failed requests.
//!
//! The demo prints what happens to the nodes, the pods and `kubectl drain`. It succeeds only if requests fail without
//! Belay and none fail with it.

mod narrator;
mod requests;
mod stage;

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::tools::Running;
use xtask::cluster::DemoArgs;

use narrator::Narrator;
use requests::Tally;
use stage::Environment;

/// The timeout for one drain. A handover takes seconds, or minutes if the cluster must pull images first.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(10);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The Deployment that is drained.
const WORKLOAD: &str = "web";

pub(crate) fn run(args: &DemoArgs) -> anyhow::Result<()> {
    println!("Belay demo: a node is drained twice, without Belay and with it. The node runs a single-replica");
    println!("Deployment, and a client sends it 50 requests per second.\n");
    let stage = Environment::set_up(args)?;
    let outcome = stage.block_on(compare_drains(&stage));
    if args.keep {
        stage.wait_for_user();
    }
    stage.clean_up();
    outcome
}

async fn compare_drains(stage: &Environment) -> anyhow::Result<()> {
    stage.create_workload().await?;

    println!("\n1. Without Belay\n");
    let without = run_drain(stage).await?;
    println!("\n   {without}\n");

    stage.install_belay().await?;
    stage.protect().await?;

    println!("\n2. With Belay\n");
    let with = run_drain(stage).await?;
    println!("\n   {with}\n");

    ensure!(without.failed > 0, "no request failed during the drain without Belay, so there is nothing to compare");
    ensure!(with.failed == 0, "{} requests failed although Belay held the drain", with.failed);
    ensure!(with.held > 0, "Belay did not hold any eviction during the drain");
    println!("The same drain: {} failed requests without Belay, 0 with it.", without.failed);
    Ok(())
}

/// Runs one drain, and prints its events as they happen.
async fn run_drain(stage: &Environment) -> anyhow::Result<Tally> {
    let victim = stage.ready_pod().await?;
    let requests = stage.requests().await?;
    requests.wait_for_responses().await?;
    let mut narrator = Narrator::start(stage, &victim).await?;
    let drain = stage.drain(&victim.node).await?;
    let result = tokio::time::timeout(DRAIN_TIMEOUT, watch(stage, &mut narrator, &drain)).await;
    stage.uncordon(&victim.node).await?;
    result.context("the drain timed out")??;
    let mut tally = requests.stop().await;
    tally.held = narrator.held();
    Ok(tally)
}

/// Prints events until the drain has finished and the Deployment is available again.
async fn watch(stage: &Environment, narrator: &mut Narrator, drain: &Running) -> anyhow::Result<()> {
    loop {
        narrator.report_drain_output(&drain.lines());
        narrator.report_changes(&stage.observe().await?);
        if !drain.is_running() {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let exit = drain.exit(POLL_INTERVAL.saturating_mul(50)).await?;
    narrator.report_drain_output(&exit.lines);
    if !exit.success() {
        bail!("{exit}");
    }
    loop {
        let seen = stage.observe().await?;
        narrator.report_changes(&seen);
        if seen.is_settled() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
