use webhook_server::Telemetry;

use super::*;

#[test]
fn every_metric_is_exported_with_help() {
    let metrics = ServerMetrics::new();
    metrics.count_everything();
    let text = metrics.registry.encode().unwrap();
    assert!(
        text.contains(
            r#"belay_eviction_reviews_total{decision="Hold",reason="AwaitingRestart"} 1"#
        ),
        "{text}"
    );
    let help_lines: Vec<_> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# HELP "))
        .collect();
    assert_eq!(help_lines.len(), 52, "each metric has its HELP: {text}");
}

#[test]
fn series_used_by_alerts_start_at_zero() {
    let metrics = ServerMetrics::new().registry;
    metrics.register(Telemetry::register);
    let text = metrics.encode().unwrap();
    for series in [
        r#"belay_unprotected_evictions_total{outcome="Bypassed"}"#,
        r#"belay_unprotected_evictions_total{outcome="Failed"}"#,
        r#"belay_handovers_total{outcome="Expired"}"#,
        r#"belay_handovers_total{outcome="Failed"}"#,
        r#"belay_handovers_total{outcome="Reverted"}"#,
        r#"belay_handovers_total{outcome="HandedOver"}"#,
        r#"belay_handovers_total{outcome="Abandoned"}"#,
        r#"belay_busy_holds_ended_total{outcome="JobEnded"}"#,
        r#"belay_busy_holds_ended_total{outcome="Expired"}"#,
        r#"belay_eviction_reviews_total{decision="Allow",reason="NotSynced"}"#,
        r#"belay_eviction_reviews_total{decision="Allow",reason="DeadlinePassed"}"#,
        r#"belay_eviction_reviews_total{decision="Hold",reason="PodStateUnknown"}"#,
        r#"belay_hold_records_total{result="QueueFull"}"#,
        r#"belay_hold_records_total{result="Forbidden"}"#,
        r#"belay_writes_total{kind="Pod",result="Refused"}"#,
        r#"belay_writes_total{kind="HorizontalPodAutoscaler",result="Forbidden"}"#,
        r#"belay_writes_total{kind="ConsolidationPlanStatus",result="Forbidden"}"#,
        r#"belay_writes_total{kind="Event",result="QueueFull"}"#,
        "belay_hint_conflicts_total",
        "belay_deletion_cost_conflicts_total",
        "belay_webhook_accept_failures_total",
        r#"belay_webhook_handshake_failures_total{reason="PeerRefused"}"#,
        r#"belay_webhook_requests_unserved_total{reason="Panicked"}"#,
        r#"belay_webhook_requests_unserved_total{reason="TimedOut"}"#,
        r#"belay_webhook_requests_unserved_total{reason="Overloaded"}"#,
    ] {
        let line = format!("{series} 0");
        assert!(
            text.lines().any(|exported| exported == line),
            "`{line}` is not served"
        );
    }
}
