//! Checks the modes and durations on the certificates page.

use std::time::Duration;

use belay_client::watch::mounted;
use belay_config::CertsMode;
use jiff::SignedDuration;
use webhook_certs::{external, leaf, plan};

use super::{assert_documented, read};

const PAGE: &str = "docs/operations/certificates.md";

/// Returns the value of `certs.mode`. The match is exhaustive, so a new mode does not compile until it is added here.
fn mode_name(mode: CertsMode) -> &'static str {
    match mode {
        CertsMode::Auto => "auto",
        CertsMode::CertManager => "certManager",
        CertsMode::ExistingSecret => "existingSecret",
    }
}

#[test]
fn modes_are_documented() {
    assert_documented(
        PAGE,
        [
            CertsMode::Auto,
            CertsMode::CertManager,
            CertsMode::ExistingSecret,
        ]
        .map(mode_name),
    );
}

#[test]
fn durations_match_constants() {
    let page = read(PAGE).split_whitespace().collect::<Vec<_>>().join(" ");
    for (phrase, matches_constant) in [
        ("every 10 seconds", mounted::POLL == Duration::from_secs(10)),
        (
            "for 10 more minutes",
            external::CA_GRACE_PERIOD == SignedDuration::from_mins(10),
        ),
        (
            "for 2 minutes",
            plan::SETTLE == SignedDuration::from_mins(2),
        ),
        (
            "valid for 7 days",
            leaf::LEAF_LIFETIME == SignedDuration::from_hours(7 * 24),
        ),
    ] {
        assert!(page.contains(phrase), "{PAGE} does not contain {phrase:?}");
        assert!(
            matches_constant,
            "{PAGE} contains {phrase:?}, but the constant has changed"
        );
    }
}
