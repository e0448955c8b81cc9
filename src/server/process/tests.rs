use prometheus_client::metrics::gauge::Gauge;

use super::*;

#[test]
fn readiness_ignores_permanent_failure_of_optional_cache() {
    let health = || Health::new("objects", Gauge::default());
    let (cache, rule_pods, slow_input, forbidden_input) = (health(), health(), health(), health());
    let rule_inputs = vec![vec![slow_input.clone()], vec![forbidden_input.clone()]];
    let rule_health = RuleHealth {
        pods: vec![rule_pods.clone()],
        inputs: rule_inputs,
    };
    let terminate = CancellationToken::new();
    let conditions = conditions(&terminate, vec![cache.clone()], &rule_health, None);
    let unmet_count = || {
        conditions
            .iter()
            .filter(|(_, condition)| condition().is_err())
            .count()
    };
    assert_eq!(unmet_count(), 4);
    for health in [&cache, &rule_pods, &slow_input, &forbidden_input] {
        health.report_error("connection refused", false);
    }
    assert_eq!(unmet_count(), 4, "transient errors block readiness");
    for health in [&cache, &rule_pods, &forbidden_input] {
        health.report_error("missing right", true);
    }
    assert_eq!(
        unmet_count(),
        3,
        "only the permanent failure of one rule's input is ignored"
    );
    for health in [&cache, &rule_pods, &slow_input] {
        health.mark_absent();
    }
    assert_eq!(unmet_count(), 0);
    terminate.cancel();
    assert_eq!(
        unmet_count(),
        1,
        "shutting down must make the server unready"
    );
}
