//! Measures the `longhorn` preset with 2,000 Volumes on a real control plane: the time of an eviction review, and the
//! webhook's memory. Run it with `cargo xtask bench related`.

#![allow(
    dead_code,
    reason = "the table module is shared with the other benchmarks"
)]

#[path = "../../benches/figures/table.rs"]
mod table;

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::longhorn::{self, Volumes};
use belay_e2e::metrics;
use belay_e2e::world::{
    Belay, Namespace, PodInfo, ReplicaClient, peak_resident_memory, resident_memory, test_alone,
};
use serde_json::{Value, json};
use table::{Table, Times};

const VOLUMES: usize = 2000;
const REVIEWS: usize = 200;
const TIMEOUT: Duration = Duration::from_mins(3);

/// The target for the p99 of a review, in milliseconds. Other requests wait while the webhook evaluates a rule.
const MAX_MILLIS: f64 = 50.0;

/// The target for the peak memory, in MiB. It is half of the chart's limit.
const MAX_MEBIBYTES: f64 = 128.0;

/// Runs one webhook replica with the image's environment.
fn values() -> Value {
    json!({
        "busyHints": {"enabled": true, "presets": ["longhorn"]},
        "webhook": {"replicas": 1, "extraEnv": [{"name": "MIMALLOC_PURGE_DELAY", "value": "0"}]},
    })
}

async fn webhook_pod(belay: &Belay) -> anyhow::Result<PodInfo> {
    belay
        .webhook_pods()
        .await?
        .pop()
        .context("there is no webhook pod")
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Measures reviews whose response contains `expected`. A Volume changes before each, so no result can be reused.
async fn review_times(
    ns: &Namespace,
    volumes: &Volumes,
    pod: &PodInfo,
    expected: &str,
) -> anyhow::Result<Times> {
    let belay = Belay::in_cluster(ns.cluster());
    let (webhook, client) = (
        webhook_pod(&belay).await?,
        ReplicaClient::from_ca_bundle(ns).await?,
    );
    let address = belay.replicas(ns).await?.remove(0);
    let review = async || {
        let response = client
            .review_eviction(address, ns, &pod.name, false)
            .await?;
        ensure!(response.contains(expected), "{response}");
        Ok(())
    };
    let total_seconds = async || {
        metrics::sum(
            &belay.metrics(&webhook).await?,
            "belay_review_duration_seconds_sum",
            "eviction",
        )
    };
    ns.eventually("the webhook has seen the Volumes", TIMEOUT, &review)
        .await?;
    let mut times = Vec::new();
    for number in 0..REVIEWS {
        let state = if number % 2 == 0 {
            "attaching"
        } else {
            "attached"
        };
        volumes.patch_status(0, json!({"state": state})).await?;
        let before = total_seconds().await?;
        review().await?;
        let seconds = total_seconds().await? - before;
        ensure!(
            seconds > 0.0,
            "the review is missing from the webhook's metrics"
        );
        times.push(seconds * 1000.0);
    }
    Ok(Times::from(times))
}

async fn measure(ns: &Namespace) -> anyhow::Result<Table> {
    ns.cluster().install_crds(longhorn::CRDS).await?;
    let (mut table, belay) = (
        Table::default(),
        ns.cluster().install_belay(values()).await?,
    );
    let pod = longhorn::start_instance_manager(ns, TIMEOUT).await?;
    let first_webhook = webhook_pod(&belay).await?;
    let without = mebibytes(resident_memory(&first_webhook)?);

    let volumes = Volumes::create(ns, VOLUMES).await?;
    volumes.degrade(VOLUMES - 1).await?;
    // A new pod lists the Volumes, which needs more memory than watching their creation.
    belay.force_delete(&first_webhook).await?;
    belay.scale(ns, "webhook", 1, TIMEOUT).await?;

    let held = review_times(ns, &volumes, &pod, "rebuild a degraded volume").await?;
    volumes.recover(VOLUMES - 1).await?;
    let allowed = review_times(ns, &volumes, &pod, r#""allowed":true"#).await?;
    for (what, times) in [
        ("hold an eviction for one degraded", held),
        ("allow an eviction with no degraded", allowed),
    ] {
        let label = format!(
            "{what} Volume among {VOLUMES}, median: {:.2} ms; p99",
            times.percentile(50)
        );
        table.at_most(&label, times.percentile(99), MAX_MILLIS, "ms");
    }

    let webhook = webhook_pod(&belay).await?;
    let label = format!("webhook memory with {VOLUMES} Volumes; without Volumes: {without:.2} MiB");
    table.note(
        &label,
        format!("{:.2} MiB", mebibytes(resident_memory(&webhook)?)),
    );
    let peak = mebibytes(peak_resident_memory(&webhook)?);
    table.at_most(
        "… peak memory, including the list at startup",
        peak,
        MAX_MEBIBYTES,
        "MiB",
    );
    Ok(table)
}

fn main() {
    test_alone("related", async |ns: &Namespace| {
        print!("{}", measure(ns).await?);
        Ok(())
    });
}
