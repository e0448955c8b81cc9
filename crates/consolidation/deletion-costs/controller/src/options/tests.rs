use jiff::SignedDuration;

use super::*;

fn parse(keys: &str) -> DeletionCost {
    belay_config::testing::config(keys).deletion_cost
}

#[test]
fn omitted_keys_use_documented_defaults() {
    let documented = parse(
        "deletionCost:
  enabled: false
  maxNodes: 50
  nodePools: []
  spreadZones: false
  settlePeriod: 5m
  standDownPeriod: 10m
  writesPerSecond: 10",
    );
    for keys in ["", "deletionCost: {}", "deletionCost: {enabled: false}"] {
        assert_eq!(parse(keys), documented, "{keys:?}");
    }
    assert_eq!(
        ranking_options(&documented),
        Options::default(),
        "same defaults as the ranking"
    );
    assert_eq!(documented.initial_pause(), SignedDuration::from_mins(10));
}

#[test]
fn every_key_is_copied_to_options() {
    let costs = parse(
        "deletionCost:
  enabled: true
  maxNodes: 7
  nodePools: [spot, default]
  spreadZones: true
  settlePeriod: 90s
  standDownPeriod: 1h30m
  writesPerSecond: 3",
    );
    assert!(costs.enabled);
    assert_eq!(costs.writes_per_second, 3);
    assert_eq!(costs.initial_pause(), SignedDuration::from_mins(90));
    let pools = ["default", "spot"].into_iter().map(Into::into).collect();
    let expected = Options {
        max_nodes: 7,
        pools: Some(pools),
        span_zones: true,
        settle: SignedDuration::from_secs(90),
    };
    assert_eq!(ranking_options(&costs), expected);
}
