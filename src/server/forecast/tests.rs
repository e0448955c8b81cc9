use axum::body::Body;
use belay_forecast::{Course, Finding, FindingReason, ReadyPods, SavedBaseline, WorkloadId};
use belay_testing::TempDir;
use tokio::time::Instant;
use tower::ServiceExt as _;

use super::*;
use crate::cli::testing::{CLUSTER, served};

const BLOCKED_DB: &str = r#"belay_forecast_finding{severity="Blocked",reason="BudgetAllowsNone",workload_namespace="shop",workload="StatefulSet/shop/db",certain="true"} 1"#;

fn results(forecasts: &[Forecast]) -> Results {
    let results = Results::default();
    results.replace(forecasts).unwrap();
    results
}

/// Returns the sorted lines of the metrics that contain the text.
fn samples(results: &Results, text: &str) -> Vec<String> {
    let metrics = results.summary.load().encode().unwrap();
    let mut lines: Vec<String> = metrics
        .lines()
        .filter(|line| !line.starts_with('#') && line.contains(text))
        .map(str::to_owned)
        .collect();
    lines.sort();
    lines
}

async fn get(results: &Results, host: &str, path: &str) -> (u16, String) {
    let request = http::Request::get(path)
        .header("host", host)
        .body(Body::empty())
        .unwrap();
    let response = pages::router(Arc::clone(&results.site))
        .oneshot(request)
        .await
        .unwrap();
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX)
        .await
        .unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

fn finding(reason: FindingReason, name: &str) -> Finding {
    Finding::new(
        reason,
        WorkloadId::deployment("shop", name),
        Vec::new(),
        String::new(),
        String::new(),
    )
}

#[tokio::test]
async fn nothing_is_exported_before_the_first_result() {
    let results = Arc::new(Results::default());
    let is_ready = || (Arc::clone(&results).admin().conditions[0].1)().is_ok();
    assert_eq!(
        (
            samples(&results, ""),
            is_ready(),
            get(&results, "localhost", "/").await.0
        ),
        (vec![], false, 503)
    );

    results
        .replace(&served(CLUSTER, "").await.unwrap())
        .unwrap();
    assert!(is_ready());
    assert_eq!(
        samples(&results, "Blocked"),
        [
            r#"belay_forecast_findings{severity="Blocked"} 1"#,
            BLOCKED_DB
        ]
    );
    assert_eq!(
        samples(&results, "DataLoss"),
        [r#"belay_forecast_findings{severity="DataLoss"} 0"#]
    );
    assert_eq!(
        samples(&results, "nodes"),
        ["belay_forecast_blocked_nodes 1"]
    );
}

#[tokio::test(start_paused = true)]
async fn failure_keeps_the_result_and_backs_off() {
    let forecasts = served(CLUSTER, "").await.unwrap();
    let results = Results::default();
    let started = Instant::now();
    let mut runs = Vec::new();
    let compute = async || {
        runs.push((started.elapsed().as_secs(), samples(&results, "")));
        anyhow::ensure!([1, 6].contains(&runs.len()), "connection refused");
        Ok(forecasts.clone())
    };
    let repeating = repeat(&results, Duration::from_secs(100), compute);
    tokio::time::timeout(Duration::from_secs(421), repeating)
        .await
        .unwrap_err();
    assert_eq!(
        runs.iter().map(|(time, _)| *time).collect::<Vec<_>>(),
        [0, 100, 115, 145, 205, 305, 405, 420]
    );
    assert!(runs[1].1.iter().any(|line| line == BLOCKED_DB));
    assert!(runs[2..].iter().all(|(_, metrics)| *metrics == runs[1].1));
}

#[tokio::test]
async fn most_severe_findings_are_exported_in_any_order() {
    use FindingReason::{BudgetAllowsNone, NoPreStop, NoReplicaLeft, UnmanagedPod};
    let mut forecasts = served(CLUSTER, "").await.unwrap();
    let reasons = [
        NoPreStop,
        UnmanagedPod,
        NoReplicaLeft,
        NoReplicaLeft,
        BudgetAllowsNone,
    ];
    forecasts[0].findings = (0..2000)
        .map(|index| finding(reasons[index % 5], &index.to_string()))
        .collect();
    let first = results(&forecasts);
    let counts =
        ["_finding{", "BudgetAllowsNone", "NoReplicaLeft"].map(|text| samples(&first, text).len());
    assert_eq!(counts, [500, 400, 100]);
    assert_eq!(
        samples(&first, r#""Downtime"}"#),
        [r#"belay_forecast_findings{severity="Downtime"} 800"#]
    );

    // A second eviction client has the same findings.
    forecasts[0].findings.reverse();
    forecasts.push(forecasts[0].clone());
    assert_eq!(
        samples(&results(&forecasts), "finding"),
        samples(&first, "finding")
    );
}

#[tokio::test]
async fn starting_pod_neither_starts_nor_interrupts_a_series() {
    use Course::{Other, Transient};
    let mut forecasts = served(CLUSTER, "").await.unwrap();
    let results = Results::default();
    for (course, expected) in [
        (Some(Transient), 0),
        (Some(Transient), 0),
        (Some(Other), 1),
        (Some(Transient), 1),
        (None, 0),
        (Some(Transient), 0),
    ] {
        forecasts[0].findings = vec![finding(FindingReason::NoPreStop, "web")];
        if let Some(course) = course {
            forecasts[0]
                .findings
                .push(finding(FindingReason::BudgetUsedByUnhealthyPods, "web"));
            forecasts[0].findings[1].impact.course = course;
        }
        results.replace(&forecasts).unwrap();
        assert_eq!(samples(&results, "_finding{").len(), expected, "{course:?}");
    }
}

#[tokio::test]
async fn finding_is_certain_if_it_is_for_any_client_and_a_starting_pod_does_not_change_that() {
    let template = served(CLUSTER, "").await.unwrap().remove(0);
    let forecast = |certain: bool, course: Course| {
        let mut blocker = finding(FindingReason::BudgetUsedByUnhealthyPods, "web");
        blocker.certain = certain;
        blocker.impact.course = course;
        Forecast {
            findings: vec![blocker],
            ..template.clone()
        }
    };
    let results = Results::default();
    let is_certain_after = |forecasts: &[Forecast]| {
        results.replace(forecasts).unwrap();
        assert_eq!(samples(&results, "_finding{").len(), 1);
        samples(&results, r#"certain="false""#).is_empty()
    };

    assert!(!is_certain_after(&[forecast(false, Course::Other)]));
    assert!(is_certain_after(&[
        forecast(false, Course::Other),
        forecast(true, Course::Other)
    ]));
    assert!(is_certain_after(&[forecast(false, Course::Transient)]));
}

#[tokio::test]
async fn served_baseline_accepts_the_findings_of_every_client() {
    let mixed = CLUSTER.replacen("eks.amazonaws.com/nodegroup", "pool", 1);
    let before = results(&served(&mixed, "--evictor auto").await.unwrap());
    assert_eq!(samples(&before, "_finding{").len(), 2);
    let index = get(&before, "localhost", "/").await.1;
    assert!(
        index.contains(r#"href="eks.html""#) && index.contains(r#"href="kubectl.json""#),
        "{index}"
    );
    let directory = TempDir::new();
    let baseline = directory.write(
        "baseline.json",
        &get(&before, "localhost", "/baseline.json").await.1,
    );
    let after = results(
        &served(
            &mixed,
            &format!("--evictor auto --baseline {}", baseline.display()),
        )
        .await
        .unwrap(),
    );
    assert!(
        samples(&after, "finding")
            .iter()
            .all(|line| line.ends_with(" 0")),
        "{:?}",
        samples(&after, "")
    );
}

#[tokio::test]
async fn baseline_accepts_a_closed_budget_after_a_scale_down() {
    let mut forecasts = served(CLUSTER, "").await.unwrap();
    let mut larger = forecasts.clone();
    larger[0].findings[0].ready = Some(ReadyPods { fewest: 10, of: 10 });
    forecasts[0].accept(&SavedBaseline::new(&larger).into());
    assert_eq!(samples(&results(&forecasts), "BudgetAllowsNone"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn start_page_shows_the_blockers_and_the_error_until_the_next_result() {
    let forecasts = served(CLUSTER, "").await.unwrap();
    let results = Results::default();
    let fail = async || {
        let compute = async || Err(anyhow::anyhow!("cannot list <pods>"));
        let repeating = repeat(&results, Duration::from_secs(100), compute);
        tokio::time::timeout(Duration::from_secs(1), repeating)
            .await
            .unwrap_err();
    };

    fail().await;
    let (status, text) = get(&results, "localhost", "/").await;
    assert!(
        status == 503 && text.contains("cannot list <pods>"),
        "{text}"
    );

    results.replace(&forecasts).unwrap();
    let page = get(&results, "localhost", "/").await.1;
    assert!(!page.contains("cannot list"), "{page}");

    fail().await;
    let page = get(&results, "localhost", "/").await.1;
    for expected in [
        "cannot list &lt;pods&gt;",
        "Blocked nodes: node-2",
        r#"href="eks.html#BudgetAllowsNone-StatefulSet_shop_db""#,
    ] {
        assert!(page.contains(expected), "{expected}\n{page}");
    }
}

#[tokio::test]
async fn names_stay_text() {
    let name = "<script>\"} 1\nup 0\\";
    let mut forecasts = served(CLUSTER, "").await.unwrap();
    forecasts[0].findings = vec![finding(FindingReason::BudgetAllowsNone, name)];
    forecasts[0].source = name.to_owned();
    let results = results(&forecasts);
    let lines = samples(&results, "up 0");
    assert!(
        lines[0].ends_with(r#"workload="Deployment/shop/<script>\"} 1\nup 0\\",certain="true"} 1"#),
        "{lines:?}"
    );
    for path in ["/", "/eks.html"] {
        let page = get(&results, "localhost", path).await.1;
        assert!(page.contains("up 0") && !page.contains("<script"), "{page}");
    }
}

#[tokio::test]
async fn page_is_only_for_loopback_clients() {
    for (metrics, expected) in [
        ("0.0.0.0:8080", Some("127.0.0.1:8081")),
        ("[::]:8080", Some("127.0.0.1:8081")),
        ("10.0.0.7:0", Some("127.0.0.1:0")),
        ("[::1]:80", Some("[::1]:81")),
        ("0.0.0.0:65535", None),
    ] {
        assert_eq!(
            page_address(metrics.parse().unwrap()).ok(),
            expected.map(|text| text.parse().unwrap())
        );
    }
    let results = results(&served(CLUSTER, "").await.unwrap());
    for (host, path, status) in [
        ("localhost:8081", "/eks.json", 200),
        ("[::1]:8081", "/", 200),
        ("127.0.0.1", "/gke.html", 404),
        ("localhost.example.com:8081", "/", 403),
    ] {
        assert_eq!(get(&results, host, path).await.0, status, "{host}{path}");
    }
}
