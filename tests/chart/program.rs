//! Tests that the chart and the binary agree, by parsing the rendered configuration with Belay's own code.

use std::path::Path;
use std::time::Duration;

use belay_config::{
    Config, Consolidation, CoverageConfig, DestinationsConfig, IsolationConfig, Schemas,
};
use serde_json::{Value, json};

use crate::busy;
use crate::chart::{self, Objects};
use crate::matrix;

/// Parses the rendered configuration file as Belay does.
fn read(objects: &Objects) -> Config {
    parse_config_map(objects.get("ConfigMap", "belay-config"))
}

/// Parses the configuration file in a ConfigMap.
fn parse_config_map(map: &Value) -> Config {
    let text = map["data"]["config.yaml"]
        .as_str()
        .expect("the file is text");
    Config::parse(Path::new("/etc/belay/config.yaml"), text)
        .unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// Checks that `--config` derives the same decisions from the values as the chart does.
fn assert_same_for_cli(values: &Value, rendered: &Config) {
    let derived = Config::parse_values(Path::new("values"), &values.to_string())
        .unwrap_or_else(|error| panic!("{error}"));
    let decisions = |config: &Config| {
        format!(
            "{:#?}",
            (
                config.rules("belay"),
                config
                    .eviction_hold
                    .enabled
                    .then(|| (config.default_policy(), &config.eviction_hold.doom)),
                &config.busy_hints,
                config
                    .deletion_cost
                    .enabled
                    .then_some(&config.deletion_cost),
                belay_plan_controller::options::plan_options(&config.consolidation)
            )
        )
    };
    assert_eq!(decisions(&derived), decisions(rendered), "{values}");
}

#[test]
fn belay_accepts_every_rendered_configuration() {
    for case in matrix::cases()
        .into_iter()
        .filter(|case| case.name != "nothing enabled")
    {
        assert_same_for_cli(&case.values, &read(&Objects::render(&case.values)));
    }
}

#[test]
fn every_preset_compiles() {
    for preset in busy::presets() {
        let values = json!({ "busyHints": { "enabled": true, "presets": [preset] } });
        let config = read(&Objects::render(&values));
        assert!(!config.busy_hints.rules.is_empty(), "{preset}");
        assert_same_for_cli(&values, &config);
        assert_eq!(config.mistakes(&Schemas::built_in()), [], "{preset}");
    }
}

#[test]
fn documented_rule_shows_the_real_defaults() {
    let read = |rule: &Value| {
        let values = json!({ "busyHints": { "enabled": true, "rules": [rule] } });
        read(&Objects::render(&values)).busy_hints.rules
    };
    let documented = busy::documented_rule();
    let mut minimal = documented.clone();
    for key in [
        "onUnknown",
        "startupGrace",
        "idleDebounce",
        "maxBusy",
        "hints",
        "eviction",
    ] {
        minimal
            .as_object_mut()
            .expect("a rule")
            .remove(key)
            .expect("the documented rule has the key");
    }
    assert_eq!(read(&documented), read(&minimal));
}

#[test]
fn parsed_configuration_matches_the_values() {
    let config = read(&Objects::render(&matrix::everything()));
    let rules: Vec<&str> = config
        .busy_hints
        .rules
        .iter()
        .map(|rule| rule.name.as_str())
        .collect();
    assert_eq!(rules, ["runner", "plain", "arc-runner", "arc-job"]);
    assert_eq!(
        config.busy_hints.rules[0].max_busy,
        Duration::from_hours(120)
    );
    assert_eq!(config.busy_hints.rules[2].namespaces, ["ci"]);
    assert_eq!(
        config.busy_hints.rules[2].max_busy,
        Duration::from_hours(24)
    );
    assert!(config.eviction_hold.enabled);
    assert_eq!(config.eviction_hold.history_ttl, Duration::from_mins(90));
    assert_eq!(
        config.eviction_hold.excluded_namespaces,
        ["istio-system", "123"]
    );
    assert_eq!(
        config.eviction_hold.ignore_evictors,
        ["system:serviceaccount:argo-rollouts:*", "yes"]
    );
    assert_eq!(
        config.eviction_hold.default_policy.namespaces,
        ["shop", "*"]
    );
    assert_eq!(
        config
            .eviction_hold
            .default_policy
            .readiness_deadline_seconds,
        120
    );
    assert_eq!(config.writes_per_second, 50);
    assert!(config.deletion_cost.enabled && config.deletion_cost.spread_zones);
    assert_eq!(config.deletion_cost.max_nodes, 500);
    assert_eq!(config.deletion_cost.node_pools, ["general", "on", "7"]);
    assert_eq!(config.deletion_cost.settle_period, Duration::from_hours(1));
    assert_eq!(
        config.deletion_cost.stand_down_period,
        Duration::from_hours(24)
    );
    assert_eq!(config.deletion_cost.writes_per_second, 15);
    assert_eq!(
        config.leader_election.lease_duration,
        Duration::from_secs(20)
    );
    assert_eq!(
        (config.probe.enabled, config.probe.interval),
        (true, Duration::from_mins(2))
    );
    let plans = &config.consolidation;
    assert_eq!(
        (plans.coverage, plans.isolation),
        (
            CoverageConfig::NodePoolAz,
            IsolationConfig::NodePoolAzStrict
        )
    );
    assert_eq!(
        (plans.destinations, plans.deadline),
        (DestinationsConfig::NodePool, Duration::from_secs(90))
    );
    assert_eq!(
        (&*plans.group_label, plans.spot_to_spot),
        ("example.com/pool", Some(true))
    );
    let budgets: Vec<_> = plans
        .zone_budgets
        .iter()
        .map(|budget| (&*budget.node_pool, budget.zone.as_deref(), &*budget.nodes))
        .collect();
    assert_eq!(budgets, [("on", Some("7"), "1"), ("general", None, "10%")]);
}

#[test]
fn chart_and_binary_have_the_same_defaults() {
    let rendered = read(&Objects::render(
        &json!({ "admission": { "eviction": { "standby": "Never" } } }),
    ));
    let required = "certs: { secretName: belay-ca, dnsNames: [belay-webhook.belay-system.svc] }\n\
                    webhookConfigurations: { validating: belay, mutating: belay }\n\
                    leaderElection: { leaseName: belay-controller }\n";
    let binary_defaults =
        Config::parse(Path::new("config.yaml"), required).expect("all other keys have defaults");
    assert_eq!(rendered, binary_defaults);

    // The `deletionCost` section is rendered only if it is enabled.
    let cost_only = "deletionCost: { enabled: true }\nevictionHold: { enabled: false }\n";
    let binary_defaults =
        Config::parse(Path::new("config.yaml"), &format!("{required}{cost_only}"))
            .expect("other keys have defaults");
    assert_eq!(
        read(&Objects::render(&matrix::cost_alone())),
        binary_defaults
    );
}

#[test]
fn default_consolidation_values_are_those_of_the_binary() {
    let values = &chart::parse(&chart::read("values.yaml"))[0]["consolidation"];
    let parsed = serde_json::from_value::<Consolidation>(values.clone())
        .expect("the binary accepts the same keys");
    assert_eq!(parsed, Consolidation::default());
}

#[test]
fn check_config_and_chart_reject_the_same_values() {
    let rule = |overrides: Value| {
        let mut rule = json!({ "name": "a", "podSelector": { "matchLabels": { "a": "b" } }, "states": [{ "state": "Busy", "when": "true" }] });
        belay_e2e::world::merge(&mut rule, &overrides);
        json!({ "busyHints": { "enabled": true, "rules": [rule] } })
    };
    let selector = |selector: Value| rule(json!({ "podSelector": selector }));
    let pools = |entry: &str| json!({ "deletionCost": { "enabled": true, "nodePools": [entry] } });
    let table = [
        (
            selector(json!({ "matchLabels": { "example.com/A_b": "" } })),
            true,
        ),
        (
            selector(json!({ "matchLabels": { "app": "press line" } })),
            false,
        ),
        (
            selector(json!({ "matchLabels": { "Example.com/a": "b" } })),
            false,
        ),
        (
            selector(
                json!({ "matchExpressions": [{ "key": "a", "operator": "In", "values": ["b*"] }] }),
            ),
            false,
        ),
        (
            selector(json!({ "matchExpressions": [{ "key": "", "operator": "Exists" }] })),
            false,
        ),
        (selector(json!({ "matchExpresions": [] })), false),
        (rule(json!({ "namespaces": ["team-*"] })), false),
        (rule(json!({ "namespaces": ["a", "a"] })), false),
        (rule(json!({ "namespaces": ["kube-system"] })), false),
        (
            rule(json!({ "owner": { "group": "apps/v1", "kind": "StatefulSet" } })),
            false,
        ),
        (
            rule(json!({ "owner": { "group": "apps", "kind": "statefulset" } })),
            false,
        ),
        (
            rule(json!({ "owner": { "group": "", "kind": "Pod", "resource": "*" } })),
            false,
        ),
        (
            rule(json!({ "owner": { "group": "", "kind": "Pod", "jobFields": ["status[0]"] } })),
            false,
        ),
        (pools("*"), true),
        (pools("example.com/tier=batch-*,a="), true),
        (pools("a,b"), false),
        (pools("tier!=batch"), false),
    ];
    for (values, is_valid) in table {
        let mut file = values.clone();
        file["certs"] = json!({ "secretName": "a", "dnsNames": ["a"] });
        file["webhookConfigurations"] = json!({ "validating": "a", "mutating": "a" });
        let config = Config::parse(Path::new("config.yaml"), &file.to_string())
            .expect("the file can be parsed");
        let accepted = [
            chart::template(&values, &[]).is_ok(),
            config.mistakes(&Schemas::built_in()).is_empty(),
        ];
        assert_eq!(accepted, [is_valid; 2], "{values}");
    }
}
