//! Runs the same seeded drain with and without Belay, and compares what the workloads suffer.
//!
//! [`scenario`] draws each dimension independently, [`drain`] runs one side, and [`judge`] compares the two sides by the
//! model's own definitions.
//!
//! `BELAY_COMPARISONS` sets the number of seeds, and `BELAY_COMPARISON_SEED` the first one. A single seed prints its
//! history.

mod belay;
mod client;
mod drain;
mod judge;
mod lock;
mod members;
mod scenario;

use std::collections::BTreeMap;

use self::drain::Drain;
use self::judge::Harm;
use self::scenario::Scenario;

/// The number of seeds that take about a minute in CI.
const DEFAULT_SEEDS: u64 = 2500;

/// Later seeds that have failed.
const REGRESSIONS: [u64; 10] = [
    9121,  // The quota is full, and the hold starts before the Deployment is observed.
    12405, // A rollout has opened the budget, and the client does not retry.
    17973, // A rollout's pod takes the quota of a StatefulSet's member.
    44563, // A rollout has opened the budget, and Cluster Autoscaler is about to give up.
    22304, // A rollout's pod is starting when a surge pod replaces the held pod.
    11786, // A budget denies the eviction of a replaced pod until its Spot instance terminates.
    21046, // A hold fails while the workload's other holds wait for a rollout's rejected pod.
    43246, // Two drains hold one pod each, and both holds stall in the same second.
    22022, // A rollout takes a member's quota while a ready replacement waits for minReadySeconds.
    46729, // A second drain evicts the replacement, and the ReplicaSet creates another one.
];

#[test]
fn drain_with_belay_is_never_worse_than_a_plain_drain() {
    check(belay_testing::chance::comparison_seeds(DEFAULT_SEEDS));
}

#[test]
fn seeds_that_have_failed_pass() {
    check(REGRESSIONS.into_iter());
}

fn check(seeds: impl Iterator<Item = u64> + Clone) {
    let count = seeds.clone().count();

    let mut seeds_by_harm: BTreeMap<Harm, Vec<u64>> = BTreeMap::new();
    for seed in seeds {
        let scenario = Scenario::draw(seed);
        let plain = Drain::plain(&scenario).run();
        let held = Drain::with_belay(&scenario).run();

        let harms = judge::harms(&scenario, &plain.outcome, &held.outcome);
        let is_first_of_its_kind = harms.iter().any(|harm| !seeds_by_harm.contains_key(harm));
        if !harms.is_empty() || count == 1 {
            println!("seed {seed}: {harms:?} {scenario:?}");
        }
        if is_first_of_its_kind || count == 1 {
            println!("without Belay: {plain}\nwith Belay: {held}");
        }
        for harm in harms {
            seeds_by_harm.entry(harm).or_default().push(seed);
        }
    }

    assert!(seeds_by_harm.is_empty(), "{seeds_by_harm:?}");
}
