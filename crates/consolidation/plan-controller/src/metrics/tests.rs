use belay_metrics::Metrics;
use belay_plan::{Change, HourlyPrice};

use super::*;

#[test]
fn pools_beyond_the_first_hundred_share_one_series() {
    let registry = Metrics::default();
    let metrics = registry.register(PlanMetrics::register);
    metrics.pools_chosen(
        &(0..MAX_POOLS + 20)
            .map(|number| format!("pool-{number}"))
            .collect::<Vec<_>>(),
    );
    let text = registry.encode().unwrap();
    assert_eq!(
        text.lines()
            .filter(|line| line.starts_with("belay_plan_pools_chosen_total"))
            .count(),
        MAX_POOLS + 1
    );
    assert!(
        text.contains("belay_plan_pools_chosen_total{node_pool=\"(others)\"} 20"),
        "{text}"
    );
}

#[test]
fn leader_reports_the_savings_of_the_commands_and_of_the_target() {
    let plan = Plan {
        planned_for: Timestamp::UNIX_EPOCH,
        command: None,
        further: Vec::new(),
        lanes: Vec::new(),
        excluded: Vec::new(),
        exhausted: true,
        diagnosis: Vec::new(),
        unread: Vec::new(),
        next_lane: None,
    };
    let target = Target {
        nodes: Change { now: 12, after: 1 },
        cost_per_hour: Change {
            now: HourlyPrice::new(2.304),
            after: HourlyPrice::new(0.192),
        },
        lower_bound_per_hour: None,
        bound_keeps_blocked_nodes: false,
        moves_to_spot: false,
        pod_moves: 0,
        steps: Vec::new(),
    };
    let pool = PoolSummary {
        savings_per_hour: 0.384,
        ..PoolSummary::default()
    };
    let registry = Metrics::default();
    let metrics = registry.register(PlanMetrics::register);
    metrics.published(&plan, &target, &[("general".to_owned(), pool)].into());
    let sample = |name: &str| {
        let text = registry.encode().unwrap();
        text.lines()
            .find(|line| line.starts_with(name))
            .map(|line| line.rsplit(' ').next().unwrap().to_owned())
    };
    assert_eq!(
        sample("belay_plan_savings_per_hour").as_deref(),
        Some("0.384")
    );
    assert_eq!(
        sample("belay_plan_target_savings_per_hour").as_deref(),
        Some("2.112")
    );
    metrics.clear_plan();
    assert_eq!(sample("belay_plan_target_savings_per_hour"), None);
}
