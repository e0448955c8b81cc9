//! Configuration defaults and error messages.

use super::*;

const MINIMAL: &str = "certs: {secretName: belay-ca, dnsNames: [belay-webhook.belay-system.svc]}
webhookConfigurations: {validating: belay, mutating: belay}
";

fn parse(text: &str) -> Result<Config, ConfigError> {
    Config::parse(Path::new("config.yaml"), text)
}

#[test]
fn omitted_keys_use_documented_defaults() {
    let config = parse(MINIMAL).unwrap();
    assert!(config.eviction_hold.enabled);
    assert_eq!(config.eviction_hold.history_ttl, Duration::from_hours(72));
    assert_eq!(
        config.leader_election.lease_duration,
        Duration::from_secs(15)
    );
    assert_eq!(
        config.default_policy().settings.readiness_deadline_seconds,
        600
    );
    assert_eq!(
        config.rules("belay-system").excluded_namespaces,
        ["kube-system", "belay-system"]
    );
}

#[test]
fn probe_runs_only_if_evictions_can_be_held() {
    let rule =
        "{name: a, podSelector: {matchLabels: {a: b}}, states: [{state: Busy, when: 'true'}]}";
    let busy =
        format!("evictionHold: {{enabled: false}}\nbusyHints: {{enabled: true, rules: [{rule}]}}");
    let table = [
        ("", true),
        ("probe: {enabled: false}", false),
        ("evictionHold: {enabled: false}", false),
        (&*busy, true),
    ];
    for (extra, expected) in table {
        assert_eq!(
            parse(&format!("{MINIMAL}{extra}\n"))
                .unwrap()
                .is_probe_enabled(),
            expected,
            "{extra}"
        );
    }
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
fn invalid_file_error_includes_key_and_fix() {
    let table: &[(&str, &str, &[&str])] = &[
        (
            "an unknown key",
            "evictionHold: {enable: true}",
            &["enable", "enabled"],
        ),
        (
            "an unknown section",
            "evictionHolds: {}",
            &["evictionHolds", "evictionHold"],
        ),
        (
            "a bad duration",
            "evictionHold: {historyTTL: soon}",
            &["evictionHold.historyTTL: line 3", "10m"],
        ),
        (
            "a number for a duration",
            "evictionHold: {historyTTL: 60}",
            &["historyTTL", "10m"],
        ),
        (
            "words for a duration",
            "evictionHold: {historyTTL: 2 hours ago}",
            &["duration", "10m"],
        ),
        (
            "a mode that does not exist",
            "evictionHold: {defaultPolicy: {handover: Move}}",
            &["handover", "Restart"],
        ),
        (
            "a wrong type",
            "writesPerSecond: many",
            &["writesPerSecond"],
        ),
        (
            "a number below 0",
            "deletionCost: {maxNodes: -1}",
            &["maxNodes", "whole number"],
        ),
        (
            "a name for a list",
            "deletionCost: {nodePools: general}",
            &["expected a list"],
        ),
        (
            "a duplicate key",
            "probe: {}\nprobe: {}",
            &["probe", "duplicate key"],
        ),
        ("two documents", "---\nprobe: {}", &["second YAML document"]),
        (
            "a key without a value",
            "evictionHold:\n  historyTTL:",
            &["has no value"],
        ),
        (
            "a time for a number",
            "evictionHold: {defaultPolicy: {readinessDeadlineSeconds: 10m}}",
            &["whole number"],
        ),
        (
            "the chart's values",
            "logLevel: info",
            &["unknown key logLevel", "Helm values"],
        ),
        (
            "the whole ConfigMap",
            "apiVersion: v1",
            &["unknown key apiVersion", "under config.yaml"],
        ),
        (
            "a rule without a name",
            "busyHints: {rules: [{states: []}]}",
            &["missing required key name"],
        ),
        (
            "a list for an enum",
            "evictionHold: {defaultPolicy: {handover: [Scale]}}",
            &["a single value"],
        ),
        (
            "a zero writesPerSecond",
            "writesPerSecond: 0",
            &["writesPerSecond", "1 or more"],
        ),
        (
            "a renewDeadline longer than leaseDuration",
            "leaderElection: {renewDeadline: 20s}",
            &["leaderElection.renewDeadline", "shorter"],
        ),
        (
            "a zero maxNodes",
            "deletionCost: {maxNodes: 0}",
            &["deletionCost.maxNodes", "500"],
        ),
        (
            "more nodes than ranks",
            "deletionCost: {maxNodes: 501}",
            &["deletionCost.maxNodes", "500"],
        ),
        (
            "a zero settlePeriod",
            "deletionCost: {settlePeriod: 0s}",
            &["deletionCost.settlePeriod", "1h"],
        ),
        (
            "too long a pause",
            "deletionCost: {standDownPeriod: 25h}",
            &["deletionCost.standDownPeriod", "24h"],
        ),
        (
            "a zero cost write rate",
            "deletionCost: {writesPerSecond: 0}",
            &["deletionCost.writesPerSecond", "100"],
        ),
        (
            "deletionCost.writesPerSecond equals writesPerSecond",
            "deletionCost: {enabled: true, writesPerSecond: 100}",
            &[
                "deletionCost.writesPerSecond",
                "below writesPerSecond (100)",
            ],
        ),
        (
            "too short a probe interval",
            "probe: {interval: 4s}",
            &["probe.interval", "5s"],
        ),
        (
            "too long a probe interval",
            "probe: {interval: 11m}",
            &["probe.interval", "10m"],
        ),
        (
            "an exclusion with a mistyped key",
            "evictionHold: {defaultPolicy: {exclude: [{matchLabel: {app: bot}}]}}",
            &[
                "evictionHold.defaultPolicy.exclude",
                "unknown key matchLabel",
            ],
        ),
        (
            "a preStop sleep above the limit",
            "evictionHold: {defaultPolicy: {preStopSeconds: 301}}",
            &["evictionHold.defaultPolicy.preStopSeconds", "300"],
        ),
    ];
    for (name, extra, expected) in table {
        let error = parse(&format!("{MINIMAL}{extra}\n"))
            .expect_err(name)
            .to_string();
        for word in *expected {
            assert!(error.contains(word), "{name}: {error:?} lacks {word:?}");
        }
        for word in [
            "serde",
            "Option",
            "u32",
            "u64",
            "variant",
            "field",
            "mapping",
            "deserialize",
            "from_str",
            "null",
        ] {
            assert!(
                !error.contains(word),
                "{name}: {error:?} contains an implementation term: {word:?}"
            );
        }
    }
    assert!(parse("").unwrap_err().to_string().contains("empty"));
}

#[test]
fn conflicting_certs_error_includes_key_and_fix() {
    for (certs, expected) in [
        (
            "{secretName: a, dnsNames: []}",
            Err(["certs.dnsNames", "at least one"]),
        ),
        ("{dnsNames: [a]}", Err(["certs.secretName", "belay-ca"])),
        (
            "{mode: automatic, secretName: a, dnsNames: [a]}",
            Err(["certs.mode", "existingSecret"]),
        ),
        (
            "{mode: existingSecret, secretName: a, dnsNames: [a]}",
            Err(["certs.secretName", "remove it"]),
        ),
        (
            "{secretName: a, caInjector: true, dnsNames: [a]}",
            Err(["certs.caInjector", "certManager"]),
        ),
        (
            "{mode: existingSecret, caInjector: true, dnsNames: [a]}",
            Err(["certs.caInjector", "certManager"]),
        ),
        (
            "{mode: auto, secretName: a, dnsNames: [a]}",
            Ok(CertsMode::Auto),
        ),
        (
            "{mode: certManager, caInjector: true, dnsNames: [a]}",
            Ok(CertsMode::CertManager),
        ),
        (
            "{mode: certManager, dnsNames: [a]}",
            Ok(CertsMode::CertManager),
        ),
        (
            "{mode: existingSecret, dnsNames: [a]}",
            Ok(CertsMode::ExistingSecret),
        ),
    ] {
        let parsed = parse(&format!(
            "certs: {certs}\nwebhookConfigurations: {{validating: a, mutating: a}}\n"
        ));
        match (parsed, expected) {
            (Ok(config), Ok(mode)) => assert_eq!(config.certs.mode, mode, "{certs}"),
            (Err(error), Err(words)) => {
                let error = error.to_string();
                assert!(
                    words.iter().all(|word| error.contains(word)),
                    "{certs}: {error}"
                );
            }
            (parsed, _) => panic!("{certs}: {:?}", parsed.err()),
        }
    }
}

#[test]
fn missing_file_error_includes_path() {
    let error = Config::load(Path::new("/nonexistent/config.yaml"))
        .unwrap_err()
        .to_string();
    assert!(error.contains("/nonexistent/config.yaml"), "{error}");
}

#[test]
fn values_are_read_as_helm_reads_them() {
    let both = "consolidation: {maxConcurrent: 2, coverage: NodePool}";
    let table = [
        (
            "consolidation: {maxConcurrent: 3, coverage: NodePool}\n---\nconsolidation: {maxConcurrent: 2}",
            both,
        ),
        (
            "consolidation: {steerPods: false}\nconsolidation: {maxConcurrent: 2, coverage: NodePool}",
            both,
        ),
        (
            "consolidation: {maxConcurrent: 2.0, coverage: NodePool}",
            both,
        ),
        (
            "consolidation: {maxConcurrent: 3}\n---\nconsolidation: {maxConcurrent: null}",
            "",
        ),
        ("commonLabels: {checksum: 12e45678}", ""),
        ("# comment\n---\n", ""),
        ("", ""),
    ];
    let path = Path::new("values.yaml");
    for (values, equivalent) in table {
        let expected = parse(&format!("{MINIMAL}{equivalent}"))
            .unwrap()
            .consolidation;
        assert!(Config::is_values(values), "{values}");
        assert_eq!(
            Config::parse_values(path, values).unwrap().consolidation,
            expected,
            "{values}"
        );
        assert_eq!(
            Consolidation::parse(path, values).unwrap(),
            expected,
            "{values}"
        );
    }
    assert!(Config::parse_values(path, "writesPerSecond: 2.5").is_err());
}

#[test]
fn parser_error_has_the_line_or_key_but_no_value() {
    let table = [
        ("controller:\n  extraEnv:\n  - value: planted: x", "line 3"),
        ("controller:\n  extraEnv: [{value: *planted}]", "line 2"),
        ("kind: Secret\ndata: {key: planted}", "line 1"),
        ("writesPerSecond: planted", "writesPerSecond"),
        (
            "evictionHold: {historyTTL: planted}",
            "evictionHold.historyTTL",
        ),
        (
            "admission: {namespaceSelector: planted}",
            "admission.namespaceSelector",
        ),
        ("consolidation: {coverage: planted}", "coverage"),
    ];
    let path = Path::new("values.yaml");
    for (text, expected) in table {
        for error in [
            Config::parse_values(path, text).unwrap_err(),
            Consolidation::parse(path, text).unwrap_err(),
        ] {
            assert!(
                error.to_string().contains(expected) && !error.to_string().contains("planted"),
                "{error}"
            );
        }
    }
}

/// The chart of commit `78c12ca` rendered this file. Never edit it.
#[test]
fn file_of_the_first_release_opens() {
    let config = Config::parse(Path::new("0.1.0"), include_str!("stored/0.1.0.yaml")).unwrap();
    assert_eq!(config.eviction_hold.default_policy.namespaces, ["shop"]);
    assert_eq!(config.deletion_cost.node_pools, ["general"]);
}
