//! Drains the nodes of three members that have a budget and `minReadySeconds`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace};
use futures::future::try_join_all;
use serde_json::Value;

use super::database::{Database, GRACE_SECONDS};
use super::stage::{PATIENCE, WAITING_FOR_MEMBER, WITH_PRESET, test};

const MIN_READY_SECONDS: i64 = 10;

/// What three concurrent runs of `kubectl drain` did.
#[derive(Debug)]
struct Outcome {
    min_available: usize,
    output: String,
    forecast_seconds: i64,
}

async fn start_database(ns: &Namespace) -> anyhow::Result<Database<'_>> {
    let database = Database::start(ns, 3, MIN_READY_SECONDS, None).await?;
    database.add_budget().await?;
    Ok(database)
}

/// Forecasts and runs the drains. Returns their outcome and their duration.
async fn drain_concurrently(ns: &Namespace, belay: &Belay) -> anyhow::Result<(Outcome, Duration)> {
    let database = start_database(ns).await?;
    let args = ["forecast", "--parallel=3", "--output=json"]
        .into_iter()
        .chain(database.nodes());
    let forecast: Value = serde_json::from_str(&belay.run(args).await?.ok().await?)?;
    let forecast_seconds = forecast["estimatedSeconds"]
        .as_i64()
        .with_context(|| format!("{forecast:#}"))?;

    let drain = async |node: &str| {
        let exit = ns.drain(node, &[]).await?.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        Ok(exit.text())
    };
    let started = Instant::now();
    let (min_available, outputs) = database
        .min_available_during(try_join_all(database.nodes().map(drain)))
        .await?;
    let took = started.elapsed();
    eprintln!(
        "{}: at least {min_available} available; took {took:.1?}, forecast {forecast_seconds}s",
        ns.name()
    );
    Ok((
        Outcome {
            min_available,
            output: outputs.concat(),
            forecast_seconds,
        },
        took,
    ))
}

#[test]
fn concurrent_drains_keep_two_members_available_and_end_within_the_forecast() {
    test(WITH_PRESET, async |ns: &Namespace, belay: &Belay| {
        let (outcome, took) = drain_concurrently(ns, belay).await?;
        ensure!(
            outcome.min_available == 2 && outcome.output.contains(WAITING_FOR_MEMBER),
            "{outcome:?}"
        );
        ensure!(ns.pod_writes()?.is_empty(), "Belay wrote to a member");
        // The unused grace periods are the margin for a slow machine. They must not hide that the waits are missing.
        ensure!(
            outcome.forecast_seconds >= 3 * GRACE_SECONDS + 2 * MIN_READY_SECONDS,
            "{outcome:?}"
        );
        ensure!(
            Duration::from_secs(outcome.forecast_seconds.try_into()?) >= took,
            "took {took:?}: {outcome:?}"
        );
        Ok(())
    });
}

#[test]
fn concurrent_drains_lose_availability_without_the_preset() {
    test("budget-only", async |ns: &Namespace, belay: &Belay| {
        let (outcome, _) = drain_concurrently(ns, belay).await?;
        ensure!(
            outcome.min_available < 2 && !outcome.output.contains(WAITING_FOR_MEMBER),
            "{outcome:?}"
        );
        Ok(())
    });
}

#[test]
fn drain_command_respects_min_ready_seconds_without_the_preset() {
    test("command", async |ns: &Namespace, belay: &Belay| {
        let database = start_database(ns).await?;
        let command = belay
            .run(["drain", "--yes"].into_iter().chain(database.nodes()))
            .await?;
        let drain = async {
            let exit = command.start().await?.exit(PATIENCE).await?;
            ensure!(exit.success(), "{exit}");
            Ok(exit)
        };
        let (min_available, exit) = database.min_available_during(drain).await?;
        ensure!(
            min_available == 2,
            "only {min_available} members were available: {exit}"
        );
        ensure!(
            ns.holds().await?.is_empty(),
            "the webhook held a member: {exit}"
        );
        Ok(())
    });
}
