//! A short version of `cargo xtask soak` that runs with the other tests.

use belay_e2e::soak::{Soak, WebhookEntries, run};

#[test]
fn twenty_drains_with_faults_keep_all_invariants() {
    let soak = Soak {
        drains: 20,
        seed: 1,
        parallel: 4,
        entries: WebhookEntries::Fail,
    };
    let tally = run(&soak, &|line| eprintln!("{line}"), std::future::pending())
        .expect("the soak run could not finish");
    assert!(tally.is_clean(), "\n{tally}");
}
