//! `cargo xtask demo`: drains the quick start's example with kubectl, without Belay and with its default policy.
//!
//! The demo prints what happens to the pods and the drain. It succeeds only if the drain without Belay loses requests, a Job
//! and a majority, and the drain with Belay loses none of them.

mod narrator;
mod requests;
mod shop;
mod stage;

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use belay_e2e::tools::Running;
use xtask::cluster::DemoArgs;

use narrator::Narrator;
use requests::Tally;
use shop::MEMBERS;
use stage::Environment;

/// The timeout for one drain. A handover takes seconds, or minutes if the cluster must pull images first.
const DRAIN_TIMEOUT: Duration = Duration::from_mins(10);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What one drain lost.
struct Outcome {
    requests: Tally,
    is_job_complete: bool,
    fewest_members: usize,
    duration: Duration,
}

impl Outcome {
    fn kept_majority(&self) -> bool {
        self.fewest_members > MEMBERS / 2
    }

    fn cells(&self) -> [String; 4] {
        let Tally { answered, failed } = self.requests;
        let job = if self.is_job_complete {
            "completed"
        } else {
            "failed"
        };
        [
            format!("{failed} of {}", answered + failed),
            job.to_owned(),
            format!("{} of {MEMBERS}", self.fewest_members),
            format!("{:.0?}", self.duration),
        ]
    }
}

pub(crate) fn run(args: &DemoArgs) -> anyhow::Result<()> {
    println!(
        "Belay demo: a node is drained without Belay and with it. The node runs a Deployment with one replica,"
    );
    println!(
        "a Job, and a StatefulSet with three members. A client sends the Deployment 50 requests per second.\n"
    );
    let environment = Environment::set_up(args)?;
    let outcome = environment.block_on(compare_drains(&environment));
    if args.keep {
        environment.wait_for_user();
    }
    environment.clean_up();
    outcome
}

async fn compare_drains(environment: &Environment) -> anyhow::Result<()> {
    environment.create_example().await?;

    println!("\n1. Without Belay\n");
    let without_belay = run_drain(environment, "without-belay").await?;
    environment.protect().await?;

    println!("\n2. With Belay, and the same pods\n");
    let with_belay = run_drain(environment, "with-belay").await?;

    print_comparison(&without_belay, &with_belay);
    println!("\nWhat Belay did, from kubectl get evictionholds:\n");
    print!("{}", environment.records().await?);

    ensure!(
        without_belay.requests.failed > 0
            && !without_belay.is_job_complete
            && !without_belay.kept_majority(),
        "the drain without Belay lost too little for a comparison"
    );
    ensure!(
        with_belay.requests.failed == 0 && with_belay.is_job_complete && with_belay.kept_majority(),
        "the drain with Belay lost requests, the Job or the majority"
    );
    Ok(())
}

fn print_comparison(without_belay: &Outcome, with_belay: &Outcome) {
    let labels = ["Failed requests", "Job", "Fewest ready members", "Drain"];
    let columns = without_belay.cells().into_iter().zip(with_belay.cells());

    println!("{:22}{:16}With Belay", "", "Without Belay");
    for (label, (without, with)) in labels.into_iter().zip(columns) {
        println!("{label:22}{without:16}{with}");
    }
}

/// Starts a Job, drains its node, and prints the events as they happen.
async fn run_drain(environment: &Environment, job: &str) -> anyhow::Result<Outcome> {
    let requests = environment.requests().await?;
    requests.wait_for_responses().await?;
    let state = environment.start_job(job).await?;
    let pod = state
        .serving_pod()
        .context("the Deployment has no ready pod")?;
    ensure!(
        state
            .pods
            .iter()
            .all(|other| !other.ready || other.node == pod.node),
        "the example's pods are not all on node {}; run the demo again, on nodes with spare capacity",
        pod.node
    );

    let mut narrator = Narrator::start(&state, &pod.node);
    let drain = environment.kubectl_drain(&pod.node).await?;
    let result =
        tokio::time::timeout(DRAIN_TIMEOUT, watch(environment, &mut narrator, &drain)).await;
    environment.uncordon(&pod.node).await?;
    let (duration, fewest_members) = result.context("the drain timed out")??;
    println!();

    Ok(Outcome {
        requests: requests.stop().await,
        is_job_complete: environment.is_job_complete(job).await?,
        fewest_members,
        duration,
    })
}

/// Prints events until the drain has finished and the example is ready again. Returns the drain's duration, and the lowest
/// number of ready members.
async fn watch(
    environment: &Environment,
    narrator: &mut Narrator,
    drain: &Running,
) -> anyhow::Result<(Duration, usize)> {
    let started = Instant::now();
    let mut duration = None;
    let mut fewest_members = MEMBERS;
    loop {
        if duration.is_none() && !drain.is_running() {
            duration = Some(started.elapsed());
            let exit = drain.exit(POLL_INTERVAL.saturating_mul(50)).await?;
            if !exit.success() {
                bail!("{exit}");
            }
        }

        narrator.report_drain_output(&drain.lines());
        let state = environment.observe().await?;
        narrator.report_changes(&state);
        fewest_members = fewest_members.min(state.ready_members());
        if let Some(duration) = duration
            && state.is_settled()
        {
            return Ok((duration, fewest_members));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
