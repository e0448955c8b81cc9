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
    assert_eq!(help_lines.len(), 54, "each metric has its HELP: {text}");
}
