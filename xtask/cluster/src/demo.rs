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
use stage::Stage;

/// The timeout for one drain. A handover takes seconds, or minutes if the cluster must pull images first.
const ACT_WITHIN: Duration = Duration::from_mins(10);

const LOOK: Duration = Duration::from_millis(100);

/// The Deployment that is drained.
const WORKLOAD: &str = "web";

pub(crate) fn run(args: &DemoArgs) -> anyhow::Result<()> {
    println!("Belay demo: a node is drained twice, without Belay and with it. The node runs a single-replica");
    println!("Deployment, and a client sends it 50 requests per second.\n");
    let stage = Stage::set(args)?;
    let outcome = stage.block_on(play(&stage));
    if args.keep {
        stage.invite();
    }
    stage.clear();
    outcome
}

async fn play(stage: &Stage) -> anyhow::Result<()> {
    stage.workload().await?;

    println!("\n1. Without Belay\n");
    let without = act(stage).await?;
    println!("\n   {without}\n");

    stage.install_belay().await?;
    stage.protect().await?;

    println!("\n2. With Belay\n");
    let with = act(stage).await?;
    println!("\n   {with}\n");

    ensure!(without.failed > 0, "no request failed during the drain without Belay, so there is nothing to compare");
    ensure!(with.failed == 0, "{} requests failed although Belay held the drain", with.failed);
    ensure!(with.held > 0, "Belay did not hold any eviction during the drain");
    println!("The same drain: {} failed requests without Belay, 0 with it.", without.failed);
    Ok(())
}

/// Runs one drain, and prints its events as they happen.
async fn act(stage: &Stage) -> anyhow::Result<Tally> {
    let victim = stage.victim().await?;
    let requests = stage.requests().await?;
    requests.flowing().await?;
    let mut narrator = Narrator::begin(stage, &victim).await?;
    let drain = stage.drain(&victim.node).await?;
    let result = tokio::time::timeout(ACT_WITHIN, watch(stage, &mut narrator, &drain)).await;
    stage.uncordon(&victim.node).await?;
    result.context("the drain timed out")??;
    let mut tally = requests.stop().await;
    tally.held = narrator.held();
    Ok(tally)
}

/// Prints events until the drain has finished and the Deployment is available again.
async fn watch(stage: &Stage, narrator: &mut Narrator, drain: &Running) -> anyhow::Result<()> {
    loop {
        narrator.drainer(&drain.lines());
        narrator.look(&stage.seen().await?);
        if !drain.is_running() {
            break;
        }
        tokio::time::sleep(LOOK).await;
    }
    let exit = drain.exit(LOOK.saturating_mul(50)).await?;
    narrator.drainer(&exit.lines);
    if !exit.success() {
        bail!("{exit}");
    }
    loop {
        let seen = stage.seen().await?;
        narrator.look(&seen);
        if seen.is_whole() {
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}
