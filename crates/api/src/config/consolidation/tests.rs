use std::path::Path;

use super::*;
use crate::config::Config;

const MINIMAL: &str = "certs: {secretName: belay-ca, dnsNames: [belay-webhook.belay-system.svc]}
webhookConfigurations: {validating: belay, mutating: belay}
";

fn parse(section: &str) -> Result<Consolidation, String> {
    let text = format!("{MINIMAL}consolidation: {section}\n");
    Config::parse(Path::new("config.yaml"), &text).map(|config| config.consolidation).map_err(|error| error.to_string())
}

#[test]
fn every_key_is_copied_to_options() {
    let parsed = parse(
        "{coverage: NodePoolAZ, isolation: NodePoolAZStrict, destinations: NodePool, deadline: 5s,
          preferences: Ignore, spotToSpot: true,
          zoneBudgets: [{nodePool: general, zone: a, nodes: '1'}, {nodePool: general, nodes: 10%}]}",
    );
    let section = parsed.unwrap();
    assert_eq!(section.deadline, Duration::from_secs(5));
    let options = section.options();
    assert_eq!(options.coverage, Coverage::NodePoolAz);
    assert_eq!(options.isolation, Isolation::NodePoolAzStrict);
    assert_eq!(options.destinations, Destinations::NodePool);
    assert_eq!(options.zone_budgets.len(), 2);
    let simulation = section.simulation_options(Options::default());
    assert_eq!((simulation.preferences, simulation.spot_to_spot), (Preferences::Ignore, true));
    assert_eq!(parse("{}").unwrap(), Consolidation::default());
}

#[test]
fn invalid_value_error_includes_key() {
    for (section, expected) in [
        ("{coverage: Pool}", "NodePoolAZ"),
        ("{deadline: 0s}", "consolidation.deadline"),
        ("{interval: 0s}", "consolidation.interval"),
        ("{zoneBudgets: [{nodePool: a, nodes: some}]}", "consolidation.zoneBudgets"),
        ("{zoneBudgets: [{nodePool: a, nodes: '+1'}]}", "consolidation.zoneBudgets"),
        ("{zoneBudgets: [{nodePool: a}]}", "nodes"),
    ] {
        let error = parse(section).unwrap_err();
        assert!(error.contains(expected), "{section}: {error}");
    }
}

#[test]
fn standalone_section_is_parsed_and_validated() {
    let parse = |text: &str| Consolidation::parse(std::path::Path::new("plan.yaml"), text);
    let coverage = parse("consolidation: {coverage: NodePool}\n").unwrap().coverage;
    assert_eq!(coverage, CoverageConfig::NodePool);
    assert!(parse("consolidation: {deadline: 0s}\n").unwrap_err().to_string().contains("consolidation.deadline"));
    assert!(parse("consolidation: {coverag: NodePool}\n").is_err());
    assert!(parse("consolidaton: {coverage: NodePool}\n").is_err());
}

#[test]
fn section_is_parsed_from_helm_values() {
    let values = "image: {tag: x}\nconsolidation:\n  mode: Off\n  isolation: None\n  coverage:\n  zoneBudgets: [{nodePool: a, nodes: 1}]";
    let budget = ZoneBudgetConfig { node_pool: "a".to_owned(), zone: None, nodes: "1".to_owned() };
    let expected = Consolidation { zone_budgets: vec![budget], ..Consolidation::default() };
    assert_eq!(Consolidation::parse(Path::new("values.yaml"), values).unwrap(), expected);
}

#[test]
fn mode_off_parses_quoted_and_unquoted() {
    use ConsolidationMode::{Advise, Execute, Off};
    for (word, mode) in [("Off", Off), ("'Off'", Off), ("false", Off), ("Advise", Advise), ("Execute", Execute)] {
        assert_eq!(parse(&format!("{{mode: {word}}}")).unwrap().mode, mode, "{word}");
    }
    for word in ["On", "advise"] {
        assert!(parse(&format!("{{mode: {word}}}")).unwrap_err().contains("use Off, Advise or Execute"), "{word}");
    }
}
