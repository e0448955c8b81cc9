//! A short version of `cargo xtask soak` that runs with the other tests.

use belay_e2e::soak::{Entries, Soak, run};

#[test]
fn twenty_drains_with_kills_in_between_lose_no_request_restart_nobody_twice_and_leave_nothing_behind() {
    let soak = Soak { drains: 20, seed: 1, parallel: 4, entries: Entries::Fail };
    let tally = run(&soak, &|line| eprintln!("{line}"), std::future::pending()).expect("the cluster works");
    assert!(tally.is_clean(), "\n{tally}");
}
