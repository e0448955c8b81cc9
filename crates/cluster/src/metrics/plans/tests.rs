use super::*;

#[test]
fn pools_beyond_the_first_hundred_share_one_series() {
    let metrics = Metrics::default();
    metrics.pools_chosen(&(0..MAX_POOLS + 20).map(|number| format!("pool-{number}")).collect::<Vec<_>>());
    let text = metrics.encode().unwrap();
    assert_eq!(text.lines().filter(|line| line.starts_with("belay_plan_pools_chosen_total")).count(), MAX_POOLS + 1);
    assert!(text.contains("belay_plan_pools_chosen_total{node_pool=\"(others)\"} 20"), "{text}");
}
