//! Runs the same cluster upgrade with and without Belay, and checks that Belay makes no workload worse.
//!
//! Each case has two namespaces with the same nodes, workloads and placement. One has HandoverPolicies with
//! `handover: Auto`, or the default policy. The other has the label `belay.dev/ignore`, so the API server sends none of its requests to Belay.
//!
//! `BELAY_UPGRADES` sets the number of generated upgrades, and `BELAY_UPGRADE_SEED` the seed of the first one. Each
//! following upgrade has the next seed. `BELAY_UPGRADE_SEEDS` lists seeds instead.
//! `BELAY_SITUATIONS` selects fixed situations by name, separated by commas.
//!
//! `belay drain` is compared with `kubectl drain` in the same way, on a cluster without Belay.

mod agreement;
mod belay_drain;
mod case;
mod judge;
mod manifests;
mod scene;
mod situations;
mod third_parties;
mod totals;
mod upgrade;

use anyhow::{Context as _, ensure};
use belay_e2e::keda;
use belay_e2e::world::Cluster;
use parking_lot::Mutex;
use serde_json::json;

use self::case::{Case, Trait};
use self::totals::Totals;
use self::upgrade::Protection;
use crate::support::number_from_env;

/// The upgrades that CI runs. No hold of theirs may last until its timeout, and no outage depends on the phase of a
/// container's backoff.
const CI_SEEDS: [u64; 2] = [7, 17];

/// The upgrade that CI runs with `belay drain`. It has four nodes, and no handover that stalls.
const CI_DRAIN_SEED: u64 = 7;

/// The number of concurrent cases. Most of them are waiting at any time, but 15 overload the API server on two cores.
const CONCURRENCY: usize = 7;

#[test]
fn upgrade_with_belay_is_never_worse() -> anyhow::Result<()> {
    compare(generate(&CI_SEEDS)?.collect(), Protection::Installed)
}

#[test]
fn default_policy_is_never_worse() -> anyhow::Result<()> {
    compare(generate(&CI_SEEDS)?.collect(), Protection::DefaultPolicy)
}

#[test]
fn drain_command_is_never_worse_than_kubectl() -> anyhow::Result<()> {
    compare(
        generate(&[CI_DRAIN_SEED])?
            .map(Case::one_node_at_a_time)
            .collect(),
        Protection::DrainCommand,
    )
}

#[test]
fn situation_with_belay_is_never_worse() -> anyhow::Result<()> {
    let mut cases = situations::all();
    if let Ok(names) = std::env::var("BELAY_SITUATIONS") {
        for name in names.split(',') {
            ensure!(
                cases.iter().any(|case| case.name == name),
                "there is no situation {name:?}"
            );
        }
        cases.retain(|case| names.split(',').any(|name| case.name == name));
    }
    compare(cases, Protection::Installed)
}

/// Generates the upgrades that the environment selects, or those of the default seeds.
fn generate(default_seeds: &[u64]) -> anyhow::Result<impl Iterator<Item = Case>> {
    let seeds = match (
        number_from_env("BELAY_UPGRADE_SEED")?,
        number_from_env("BELAY_UPGRADES")?,
    ) {
        (None, None) => match std::env::var("BELAY_UPGRADE_SEEDS") {
            Ok(list) => list
                .split(',')
                .map(str::parse)
                .collect::<Result<_, _>>()
                .context("invalid BELAY_UPGRADE_SEEDS")?,
            Err(_) => default_seeds.to_vec(),
        },
        (first, count) => (first.unwrap_or(1)..)
            .take(count.unwrap_or(1) as usize)
            .collect(),
    };
    Ok(seeds.into_iter().map(Case::generate))
}

fn compare(cases: Vec<Case>, protection: Protection) -> anyhow::Result<()> {
    ensure!(!cases.is_empty(), "no case is selected");
    let is_installed = protection != Protection::DrainCommand;
    let cluster = Cluster::shared(if is_installed {
        "differential"
    } else {
        "drain-upgrades"
    });
    if cases
        .iter()
        .flat_map(|case| &case.workloads)
        .any(|workload| workload.has(Trait::BrokenScaledObject))
    {
        cluster.block_on(keda::install_crd(&cluster))?;
    }
    if is_installed {
        cluster.block_on(
            cluster.belay_with(json!({"logLevel": "info", "admissionPolicy": {"enabled": true}})),
        )?;
    }
    let threads = CONCURRENCY.min(cases.len());
    let (remaining, totals) = (
        Mutex::new(cases.into_iter().enumerate()),
        Mutex::new(Totals::default()),
    );
    let work = || {
        for (position, case) in std::iter::from_fn(|| remaining.lock().next()) {
            let pair = cluster.block_on(Box::pin(upgrade::run_pair(&cluster, &case, protection)));
            totals.lock().add(position, &case, protection, &pair);
        }
    };
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let totals = totals.into_inner();
    println!("{totals}");
    totals.ensure_clean()
}
