//! Test configurations, shared with other crates.

#![allow(
    clippy::expect_used,
    clippy::missing_panics_doc,
    reason = "only tests call this code"
)]

use belay_busy_rules::Rule;

use crate::{Config, RuleSelector};

/// The keys that every configuration requires.
pub const REQUIRED_KEYS: &str = "certs: {secretName: ca, dnsNames: [belay.svc]}
webhookConfigurations: {validating: b, mutating: b}
";

/// Parses a configuration of the required keys followed by `more`.
pub fn config(extra_yaml: &str) -> Config {
    Config::parse(
        "config.yaml".as_ref(),
        &format!("{REQUIRED_KEYS}{extra_yaml}"),
    )
    .expect("valid configuration")
}

/// Parses a configuration with a YAML list of busy rules.
pub fn config_with_rules(list: &str) -> Config {
    config(&format!(
        "busyHints:\n  enabled: true\n  rules:\n    {}",
        list.replace('\n', "\n    ")
    ))
}

/// Compiles a YAML list of busy rules and their selectors.
pub fn rules(list: &str) -> (Vec<Rule>, Vec<RuleSelector>) {
    config_with_rules(list)
        .busy_hints
        .compile()
        .expect("parsed rules compile")
}
