//! Upgrades random clusters with and without the default policy's rules for jobs and StatefulSets, and compares what is
//! lost.
//!
//! The caches, the webhook's decision and the controller's are the real ones. `BELAY_COMPARISONS` sets the number of seeds,
//! and `BELAY_COMPARISON_SEED` the first one. A single seed prints its history.

mod belay;
mod cluster;
mod scenario;
mod upgrade;

use std::collections::BTreeMap;

use belay_testing::chance::comparison_seeds;

use self::scenario::{Member, Scenario};
use self::upgrade::{Outcome, upgrade};

const DEFAULT_SEEDS: u64 = 300;

/// Returns the rules that the upgrade with Belay breaks.
fn violations(scenario: &Scenario, plain: &Outcome, held: &Outcome) -> Vec<String> {
    let mut broken = held.violations.clone();

    for job in held.lost_jobs.difference(&plain.lost_jobs) {
        broken.push(format!("only Belay loses the job of {job}"));
    }
    if held.lost_majorities.len() > plain.lost_majorities.len() {
        broken.push(format!(
            "Belay loses more majorities: {:?}",
            held.lost_majorities
        ));
    }

    // Without these limits, no rule has a reason to give up.
    if scenario.has_spare_capacity && scenario.client.timeout.is_none() {
        for set in &scenario.sets {
            let can_recover = set.members.iter().all(|it| *it == Member::Movable);
            if can_recover && held.lost_majorities.contains(&set.name) {
                broken.push(format!(
                    "{} loses its majority, although it can recover",
                    set.name
                ));
            }
        }
    }
    broken
}

#[test]
fn upgrade_loses_no_more_jobs_or_majorities_than_without_belay() {
    let seeds = comparison_seeds(DEFAULT_SEEDS);
    let is_single = seeds.clone().count() == 1;

    let mut failures = BTreeMap::new();
    let mut saved_jobs = 0;
    let mut saved_majorities = 0;
    for seed in seeds {
        let scenario = Scenario::random(seed);
        let plain = upgrade(&scenario, false);
        let held = upgrade(&scenario, true);
        if is_single {
            println!("{scenario:#?}\n{}", held.history.join("\n"));
        }

        saved_jobs += plain.lost_jobs.difference(&held.lost_jobs).count();
        saved_majorities += plain
            .lost_majorities
            .difference(&held.lost_majorities)
            .count();
        let broken = violations(&scenario, &plain, &held);
        if let Some(first) = broken.into_iter().next() {
            failures.insert(seed, first);
        }
    }

    println!("saved {saved_jobs} jobs and {saved_majorities} majorities");
    assert!(
        failures.is_empty(),
        "{} seeds fail: {failures:#?}",
        failures.len()
    );
    assert!(is_single || (saved_jobs > 0 && saved_majorities > 0));
}
