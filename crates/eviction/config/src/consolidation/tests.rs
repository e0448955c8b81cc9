use std::path::Path;

use super::*;
use crate::Config;

const MINIMAL: &str = "certs: {secretName: belay-ca, dnsNames: [belay-webhook.belay-system.svc]}
webhookConfigurations: {validating: belay, mutating: belay}
";

fn parse(section: &str) -> Result<Consolidation, String> {
    let text = format!("{MINIMAL}consolidation: {section}\n");
    Config::parse(Path::new("config.yaml"), &text)
        .map(|config| config.consolidation)
        .map_err(|error| error.to_string())
}

#[test]
fn pods_are_steered_only_in_execute_mode_with_the_full_search() {
    let table = [
        ("{}", false),
        ("{mode: Advise, steerPods: true}", false),
        ("{mode: Execute}", true),
        ("{mode: Execute, steerPods: false}", false),
        ("{mode: Execute, search: Prefixes}", false),
    ];
    for (section, expected) in table {
        assert_eq!(parse(section).unwrap().steers_pods(), expected, "{section}");
    }
}

#[test]
fn max_concurrent_defaults_to_one_and_allows_five() {
    for (section, expected) in [
        ("{}", 1),
        ("{maxConcurrent: 1}", 1),
        ("{maxConcurrent: 5}", 5),
    ] {
        assert_eq!(
            parse(section).unwrap().max_concurrent,
            expected,
            "{section}"
        );
    }
}

#[test]
fn karpenters_pod_decides_only_unset_values_outside_execute_mode() {
    let table = [
        ("{}", (false, false)),
        (
            "{mode: Advise, preferences: Auto, spotToSpot: Auto}",
            (false, false),
        ),
        ("{preferences: Respect}", (true, false)),
        ("{spotToSpot: false}", (false, true)),
        ("{mode: Execute}", (true, true)),
    ];
    for (section, is_set) in table {
        let options = parse(section)
            .unwrap()
            .simulation_options(Options::default());
        assert_eq!(
            (options.is_preferences_set, options.is_spot_to_spot_set),
            is_set,
            "{section}"
        );
        assert_eq!(
            (options.preferences, options.spot_to_spot),
            (Preferences::Respect, false),
            "{section}"
        );
    }
}

#[test]
fn group_label_flag_overrides_the_configured_label() {
    let table = [
        ("{}", None, None),
        ("{}", Some("flag"), Some("flag")),
        (
            "{groupLabel: example.com/pool}",
            None,
            Some("example.com/pool"),
        ),
        ("{groupLabel: example.com/pool}", Some("flag"), Some("flag")),
    ];
    for (section, flag, expected) in table {
        let options = Options {
            group_label: flag.map(str::to_owned),
            ..Options::default()
        };
        assert_eq!(
            parse(section)
                .unwrap()
                .simulation_options(options)
                .group_label
                .as_deref(),
            expected,
            "{section}"
        );
    }
}

#[test]
fn invalid_value_error_includes_key() {
    for (section, expected) in [
        ("{coverage: Pool}", "NodePoolAZ"),
        ("{deadline: 0s}", "consolidation.deadline"),
        ("{interval: 0s}", "consolidation.interval"),
        ("{maxConcurrent: 0}", "consolidation.maxConcurrent"),
        ("{maxConcurrent: 6}", "use a number from 1 to 5"),
        (
            "{executeNodePools: ['*']}",
            "consolidation.executeNodePools",
        ),
        ("{executeNodePools: ['a,b']}", "exact name"),
        ("{zoneBudgets: [{nodePool: '*', nodes: '1'}]}", "exact name"),
        ("{groupLabel: pool=a}", "consolidation.groupLabel"),
        ("{preferences: auto}", "`Respect` or `Ignore`, or `Auto`"),
        ("{spotToSpot: maybe}", "a boolean, or `Auto`"),
        (
            "{zoneBudgets: [{nodePool: a, nodes: some}]}",
            "consolidation.zoneBudgets",
        ),
        (
            "{zoneBudgets: [{nodePool: a, nodes: '+1'}]}",
            "consolidation.zoneBudgets",
        ),
        ("{zoneBudgets: [{nodePool: a}]}", "nodes"),
        ("{search: Greedy}", "Prefixes"),
        ("{minSavings: -1}", "consolidation.minSavings"),
        ("{minSavings: 101%}", "consolidation.minSavings"),
        ("{minSavings: some}", "consolidation.minSavings"),
        ("{minSavings: [1]}", "consolidation.minSavings"),
    ] {
        let error = parse(section).unwrap_err();
        assert!(error.contains(expected), "{section}: {error}");
    }
}

#[test]
fn invalid_value_error_has_its_key_once() {
    for key in ["mode", "minSavings"] {
        let section = format!("{{{key}: some}}");
        let values = format!("consolidation: {section}");
        let path = Path::new("values.yaml");

        let errors = [
            parse(&section).unwrap_err(),
            Config::parse_values(path, &values).unwrap_err().to_string(),
            Consolidation::parse(path, &values).unwrap_err().to_string(),
        ];
        for error in errors {
            assert_eq!(error.matches(key).count(), 1, "{error}");
        }
    }
}

#[test]
fn standalone_section_is_parsed_and_validated() {
    let parse = |text: &str| Consolidation::parse(std::path::Path::new("plan.yaml"), text);
    let coverage = parse("consolidation: {coverage: NodePool}\n")
        .unwrap()
        .coverage;
    assert_eq!(coverage, CoverageConfig::NodePool);
    assert!(
        parse("consolidation: {deadline: 0s}\n")
            .unwrap_err()
            .to_string()
            .contains("consolidation.deadline")
    );
    assert!(parse("consolidation: {coverag: NodePool}\n").is_err());
    assert!(parse("consolidaton: {coverage: NodePool}\n").is_err());
}

#[test]
fn section_is_parsed_from_helm_values() {
    let values = "image: {tag: x}\nconsolidation:\n  mode: Off\n  isolation: None\n  coverage:\n  zoneBudgets: [{nodePool: a, nodes: 1}]";
    let budget = ZoneBudgetConfig {
        node_pool: "a".to_owned(),
        zone: None,
        nodes: "1".to_owned(),
    };
    let expected = Consolidation {
        zone_budgets: vec![budget],
        ..Consolidation::default()
    };
    assert_eq!(
        Consolidation::parse(Path::new("values.yaml"), values).unwrap(),
        expected
    );
}

#[test]
fn mode_off_parses_quoted_and_unquoted() {
    use ConsolidationMode::{Advise, Execute, Off};
    for (word, mode) in [
        ("Off", Off),
        ("'Off'", Off),
        ("false", Off),
        ("Advise", Advise),
        ("Execute", Execute),
    ] {
        assert_eq!(
            parse(&format!("{{mode: {word}}}")).unwrap().mode,
            mode,
            "{word}"
        );
    }
    for word in ["On", "advise"] {
        assert!(
            parse(&format!("{{mode: {word}}}"))
                .unwrap_err()
                .contains("use Off, Advise or Execute"),
            "{word}"
        );
    }
}
