use super::*;
use belay_metrics::Metrics;

fn assert_sample(metrics: &Metrics, sample: &str) {
    let text = metrics.encode().unwrap();
    assert!(
        text.lines().any(|line| line == sample),
        "{sample} is not in:\n{text}"
    );
}

#[test]
fn commands_are_counted_by_decision() {
    for (replaces, decision) in [(false, "Delete"), (true, "Replace")] {
        let registry = Metrics::default();
        let metrics = registry.register(CommandMetrics::register);
        metrics.command_started("a", replaces);
        assert_sample(
            &registry,
            &format!(
                r#"belay_consolidation_commands_total{{node_pool="a",decision="{decision}"}} 1"#
            ),
        );
    }
}

#[test]
fn savings_never_decrease() {
    let registry = Metrics::default();
    let metrics = registry.register(CommandMetrics::register);
    for (savings, total) in [
        (0.5, "0.5"),
        (-1.0, "0.5"),
        (f64::NAN, "0.5"),
        (f64::INFINITY, "0.5"),
        (0.25, "0.75"),
    ] {
        metrics.command_completed(savings);
        assert_sample(
            &registry,
            &format!("belay_consolidation_hourly_savings_total {total}"),
        );
    }
}

#[test]
fn step_start_is_reset_when_no_command_runs() {
    let registry = Metrics::default();
    let metrics = registry.register(CommandMetrics::register);
    for (since, value) in [
        (Some(Timestamp::from_second(20).unwrap()), "20.0"),
        (None, "0.0"),
    ] {
        metrics.oldest_step_started(since);
        assert_sample(
            &registry,
            &format!("belay_consolidation_step_started_timestamp_seconds {value}"),
        );
    }
}
