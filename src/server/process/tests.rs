use prometheus_client::metrics::gauge::Gauge;

use super::*;

#[test]
fn readiness_ignores_permanent_failure_of_optional_cache() {
    let health = || Health::new("objects", Gauge::default());
    let (cache, governing, late, denied) = (health(), health(), health(), health());
    let asked = vec![vec![late.clone()], vec![denied.clone()]];
    let rule_health = RuleHealth { pods: vec![governing.clone()], inputs: asked };
    let terminate = CancellationToken::new();
    let conditions = conditions(&terminate, vec![cache.clone()], &rule_health, None, None);
    let missing = || conditions.iter().filter(|(_, condition)| condition().is_err()).count();
    assert_eq!(missing(), 4);
    for health in [&cache, &governing, &late, &denied] {
        health.report_error("connection refused", false);
    }
    assert_eq!(missing(), 4, "transient errors block readiness");
    for health in [&cache, &governing, &denied] {
        health.report_error("missing right", true);
    }
    assert_eq!(missing(), 3, "only the permanent failure of one rule's input is ignored");
    for health in [&cache, &governing, &late] {
        health.mark_absent();
    }
    assert_eq!(missing(), 0);
    terminate.cancel();
    assert_eq!(missing(), 1, "shutting down must make the server unready");
}
