//! `cargo xtask demo`: drains a node with kubectl, without Belay and with its default policy, while a client counts
//! failed requests.
//!
//! The demo prints what happens to the nodes, the pods and the drain. It succeeds only if requests fail without
//! Belay, and none fail with it.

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
    println!(
        "Belay demo: a node is drained without Belay and with it. The node runs a single-replica"
    );
    println!("Deployment, and a client sends it 50 requests per second.\n");
    let environment = Environment::set_up(args)?;
    let outcome = environment.block_on(compare_drains(&environment));
    if args.keep {
        environment.wait_for_user();
    }
    environment.clean_up();
    outcome
}

async fn compare_drains(environment: &Environment) -> anyhow::Result<()> {
    environment.create_workload().await?;

    println!("\n1. Without Belay\n");
    let without_belay = run_drain(environment).await?;
    ensure!(
        without_belay.failed > 0,
        "no request failed during the drain without Belay, so there is nothing to compare"
    );

    environment.protect().await?;

    println!("\n2. With Belay, and the same pod template\n");
    let with_belay = run_drain(environment).await?;
    ensure!(with_belay.held > 0, "Belay did not hold the eviction");
    ensure!(
        with_belay.failed == 0,
        "requests failed although Belay held the drain"
    );

    println!(
        "Failed requests: {} without Belay, and {} with it.",
        without_belay.failed, with_belay.failed
    );
    Ok(())
}

/// Runs one drain, and prints its events as they happen.
async fn run_drain(environment: &Environment) -> anyhow::Result<Tally> {
    let evicted_pod = environment.ready_pod().await?;
    let requests = environment.requests().await?;
    requests.wait_for_responses().await?;
    let mut narrator = Narrator::start(environment, &evicted_pod).await?;
    let drain = environment.kubectl_drain(&evicted_pod.node).await?;
    let result =
        tokio::time::timeout(DRAIN_TIMEOUT, watch(environment, &mut narrator, &drain)).await;
    environment.uncordon(&evicted_pod.node).await?;
    result.context("the drain timed out")??;
    let mut tally = requests.stop().await;
    tally.held = narrator.held();
    println!("\n   {tally}\n");
    Ok(tally)
}

/// Prints events until the drain has finished and the Deployment is available again.
async fn watch(
    environment: &Environment,
    narrator: &mut Narrator,
    drain: &Running,
) -> anyhow::Result<()> {
    loop {
        narrator.report_drain_output(&drain.lines());
        narrator.report_changes(&environment.observe().await?);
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
        let state = environment.observe().await?;
        narrator.report_changes(&state);
        if state.is_settled() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
