//! Parsing and validation of `evictionHold.doom`.

use jiff::SignedDuration;

use crate::Config;
use crate::testing::{self, REQUIRED_KEYS};

#[test]
fn default_is_30s_stability_without_soft_signals() {
    let node_removal = testing::config("").eviction_hold.doom;
    assert_eq!(
        (node_removal.stability(), node_removal.soft_signals),
        (SignedDuration::from_secs(30), false)
    );
    assert_eq!(
        node_removal.signals(),
        belay_holds::node_removal::Signals::default()
    );
}

#[test]
fn custom_taints_and_conditions_are_signals() {
    let node_removal = testing::config(
        "evictionHold:
  doom:
    signalStability: 1m
    softSignals: true
    taints: [{key: example.com/going}, {key: example.com/soon, notice: 45s}]
    conditions: [KernelDeadlock]
",
    )
    .eviction_hold
    .doom;
    assert_eq!(
        (node_removal.stability(), node_removal.soft_signals),
        (SignedDuration::from_secs(60), true)
    );
    let signals = node_removal.signals();
    assert_eq!(signals.conditions, ["KernelDeadlock"]);
    let notice = Some(SignedDuration::from_secs(45));
    assert_eq!(
        signals.taints,
        [
            ("example.com/going".to_owned(), None),
            ("example.com/soon".to_owned(), notice)
        ]
    );
}

#[test]
fn invalid_signal_error_includes_key_and_fix() {
    let table: &[(&str, &[&str])] = &[
        (
            "signalStability: 0s",
            &["evictionHold.doom.signalStability", "1s to 10m"],
        ),
        (
            "signalStability: 11m",
            &["evictionHold.doom.signalStability", "1s to 10m"],
        ),
        ("signalStability: soon", &["signalStability", "10m"]),
        (
            "taints: [{key: \"a=b:NoSchedule\"}]",
            &["evictionHold.doom.taints", "without value and effect"],
        ),
        (
            "taints: [{key: \"\"}]",
            &["evictionHold.doom.taints", "not a valid taint key"],
        ),
        (
            "taints: [{key: a}, {key: a}]",
            &["evictionHold.doom.taints", "a is listed twice"],
        ),
        (
            "taints: [{key: a, notice: 0s}]",
            &["evictionHold.doom.taints", "notice of a", "omit it"],
        ),
        (
            "taints: [{key: a, notice: 25h}]",
            &["evictionHold.doom.taints", "24h"],
        ),
        ("taints: [{notice: 5s}]", &["key"]),
        ("taints: [a]", &["taints"]),
        (
            "conditions: [Ready]",
            &["evictionHold.doom.conditions", "every healthy node"],
        ),
        (
            "conditions: [\"KernelDeadlock=True\"]",
            &["evictionHold.doom.conditions", "without its status"],
        ),
        (
            "conditions: [A, A]",
            &["evictionHold.doom.conditions", "A is listed twice"],
        ),
        ("softSignal: true", &["softSignal", "softSignals"]),
    ];
    for (extra, expected) in table {
        let text = format!("{REQUIRED_KEYS}evictionHold: {{doom: {{{extra}}}}}\n");
        let error = Config::parse("config.yaml".as_ref(), &text)
            .expect_err(extra)
            .to_string();
        for word in *expected {
            assert!(error.contains(word), "{extra}: {error:?} lacks {word:?}");
        }
    }
}
