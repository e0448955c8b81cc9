//! Tests which alerts fire for which series. Prometheus's engine evaluates all alerts on each scene, so an unexpected
//! alert also fails the test.
//!
//! A scene is 65 minutes of samples at 30 s intervals, in the format of `tests/go/promql/main.go`. Metrics that a scene
//! does not override have healthy values.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::alerts::{alerts, name, rules};
use super::prometheus;

/// The length of a scene, which exceeds every `for` duration and lookback window.
const MINUTES: u32 = 65;

/// The Unix time at the end of a scene.
const END: u32 = MINUTES * 60;

/// The target labels that all of Belay's pods share.
const RELEASE: &str = r#"namespace="belay-system",job="belay-system/belay","#;

/// The target labels of an API server.
const API_SERVER: &str = r#"job="apiserver",instance="10.0.0.1:6443","#;

/// The target labels of a second API server, which the healthy baseline does not include.
const OTHER_API_SERVER: &str = r#"job="apiserver",instance="10.0.0.2:6443","#;

const UNPROTECTED: &str = "belay_unprotected_evictions_total";
const FORECAST_TIME: &str = "belay_forecast_last_success_timestamp_seconds";
const POLICIES: &str = "belay_unprotected_policies";

/// Formats a series of Belay or the API server. `values` uses promtool's notation.
fn series(metric: &str, labels: &str, values: &str) -> String {
    let target = if metric.starts_with("apiserver_") {
        API_SERVER
    } else {
        RELEASE
    };
    target_series(target, metric, labels, values)
}

/// Formats a series with the given target labels.
fn target_series(target: &str, metric: &str, labels: &str, values: &str) -> String {
    format!("{metric}{{{target}{labels}}} {values}")
}

/// Returns the series of a healthy installation.
fn healthy() -> Vec<String> {
    let leader = |pod: &str, is_leader: u8| {
        series(
            "belay_leader",
            &format!("pod=\"{pod}\""),
            &format!("{is_leader}x130"),
        )
    };
    let mut baseline = vec![
        leader("controller-1", 1),
        leader("controller-2", 0),
        leader("webhook-1", 0),
    ];
    baseline.push(target_series(API_SERVER, "up", "", "1x130"));
    let week = 7 * 24 * 3600;
    for (metric, labels, values) in [
        ("up", r#"pod="controller-1""#, "1x130"),
        ("up", r#"pod="controller-2""#, "1x130"),
        ("up", r#"pod="webhook-1""#, "1x130"),
        (FORECAST_TIME, r#"pod="forecast-1""#, "0+30x130"),
        ("belay_webhook_connections", r#"pod="webhook-1""#, "2x130"),
        (
            "belay_watch_failing",
            r#"pod="webhook-1",kind="Deployments""#,
            "0x130",
        ),
        (
            "belay_hold_next_deadline_timestamp_seconds",
            r#"pod="controller-1""#,
            "0x130",
        ),
        ("belay_probe_reached", r#"pod="controller-1""#, "1x130"),
        (
            "belay_probe_last_reached_timestamp_seconds",
            r#"pod="controller-1""#,
            "1+30x130",
        ),
        (
            "belay_probe_last_reached_timestamp_seconds",
            r#"pod="webhook-1""#,
            "0x130",
        ),
        (
            "belay_certificate_not_after_timestamp_seconds",
            r#"pod="webhook-1",role="Leaf""#,
            &format!("{week}x130"),
        ),
        (
            "belay_certificate_not_after_timestamp_seconds",
            r#"pod="controller-1",role="Leaf""#,
            "0x130",
        ),
        (
            "belay_certificate_not_before_timestamp_seconds",
            r#"pod="webhook-1",role="Leaf""#,
            "0x130",
        ),
        (
            "belay_certificate_not_before_timestamp_seconds",
            r#"pod="controller-1",role="Authority""#,
            "0x130",
        ),
        (
            "belay_certificate_not_after_timestamp_seconds",
            r#"pod="controller-1",role="Authority""#,
            &format!("{}x130", 50 * week),
        ),
        (
            "belay_writes_total",
            r#"kind="Deployment",result="Ok""#,
            "0+1x130",
        ),
        ("belay_hold_records_total", r#"result="Created""#, "0+1x130"),
        (
            "belay_eviction_reviews_total",
            r#"decision="Hold",reason="AwaitingRestart""#,
            "0+1x130",
        ),
        (
            "belay_review_duration_seconds_bucket",
            r#"path="/validate/eviction",le="0.001""#,
            "0+1x130",
        ),
        (
            "belay_review_duration_seconds_bucket",
            r#"path="/validate/eviction",le="+Inf""#,
            "0+1x130",
        ),
        (
            "belay_deletion_cost_stood_down",
            r#"pod="controller-1",kind="Node""#,
            "0x130",
        ),
    ] {
        baseline.push(series(metric, labels, values));
    }
    baseline
}

/// Returns the healthy baseline, with each metric that appears in `changes` replaced by those series.
fn scene(changes: &[String]) -> Value {
    let metric = |series: &str| series.split('{').next().unwrap_or_default().to_owned();
    let overridden: BTreeSet<String> = changes.iter().map(|series| metric(series)).collect();
    let mut merged = healthy();
    merged.retain(|series| !overridden.contains(&metric(series)));
    merged.extend_from_slice(changes);
    json!({ "series": merged, "minutes": MINUTES })
}

/// A scene in which exactly one alert fires, and the phrases that its description must contain.
struct Firing {
    alert: &'static str,
    series: Vec<String>,
    phrases: &'static [&'static str],
}

fn firing(
    alert: &'static str,
    phrases: &'static [&'static str],
    metric: &str,
    labels: &str,
    values: &str,
) -> Firing {
    Firing {
        alert,
        series: vec![series(metric, labels, values)],
        phrases,
    }
}

/// Returns the series of a certificate that is valid for `lifetime_hours`, of which `remaining_hours` remain at the end
/// of the scene.
fn certificate(role: &str, lifetime_hours: i64, remaining_hours: i64) -> [String; 2] {
    let labels = format!(r#"pod="some-pod",role="{role}""#);
    let end = i64::from(END) + remaining_hours * 3600;
    [("after", end), ("before", end - lifetime_hours * 3600)].map(|(bound, timestamp)| {
        series(
            &format!("belay_certificate_not_{bound}_timestamp_seconds"),
            &labels,
            &format!("{timestamp}x130"),
        )
    })
}

#[expect(clippy::too_many_lines, reason = "one table of cases")]
fn counters() -> Vec<Firing> {
    // An API server counter's series starts with its first increment.
    let first_increment = "_x125 2x5";
    let failed_open = "apiserver_admission_webhook_fail_open_count";
    let rejected = "apiserver_admission_webhook_rejection_count";
    let error =
        r#"name="eviction.hold.belay.dev",type="validating",error_type="calling_webhook_error""#;
    let unserved = "belay_webhook_requests_unserved_total";
    let reviews = "belay_eviction_reviews_total";
    let records = "belay_hold_records_total";
    let writes = "belay_writes_total";
    let step = "0x125 3x5";
    let in_release_namespace: &[&str] = &["in belay-system"];
    let evictions = r#"name="eviction.hold.belay.dev",type="validating""#;
    vec![
        firing(
            "BelayFailedOpen",
            &["for 2 evictions"],
            failed_open,
            evictions,
            first_increment,
        ),
        firing(
            "BelayFailedOpen",
            &["unprotected"],
            failed_open,
            evictions,
            "7x125 9x5",
        ),
        firing(
            "BelayFailedClosed",
            &["eviction.hold.belay.dev", "rejected 2 requests"],
            rejected,
            error,
            first_increment,
        ),
        firing(
            "BelayFailedClosed",
            &["Ignore"],
            rejected,
            error,
            "7x125 9x5",
        ),
        firing(
            "BelayPodsMissed",
            &["no response from arc-runner.busy.belay.dev"],
            failed_open,
            r#"name="arc-runner.busy.belay.dev",type="admit""#,
            "0+1x130",
        ),
        firing(
            "BelayPodsMissed",
            &["no response from binding.cost.belay.dev"],
            failed_open,
            r#"name="binding.cost.belay.dev",type="admit""#,
            "_x100 1+1x30",
        ),
        Firing {
            alert: "BelayFailedOpen",
            series: vec![
                target_series(API_SERVER, "up", "", "1x130"),
                target_series(OTHER_API_SERVER, "up", "", "_x125 1x5"),
                target_series(OTHER_API_SERVER, failed_open, evictions, first_increment),
            ],
            phrases: &["for 2 evictions"],
        },
        firing(
            "BelayUnsynced",
            in_release_namespace,
            reviews,
            r#"pod="webhook-1",reason="NotSynced""#,
            step,
        ),
        // A new replica incremented the counter before its first scrape.
        firing(
            "BelayUnsynced",
            in_release_namespace,
            reviews,
            r#"pod="webhook-2",reason="NotSynced""#,
            "_x125 3x5",
        ),
        firing(
            "BelayOverloaded",
            &["(TimedOut)"],
            unserved,
            r#"pod="webhook-1",reason="TimedOut""#,
            step,
        ),
        firing(
            "BelayOverloaded",
            &["(Overloaded)", "Add replicas"],
            unserved,
            r#"reason="Overloaded""#,
            step,
        ),
        firing(
            "BelayPanicked",
            &["Report the log line"],
            unserved,
            r#"reason="Panicked""#,
            step,
        ),
        firing(
            "BelayCannotAccept",
            &["belay-system/webhook-1"],
            "belay_webhook_accept_failures_total",
            r#"pod="webhook-1""#,
            step,
        ),
        firing(
            "BelayNotTrusted",
            in_release_namespace,
            "belay_webhook_handshake_failures_total",
            r#"reason="PeerRefused""#,
            step,
        ),
        firing(
            "BelayWritesRefused",
            &["Pod writes from Belay", "(Forbidden)"],
            writes,
            r#"kind="Pod",result="Forbidden""#,
            step,
        ),
        firing(
            "BelayWritesRefused",
            &["EvictionHold writes by the webhook", "(Refused)"],
            records,
            r#"result="Refused""#,
            step,
        ),
        firing(
            "BelayQueueFull",
            &["EvictionHold writes"],
            records,
            r#"result="QueueFull""#,
            step,
        ),
        firing(
            "BelayQueueFull",
            &["Event writes"],
            writes,
            r#"kind="Event",result="QueueFull""#,
            step,
        ),
        firing(
            "BelayHandoverFailed",
            &["ended as Expired"],
            UNPROTECTED,
            r#"outcome="Expired""#,
            step,
        ),
        firing(
            "BelayHoldBypassed",
            &["eviction of 3 protected pods"],
            UNPROTECTED,
            r#"outcome="Bypassed""#,
            step,
        ),
        firing(
            "BelayDeadlinePassed",
            in_release_namespace,
            reviews,
            r#"reason="DeadlinePassed""#,
            step,
        ),
        firing(
            "BelayStateUnknown",
            in_release_namespace,
            reviews,
            r#"reason="PodStateUnknown""#,
            step,
        ),
        firing(
            "BelayHintConflict",
            in_release_namespace,
            "belay_hint_conflicts_total",
            r#"pod="controller-1""#,
            "0x20 1x110",
        ),
        firing(
            "BelayCostConflict",
            in_release_namespace,
            "belay_deletion_cost_conflicts_total",
            r#"pod="controller-1""#,
            "0x20 1x110",
        ),
    ]
}

fn gauges() -> Vec<Firing> {
    let deadline = "belay_hold_next_deadline_timestamp_seconds";
    let leader_series = |first_values: &str, second_values: &str| {
        let leader =
            |pod: &str, values: &str| series("belay_leader", &format!("pod=\"{pod}\""), values);
        vec![
            leader("controller-1", first_values),
            leader("controller-2", second_values),
        ]
    };
    let wrong_leader_count = |first_values: &str, second_values: &str, phrases| Firing {
        alert: "BelayNobodyLeads",
        series: leader_series(first_values, second_values),
        phrases,
    };
    let other_release = r#"belay_webhook_connections{namespace="other",pod="webhook-1"} 2x130"#;
    let past_deadline = format!("{}x130", END - 60);
    let stale = series(
        "belay_hold_next_deadline_timestamp_seconds",
        r#"pod="controller-1""#,
        &past_deadline,
    );
    let slow = |le: &str, values: &str| {
        let labels = format!(r#"pod="webhook-1",path="/validate/eviction",le="{le}""#);
        series("belay_review_duration_seconds_bucket", &labels, values)
    };
    let expiring = |alert, phrases, role: &str, lifetime_hours: i64, remaining_hours: i64| Firing {
        alert,
        series: certificate(role, lifetime_hours, remaining_hours).to_vec(),
        phrases,
    };
    vec![
        firing(
            "BelayPolicyNotProtected",
            &["2 HandoverPolicies", "reason Paused"],
            POLICIES,
            r#"reason="Paused""#,
            "2x130",
        ),
        firing(
            "BelayProbeFailed",
            &["belay-system", "belay probe"],
            "belay_probe_reached",
            r#"pod="controller-1""#,
            "1x110 0x20",
        ),
        firing(
            "BelayProbeStale",
            &["48m 20s ago"],
            "belay_probe_last_reached_timestamp_seconds",
            r#"pod="controller-1""#,
            "1000x130",
        ),
        firing(
            "BelayProbeUnknown",
            &["has a leader in belay-system", "belay probe"],
            "belay_probe_last_reached_timestamp_seconds",
            r#"pod="webhook-1""#,
            "0x130",
        ),
        Firing {
            alert: "BelayWebhookAbsent",
            series: vec![other_release.to_owned()],
            phrases: &["in belay-system"],
        },
        Firing {
            alert: "BelaySlow",
            series: vec![
                slow("0.16384", "0x130"),
                slow("0.32768", "0+1x130"),
                slow("+Inf", "0+1x130"),
            ],
            phrases: &["/validate/eviction", "326ms"],
        },
        expiring(
            "BelayCertificateExpires",
            &["belay-system/some-pod expires in 23h"],
            "Leaf",
            7 * 24,
            23,
        ),
        expiring("BelayCertificateExpires", &["expires in 4h"], "Leaf", 24, 4),
        expiring(
            "BelayCertificateExpires",
            &["expires in 23h"],
            "Leaf",
            90 * 24,
            23,
        ),
        expiring(
            "BelayAuthorityExpires",
            &["29d"],
            "Authority",
            365 * 24,
            29 * 24,
        ),
        expiring(
            "BelayAuthorityExpires",
            &["5d"],
            "Authority",
            30 * 24,
            5 * 24,
        ),
        wrong_leader_count("1x120 0x10", "0x130", &["0 leaders in belay-system"]),
        wrong_leader_count("1x130", "0x120 1x10", &["2 leaders"]),
        firing(
            "BelayBlind",
            &["cannot watch EphemeralRunner.actions.github.com"],
            "belay_watch_failing",
            r#"pod="webhook-1",kind="EphemeralRunner.actions.github.com""#,
            "0x115 1x15",
        ),
        firing(
            "BelayHoldNearDeadline",
            &["expires in 1m 40s"],
            deadline,
            r#"pod="controller-1""#,
            &format!("{}x130", END + 100),
        ),
        Firing {
            alert: "BelayHoldNearDeadline",
            series: vec![stale],
            phrases: &["expires in -1m 0s"],
        },
        firing(
            "BelayReplacementFailing",
            &["last available pod of 2 workloads"],
            "belay_last_pods_waiting",
            r#"pod="controller-1""#,
            "0x115 2x15",
        ),
        firing(
            "BelayDetachedPodOverdue",
            &["returned 2 detached pods"],
            "belay_detached_pods_overdue",
            r#"pod="controller-1""#,
            "0x115 2x15",
        ),
        firing(
            "BelayStoodDown",
            &["for 2 objects", "ReplicaSet"],
            "belay_deletion_cost_stood_down",
            r#"pod="controller-1",kind="ReplicaSet""#,
            "0x5 2x125",
        ),
    ]
}

const STEP_STARTED: &str = "belay_consolidation_step_started_timestamp_seconds";
const WITHDRAWN: &str = "belay_consolidation_commands_withdrawn_total";

fn commands() -> Vec<Firing> {
    let started = format!("{}x130", END - 21 * 60);
    let phrases = &["withdrew 5 commands", "NoPlace"];
    vec![
        firing(
            "BelayStepStuck",
            &["same step for 21m"],
            STEP_STARTED,
            r#"pod="controller-1""#,
            &started,
        ),
        firing(
            "BelayCommandsWithdrawn",
            phrases,
            WITHDRAWN,
            r#"reason="NoPlace""#,
            "0x60 5x70",
        ),
    ]
}

fn harmless_commands() -> Vec<(&'static str, Vec<String>)> {
    let started = |pod: &str, at: u32| {
        vec![series(
            STEP_STARTED,
            &format!("pod=\"{pod}\""),
            &format!("{at}x130"),
        )]
    };
    vec![
        ("no running command", started("controller-1", 0)),
        (
            "a step that has run for 19 minutes",
            started("controller-1", END - 19 * 60),
        ),
        ("the step of a former leader", started("controller-2", 10)),
        (
            "four withdrawals",
            vec![series(WITHDRAWN, r#"reason="NoPlace""#, "0x60 4x70")],
        ),
    ]
}

/// Returns every scene in which an alert fires.
fn failures() -> impl Iterator<Item = Firing> {
    let blocked =
        r#"pod="forecast-1",severity="Blocked",reason="MultipleBudgets",workload="Pod/a/b""#;
    let forecasts = [
        firing(
            "BelayDrainWouldBlock",
            &["Pod/a/b", "MultipleBudgets"],
            "belay_forecast_finding",
            blocked,
            "1x130",
        ),
        firing(
            "BelayForecastStale",
            &["in belay-system"],
            FORECAST_TIME,
            r#"pod="forecast-1""#,
            "0x130",
        ),
    ];
    counters()
        .into_iter()
        .chain(gauges())
        .chain(commands())
        .chain(forecasts)
}

#[test]
fn each_scene_fires_only_its_alert() {
    let cases: Vec<Firing> = failures().collect();
    let rules = rules(&json!({}));
    let scenes: Vec<Value> = cases.iter().map(|case| scene(&case.series)).collect();
    let response = prometheus(&rules, &[], &scenes);
    assert_eq!(response.wrong, [] as [String; 0]);
    for (case, fired) in cases.iter().zip(&response.firing) {
        let names: Vec<&str> = fired.iter().map(|alert| alert.name.as_str()).collect();
        assert_eq!(names, [case.alert], "{:?}", case.series);
        let description = &fired[0].annotations["description"];
        for phrase in case.phrases {
            assert!(
                description.contains(phrase),
                "{}: `{phrase}` is not in: {description}",
                case.alert
            );
        }
        assert!(
            !description.contains("{{") && !description.contains("<no value>"),
            "{description}"
        );
        assert!(fired[0].labels.contains_key("severity"), "{:?}", fired[0]);
    }
    let covered: BTreeSet<&str> = cases.iter().map(|case| case.alert).collect();
    let all_alerts = alerts(&rules);
    assert_eq!(
        covered,
        all_alerts.iter().map(name).collect(),
        "every alert needs a scene in which it fires"
    );
}

/// Runs each scene alongside a healthy cluster, distinguished by the `cluster` label.
#[test]
fn group_by_separates_clusters() {
    let with_cluster_label = |cluster: &str, series: &[String]| -> Vec<String> {
        series
            .iter()
            .map(|line| line.replacen('{', &format!("{{cluster=\"{cluster}\","), 1))
            .collect()
    };
    let healthy_cluster = with_cluster_label("quiet", &healthy());
    // `absent` does not fire while another cluster has the metric.
    let cases = failures().filter(|case| case.alert != "BelayWebhookAbsent");
    let cases: Vec<Firing> = cases.collect();
    let with_healthy_cluster = |series: &[String]| {
        let mut combined = with_cluster_label("troubled", series);
        combined.extend_from_slice(&healthy_cluster);
        json!({ "series": combined, "minutes": MINUTES })
    };
    let mut scenes = vec![with_healthy_cluster(&healthy())];
    for case in &cases {
        let scene = scene(&case.series);
        let series = scene["series"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str);
        scenes.push(with_healthy_cluster(
            &series.map(str::to_owned).collect::<Vec<_>>(),
        ));
    }
    let response = prometheus(&rules(&json!({ "groupBy": ["cluster"] })), &[], &scenes);
    assert_eq!(response.wrong, [] as [String; 0]);
    let firing = |number: usize| -> Vec<(&str, &str)> {
        let fired = response.firing[number].iter();
        fired
            .map(|alert| {
                (
                    alert.name.as_str(),
                    alert.labels.get("cluster").map_or("", String::as_str),
                )
            })
            .collect()
    };
    assert_eq!(
        firing(0),
        [],
        "no alert should fire for two healthy clusters"
    );
    for (number, case) in cases.iter().enumerate() {
        assert_eq!(
            firing(number + 1),
            [(case.alert, "troubled")],
            "{:?}",
            case.series
        );
    }
}

/// Returns scenes in which an unchanged counter reappears after a gap in scraping.
fn scrape_gaps() -> Vec<(&'static str, Vec<String>)> {
    let failed_open = "apiserver_admission_webhook_fail_open_count";
    let rejected = "apiserver_admission_webhook_rejection_count";
    vec![
        (
            "calls that failed before a Prometheus outage",
            vec![
                target_series(API_SERVER, "up", "", "1x90 _x25 1x14"),
                series(
                    failed_open,
                    r#"name="eviction.hold.belay.dev""#,
                    "7x90 _x25 7x14",
                ),
                series(
                    rejected,
                    r#"name="eviction.hold.belay.dev",error_type="calling_webhook_error""#,
                    "7x90 _x25 7x14",
                ),
            ],
        ),
        (
            "calls that failed before one of the API servers could not be scraped",
            vec![
                target_series(API_SERVER, "up", "", "1x130"),
                target_series(OTHER_API_SERVER, "up", "", "1x90 0x25 1x14"),
                target_series(
                    OTHER_API_SERVER,
                    failed_open,
                    r#"name="eviction.hold.belay.dev""#,
                    "7x90 _x25 7x14",
                ),
            ],
        ),
        (
            "unchecked evictions before a Prometheus outage",
            vec![
                target_series(RELEASE, "up", r#"pod="webhook-1""#, "1x90 _x25 1x14"),
                series(
                    "belay_eviction_reviews_total",
                    r#"pod="webhook-1",reason="NotSynced""#,
                    "3x90 _x25 3x14",
                ),
            ],
        ),
    ]
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
fn no_alert_fires_on_harmless_scenes() {
    let single_series =
        |metric: &str, labels: &str, values: &str| vec![series(metric, labels, values)];
    let certificates = |leaf: (i64, i64), ca: (i64, i64)| {
        [
            certificate("Leaf", leaf.0, leaf.1),
            certificate("Authority", ca.0, ca.1),
        ]
        .concat()
    };
    let deadline = "belay_hold_next_deadline_timestamp_seconds";
    let leader =
        |pod: &str, values: &str| series("belay_leader", &format!("pod=\"{pod}\""), values);
    let mut harmless = vec![
        ("a healthy installation", vec![]),
        (
            "a hold with time left",
            single_series(
                deadline,
                r#"pod="controller-1""#,
                &format!("{}x130", END + 300),
            ),
        ),
        (
            "stale gauges of a former leader",
            vec![
                series(deadline, r#"pod="controller-2""#, "10x130"),
                series("belay_probe_reached", r#"pod="controller-2""#, "0x130"),
                series(
                    "belay_deletion_cost_stood_down",
                    r#"pod="controller-2",kind="Node""#,
                    "5x130",
                ),
            ],
        ),
        (
            "a leader change",
            vec![
                leader("controller-1", "1x60 0x70"),
                leader("controller-2", "0x59 1x70"),
            ],
        ),
        (
            "a probe that fails once",
            single_series(
                "belay_probe_reached",
                r#"pod="controller-1""#,
                "1x100 0x2 1x28",
            ),
        ),
        (
            "a new leader that has not probed yet",
            vec![
                leader("controller-1", "_x110 1x20"),
                series(
                    "belay_probe_last_reached_timestamp_seconds",
                    r#"pod="webhook-1""#,
                    "0x130",
                ),
            ],
        ),
        (
            "a watch that fails briefly",
            single_series("belay_watch_failing", r#"kind="pods""#, "0x125 1x5"),
        ),
        (
            "holds, which are intended rejections",
            single_series(
                "apiserver_admission_webhook_rejection_count",
                r#"name="eviction.hold.belay.dev",error_type="no_error",rejection_code="429""#,
                "0+9x130",
            ),
        ),
        (
            "another webhook that fails open",
            single_series(
                "apiserver_admission_webhook_fail_open_count",
                r#"name="other.example.com""#,
                "0+1x130",
            ),
        ),
        (
            "calls that failed an hour ago",
            single_series(
                "apiserver_admission_webhook_fail_open_count",
                r#"name="eviction.hold.belay.dev""#,
                "0x5 9x125",
            ),
        ),
        (
            "a single binding call that failed open, as during a webhook rollout",
            single_series(
                "apiserver_admission_webhook_fail_open_count",
                r#"name="binding.cost.belay.dev""#,
                "0x125 1x5",
            ),
        ),
        (
            "write conflicts",
            single_series(
                "belay_writes_total",
                r#"kind="Deployment",result="Conflict""#,
                "0+1x130",
            ),
        ),
        (
            "a handover that succeeds",
            single_series(
                "belay_handovers_total",
                r#"outcome="HandedOver""#,
                "0+1x130",
            ),
        ),
        (
            "handovers that failed hours ago",
            single_series(UNPROTECTED, r#"outcome="Failed""#, "4x130"),
        ),
        (
            "a canceled drain",
            single_series("belay_handovers_total", r#"outcome="Expired""#, "0x125 1x5"),
        ),
        (
            "a rollout that takes half an hour",
            single_series(POLICIES, r#"reason="RolloutInProgress""#, "_x70 1x60"),
        ),
        (
            "a workload that opted out",
            single_series(POLICIES, r#"reason="OptedOut""#, "1x130"),
        ),
        (
            "oversized request bodies",
            single_series(
                "belay_webhook_requests_unserved_total",
                r#"reason="TooLarge""#,
                "0+1x130",
            ),
        ),
        (
            "a scanner's handshakes",
            single_series(
                "belay_webhook_handshake_failures_total",
                r#"reason="Protocol""#,
                "0+1x130",
            ),
        ),
        (
            "certificates that are renewed in time",
            certificates((7 * 24 + 1, 50), (365 * 24, 100 * 24)),
        ),
        (
            "a 1-day certificate and a 30-day CA with a third of their lifetime left",
            certificates((24, 8), (720, 240)),
        ),
        (
            "a 10-year CA with two months left",
            certificates((2160, 720), (87600, 60 * 24)),
        ),
        (
            "deletion cost writes that are paused for ten minutes",
            single_series(
                "belay_deletion_cost_stood_down",
                r#"pod="controller-1",kind="Node""#,
                "0x110 3x20",
            ),
        ),
    ];
    harmless.extend(scrape_gaps().into_iter().chain(harmless_commands()));
    let mut scenes: Vec<Value> = harmless.iter().map(|(_, series)| scene(series)).collect();
    // No failure in another Helm release should fire this release's alerts.
    let failing_series = failures().flat_map(|case| case.series);
    let namespaced_series = failing_series.filter(|series| series.contains("namespace="));
    let other_release: BTreeSet<String> = namespaced_series
        .map(|series| series.replace("namespace=\"belay-system\"", "namespace=\"other\""))
        .filter_map(|series| Some((series.split_once("} ")?.0.to_owned(), series)))
        .collect::<std::collections::BTreeMap<_, _>>()
        .into_values()
        .collect();
    let mut both_releases = healthy();
    both_releases.extend(other_release);
    scenes.push(json!({ "series": both_releases, "minutes": MINUTES }));

    let response = prometheus(&rules(&json!({})), &[], &scenes);
    let names = harmless
        .iter()
        .map(|(name, _)| *name)
        .chain(["failures in another Helm release"]);
    for (name, fired) in names.zip(&response.firing) {
        let fired: Vec<&str> = fired.iter().map(|alert| alert.name.as_str()).collect();
        assert_eq!(fired, [] as [&str; 0], "{name}");
    }
    assert_eq!(response.firing.len(), harmless.len() + 1);
}
