//! Simulates complete rotations with leaders that crash or pause at any point, lagging replicas and API
//! servers, clock skew, and manual edits and deletions.
//!
//! Invariant: the leaf that a replica serves verifies against every bundle, as last seen by each API server
//! and by the replica. The only exception is a manually written bundle that did not trust the active CA.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

mod world;

use jiff::SignedDuration;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use world::{Op, Tamper, World};

fn tamper() -> impl Strategy<Value = Tamper> {
    prop_oneof![
        Just(Tamper::Empty),
        Just(Tamper::Garbage),
        Just(Tamper::Foreign),
        (0..8_usize).prop_map(Tamper::Earlier),
    ]
}

/// Generates operations that occur in any cluster.
fn ordinary() -> impl Strategy<Value = Op> {
    prop_oneof![
        6 => (1..240_i64).prop_map(Op::Pass),
        1 => (1..200_i64).prop_map(Op::RunDays),
        1 => Just(Op::RunUntilDue),
        1 => (1..4_i64).prop_map(Op::LeaderlessDays),
        6 => (0..4_usize).prop_map(Op::LeaderStep),
        2 => Just(Op::LeaderPauses),
        2 => Just(Op::PausedLeaderResumes),
        1 => Just(Op::LeaderChanges),
        2 => (0..2_usize, 0..60_i64).prop_map(|(replica, lag)| Op::ReplicaLag(replica, lag)),
        2 => (0..2_usize, 0..world::MAX_API_LAG).prop_map(|(server, lag)| Op::ApiServerLag(server, lag)),
    ]
}

fn with_edits() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        12 => ordinary(),
        2 => (0..world::ENTRIES, tamper()).prop_map(|(entry, tamper)| Op::Edit(entry, tamper)),
    ];
    prop::collection::vec(op, 20..80)
}

/// Generates operations that include Secret deletions. Bundle edits and replica restarts are excluded,
/// because combined with a deletion they can lose the old CA: a new replica has no leaf to keep serving,
/// and an emptied bundle no longer shows what it trusted.
fn with_deletions() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![12 => ordinary(), 1 => Just(Op::DeleteSecret)];
    prop::collection::vec(op, 20..80)
}

/// Uses a fixed seed so that failures are reproducible. Each case simulates years. To run other cases:
/// `PROPTEST_CASES=5000 PROPTEST_RNG_SEED=7 cargo test -p webhook-certs --test rotation`.
fn runner() -> ProptestConfig {
    ProptestConfig {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(64)
    }
}

fn run(mut world: World, ops: &[Op]) {
    for op in ops {
        world.apply(op);
    }
    world.assert_converges();
}

proptest! {
    #![proptest_config(runner())]

    #[test]
    fn served_leaf_is_trusted_despite_crashes_lag_and_edits(ops in with_edits()) {
        run(World::started(true), &ops);
    }

    #[test]
    fn deleting_secret_fails_no_call_to_running_replicas(ops in with_deletions()) {
        run(World::started(false), &ops);
    }
}

#[test]
fn five_years_give_seven_rotations_without_downtime() {
    let mut world = World::started(true);
    let writes_before = world.writes;
    world.apply(&Op::RunDays(5 * 365));
    world.assert_converges();
    // A rotation is due every 243 days.
    assert_eq!(world.rotations, 5 * 365 / 243);
    // Publish, record, activate, retire; each of two bundle changes patches every entry.
    let per_rotation = 4 + 2 * world::ENTRIES;
    assert_eq!(world.writes - writes_before, world.rotations * per_rotation);
    // Each replica signs a leaf about every 4.5 days.
    let leaves = world.leaves / world::REPLICAS;
    assert!((5 * 365 / 5..5 * 365 / 4).contains(&leaves), "{leaves}");
}

#[test]
fn steady_state_causes_no_writes() {
    let mut world = World::started(true);
    let writes_before = world.writes;
    world.apply(&Op::RunDays(200));
    assert_eq!(world.writes, writes_before);
}

#[test]
fn ca_that_expired_during_outage_is_replaced_immediately() {
    let mut world = World::started(true);
    world.simulate_outage(SignedDuration::from_hours(500 * 24));
    world.assert_converges();
    assert_eq!(world.rotations, 1);
}
