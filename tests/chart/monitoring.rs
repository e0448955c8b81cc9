//! Checks the alerts and the dashboard with Prometheus's parsers and engine, and against the metrics that Belay exports.

mod alerts;
mod dashboard;
mod monitors;
mod scenes;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::process::Stdio;

use belay_e2e::{process, programs};
use serde::Deserialize;
use serde_json::{Value, json};

/// The response of the helper in `tests/go/promql/main.go`.
#[derive(Deserialize)]
struct PromqlResponse {
    /// Errors in the rules and expressions.
    wrong: Vec<String>,
    /// The selectors of each expression, starting with those of the rules.
    asked: Vec<Vec<Selector>>,
    /// The alerts that fire in each scene. A scene is a set of input time series and a duration to evaluate them for.
    firing: Vec<Vec<Alert>>,
}

/// A metric and the labels of it that an expression reads.
#[derive(Deserialize)]
struct Selector {
    metric: String,
    labels: Vec<String>,
}

/// A firing alert with its templates expanded.
#[derive(Debug, Deserialize)]
struct Alert {
    name: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

/// Evaluates a rule file, expressions and scenes with Prometheus's libraries.
fn prometheus(rules: &Value, expressions: &[String], scenes: &[Value]) -> PromqlResponse {
    let request =
        json!({ "rules": rules.to_string(), "expressions": expressions, "scenes": scenes });
    let program = programs::promql().expect("the promql helper can be built");
    let mut child = process::guarded(&program)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the promql helper starts");
    // The helper reads all of its input before it responds, so this cannot deadlock.
    let mut input = child.stdin.take().expect("stdin is piped");
    input
        .write_all(request.to_string().as_bytes())
        .expect("the promql helper reads the request");
    drop(input);
    let output = child.wait_with_output().expect("the promql helper exits");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).expect("the response is valid JSON")
}

/// The labels that the PodMonitor and the ServiceMonitor add to scraped series.
const TARGET_LABELS: &[&str] = &["namespace", "pod", "job", "instance"];

/// The labels that every target has, regardless of the scrape configuration.
const COMMON_TARGET_LABELS: &[&str] = &["job", "instance"];

/// The metrics that Prometheus generates for each target.
const PROMETHEUS_METRICS: &[&str] = &["up"];

/// The API server metrics that the alerts and dashboard read, with their labels. Source: `k8s.io/apiserver`,
/// `pkg/admission/metrics/metrics.go`.
const API_SERVER_METRICS: &[(&str, &[&str])] = &[
    (
        "apiserver_admission_webhook_fail_open_count",
        &["name", "type"],
    ),
    (
        "apiserver_admission_webhook_rejection_count",
        &["name", "type", "operation", "error_type", "rejection_code"],
    ),
    (
        "apiserver_admission_webhook_admission_duration_seconds_bucket",
        &["name", "type", "operation", "rejected", "le"],
    ),
];

/// Returns Belay's metrics and their labels from `docs/reference/metrics.md`, which is generated from the code.
fn exported_metrics() -> BTreeMap<String, BTreeSet<String>> {
    let page = read_page("reference/metrics.md");
    let items = page.lines().filter(|line| line.starts_with("- `belay_"));
    let metrics: BTreeMap<String, BTreeSet<String>> = items
        .map(|item| {
            // The name and the labels are inline code before the colon.
            let (head, _) = item.split_once(": ").expect("a description");
            let mut names = head.split('`').skip(1).step_by(2).map(str::to_owned);
            (names.next().expect("a name"), names.collect())
        })
        .collect();
    assert!(
        metrics.len() > 25,
        "too few metrics were found: {metrics:?}"
    );
    metrics
}

/// Reads a page of the manual by its path in `docs/`.
fn read_page(path: &str) -> String {
    let path = belay_testing::repository().join("docs").join(path);
    std::fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

/// Returns a series' metric name without any histogram suffix, and whether the series is a bucket.
fn family(series: &str) -> (&str, bool) {
    let parts = ["_bucket", "_count", "_sum"]
        .iter()
        .find_map(|part| series.strip_suffix(part));
    parts.map_or((series, false), |family| {
        (family, series.ends_with("_bucket"))
    })
}

/// Asserts that every selector uses only metrics and labels that exist.
fn assert_metrics_exist(selectors: &[Vec<Selector>]) {
    let exported = exported_metrics();
    for selector in selectors.iter().flatten() {
        let Selector { metric, labels } = selector;
        if PROMETHEUS_METRICS.contains(&metric.as_str()) {
            assert!(
                labels
                    .iter()
                    .all(|label| TARGET_LABELS.contains(&label.as_str())),
                "{metric}: {labels:?}"
            );
            continue;
        }
        let (name, is_bucket) = family(metric);
        let api_server_labels = API_SERVER_METRICS
            .iter()
            .find(|(name, _)| name == metric)
            .map(|(_, labels)| *labels);
        let known = match (
            api_server_labels,
            exported.get(metric).or_else(|| exported.get(name)),
        ) {
            (Some(labels), _) => labels.iter().map(|&label| label.to_owned()).collect(),
            (None, Some(labels)) => labels.clone(),
            (None, None) => panic!("{metric} is not exported"),
        };
        for label in labels {
            let target_labels = if api_server_labels.is_some() {
                COMMON_TARGET_LABELS
            } else {
                TARGET_LABELS
            };
            let is_target_label = target_labels.contains(&label.as_str());
            let is_bucket_bound = label == "le" && is_bucket;
            assert!(
                known.contains(label) || is_target_label || is_bucket_bound,
                "{metric} has no label {label}"
            );
        }
    }
}

#[test]
fn unknown_metrics_and_syntax_errors_are_detected() {
    let selectors = |metric: &str, labels: &[&str]| {
        let labels = labels.iter().map(|&label| label.to_owned()).collect();
        vec![vec![Selector {
            metric: metric.to_owned(),
            labels,
        }]]
    };
    assert_metrics_exist(&selectors("belay_holds", &["phase", "namespace"]));
    assert_metrics_exist(&selectors(
        "belay_review_duration_seconds_bucket",
        &["path", "le"],
    ));
    for (metric, label) in [
        ("belay_hold", "phase"),
        ("belay_holds", "reason"),
        ("belay_holds", "le"),
        ("apiserver_admission_webhook_fail_open_count", "namespace"),
    ] {
        let result =
            std::panic::catch_unwind(|| assert_metrics_exist(&selectors(metric, &[label])));
        assert!(result.is_err(), "{metric} {label}");
    }
    let response = prometheus(&json!({ "groups": [] }), &["sum by (x)".to_owned()], &[]);
    assert_eq!(response.wrong.len(), 1, "{:?}", response.wrong);
    let rule =
        json!({ "alert": "A", "expr": "up", "annotations": { "summary": "{{ $label.x }}" } });
    let response = prometheus(
        &json!({ "groups": [{ "name": "g", "rules": [rule] }] }),
        &[],
        &[],
    );
    assert!(
        response.wrong.iter().any(|error| error.contains("$label")),
        "{:?}",
        response.wrong
    );
}
