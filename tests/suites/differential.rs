//! Runs the same drain with and without Belay, and checks that Belay makes nothing worse.
//!
//! Each pair of drains has two namespaces with the same nodes and the same Deployment. One has a HandoverPolicy. The
//! other has the label `belay.dev/ignore`, so the API server sends none of its requests to the webhook.
//!
//! `BELAY_DRAIN_PAIRS` sets the number of pairs, and `BELAY_DRAIN_SEED` the seed of the first one. Each following pair
//! has the next seed, so `BELAY_DRAIN_PAIRS=1` repeats one pair of a longer run.

#![expect(clippy::expect_used, reason = "a panic in a helper fails the calling test")]

mod case;
mod clients;
mod drain;
mod judge;
mod scene;
mod totals;

use std::sync::atomic::{AtomicU64, Ordering};

use belay_e2e::world::{Cluster, Namespace};
use parking_lot::Mutex;
use serde_json::json;

use self::case::Case;
use self::drain::Pair;
use self::totals::Totals;
use crate::support::number_from_env;

/// The size of the run that is part of the tests.
const DEFAULT_PAIRS: u64 = 12;

/// The number of concurrent pairs. Most of them are waiting at any time, so two cores are enough.
const CONCURRENCY: u64 = 24;

/// A short run shares the machine with other suites. If all its drains start together, each API request takes seconds.
const MIN_PAIRS_PER_THREAD: u64 = 3;

/// Seconds after which Belay undoes the handover of a drain that has timed out. This is the shortest valid value.
const ABANDON_AFTER: u64 = 270;

#[test]
fn drain_with_belay_is_never_worse() -> anyhow::Result<()> {
    let first = number_from_env("BELAY_DRAIN_SEED")?.unwrap_or(1);
    let pairs = number_from_env("BELAY_DRAIN_PAIRS")?.unwrap_or(DEFAULT_PAIRS);
    let cluster = Cluster::shared("differential");
    let values = json!({
        "admissionPolicy": {"enabled": true},
        "evictionHold": {"scale": {"abandonAfter": format!("{ABANDON_AFTER}s")}},
    });
    cluster.block_on(cluster.belay_with(values))?;
    let (next, totals) = (AtomicU64::new(first), Mutex::new(Totals::default()));
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for case in seeds.take_while(|seed| *seed < first + pairs).map(Case::generate) {
            let result = cluster.block_on(run(&cluster, &case));
            totals.lock().add(&case, &result);
        }
    };
    let threads = CONCURRENCY.min(pairs.div_ceil(MIN_PAIRS_PER_THREAD));
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let totals = totals.into_inner();
    println!("{totals}");
    totals.ensure_clean()
}

async fn run(cluster: &Cluster, case: &Case) -> anyhow::Result<Pair> {
    let plain = cluster.namespace(&format!("plain-{}", case.seed)).await?;
    let protected = cluster.namespace(&format!("belay-{}", case.seed)).await?;
    let pair = Box::pin(drain::run_pair(case, &plain, &protected)).await;
    let is_failed = pair.as_ref().map_or(true, |pair| !judge::violations(case, pair).is_empty());
    if is_failed {
        print_state(&protected).await?;
    }
    if case.is_frozen {
        protected.thaw().await?;
    }
    tokio::join!(plain.clean_up(), protected.clean_up());
    pair
}

async fn print_state(ns: &Namespace) -> anyhow::Result<()> {
    let objects =
        ns.kubectl(["get", "deployments,replicasets,pods,poddisruptionbudgets", "--output=wide"]).ok().await?;
    let events = ns.kubectl(["events", "--for=deployment/web"]).ok().await?;
    println!("Namespace {}:\n{objects}\n{events}", ns.name());
    Ok(())
}
