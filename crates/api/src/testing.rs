//! Configurations for tests, also for those of other crates.

#![allow(clippy::expect_used, clippy::missing_panics_doc, reason = "only tests call this code")]

use belay_decide::busy::Rule;

use crate::config::{Config, Selects};

/// What every configuration must have.
pub const NEEDED: &str = "certs: {secretName: ca, dnsNames: [belay.svc]}
webhookConfigurations: {validating: b, mutating: b}
";

/// A configuration with these further keys.
pub fn config(more: &str) -> Config {
    Config::parse("config.yaml".as_ref(), &format!("{NEEDED}{more}")).expect("a good configuration")
}

/// A configuration with these busy rules: a YAML list.
pub fn config_of_rules(list: &str) -> Config {
    config(&format!("busyHints:\n  enabled: true\n  rules:\n    {}", list.replace('\n', "\n    ")))
}

/// These busy rules, compiled, with what each selects.
pub fn rules(list: &str) -> (Vec<Rule>, Vec<Selects>) {
    config_of_rules(list).busy_hints.compile().expect("what is parsed compiles")
}
