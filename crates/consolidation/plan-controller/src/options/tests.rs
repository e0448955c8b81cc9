use std::path::Path;
use std::time::Duration;

use belay_objects::{Options, Preferences};

use super::*;

fn parse(section: &str) -> Consolidation {
    belay_config::testing::config(&format!("consolidation: {section}\n")).consolidation
}

#[test]
fn every_key_is_copied_to_options() {
    let section = parse(
        "{coverage: NodePoolAZ, isolation: NodePoolAZStrict, destinations: NodePool, deadline: 5s,
          preferences: Ignore, spotToSpot: true,
          zoneBudgets: [{nodePool: general, zone: a, nodes: '1'}, {nodePool: general, nodes: 10%}]}",
    );
    assert_eq!(section.deadline, Duration::from_secs(5));
    let options = plan_options(&section);
    assert_eq!(options.coverage, Coverage::NodePoolAz);
    assert_eq!(options.isolation, Isolation::NodePoolAzStrict);
    assert_eq!(options.destinations, Destinations::NodePool);
    assert_eq!(options.zone_budgets.len(), 2);
    let simulation = section.simulation_options(Options::default());
    assert_eq!(
        (simulation.preferences, simulation.spot_to_spot),
        (Preferences::Ignore, true)
    );
    assert_eq!(parse("{}"), Consolidation::default());
}

#[test]
fn search_and_min_savings_are_copied_to_options() {
    let table = [
        ("{}", Search::Full, MinSavings::PerHour(0.0)),
        (
            "{search: Prefixes, minSavings: 0}",
            Search::Prefixes,
            MinSavings::PerHour(0.0),
        ),
        (
            "{search: Full, minSavings: 2}",
            Search::Full,
            MinSavings::PerHour(2.0),
        ),
        (
            "{minSavings: 0.05}",
            Search::Full,
            MinSavings::PerHour(0.05),
        ),
        (
            "{minSavings: '0.05'}",
            Search::Full,
            MinSavings::PerHour(0.05),
        ),
        ("{minSavings: 5%}", Search::Full, MinSavings::Percent(5.0)),
    ];
    for (section, search, min_savings) in table {
        let values = Consolidation::parse(
            Path::new("values.yaml"),
            &format!("consolidation: {section}"),
        )
        .unwrap();
        for options in [plan_options(&parse(section)), plan_options(&values)] {
            assert_eq!(
                (options.search, options.min_savings),
                (search, min_savings),
                "{section}"
            );
        }
    }
}
