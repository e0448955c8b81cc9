//! Tests that the dashboard's expressions are valid, that it shows every metric, and that Grafana can discover it.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{assert_metrics_exist, exported_metrics, family, prometheus};
use crate::chart::{self, Objects};

/// A built-in Grafana variable that appears outside strings, and a value to substitute so that expressions parse.
const RATE_INTERVAL: (&str, &str) = ("$__rate_interval", "2m");

fn dashboard() -> Value {
    serde_json::from_str(&chart::read("files/dashboard.json")).expect("the dashboard is JSON")
}

/// Returns a dashboard's panels, excluding row headings.
fn panels(dashboard: &Value) -> Vec<&Value> {
    let panels = dashboard["panels"].as_array().expect("there are panels");
    panels
        .iter()
        .filter(|panel| panel["type"] != "row")
        .collect()
}

/// Returns a panel's expressions as Prometheus receives them.
fn expressions(panel: &Value) -> Vec<String> {
    let targets = panel["targets"]
        .as_array()
        .unwrap_or_else(|| panic!("{} has no queries", panel["title"]));
    let texts = targets
        .iter()
        .map(|target| target["expr"].as_str().expect("a target has an expression"));
    texts
        .map(|text| text.replace(RATE_INTERVAL.0, RATE_INTERVAL.1))
        .collect()
}

#[test]
fn expressions_parse_and_cover_every_metric() {
    let dashboard = dashboard();
    let expressions: Vec<String> = panels(&dashboard)
        .into_iter()
        .flat_map(expressions)
        .collect();
    assert!(
        expressions.len() > 40,
        "only {} expressions were found",
        expressions.len()
    );
    let response = prometheus(&json!({ "groups": [] }), &expressions, &[]);
    assert_eq!(response.wrong, [] as [String; 0]);
    assert_metrics_exist(&response.asked);

    // One dashboard serves all Helm releases, so every selector must filter by the dashboard variables.
    for (expression, selectors) in expressions.iter().zip(&response.asked) {
        for selector in selectors
            .iter()
            .filter(|selector| selector.metric.starts_with("belay_"))
        {
            let is_filtered = ["namespace", "job"]
                .iter()
                .all(|label| selector.labels.iter().any(|used| used == label));
            assert!(
                is_filtered,
                "{expression} does not filter {} by namespace and job",
                selector.metric
            );
        }
    }

    let families: BTreeSet<&str> = response
        .asked
        .iter()
        .flatten()
        .map(|selector| family(&selector.metric).0)
        .collect();
    let series_names = response
        .asked
        .iter()
        .flatten()
        .map(|selector| selector.metric.as_str());
    let shown: BTreeSet<&str> = series_names.chain(families).collect();
    let missing: Vec<String> = exported_metrics()
        .into_keys()
        .filter(|metric| !shown.contains(metric.as_str()))
        .collect();
    assert_eq!(missing, [] as [String; 0], "metrics that no panel shows");
}

#[test]
fn api_server_panels_show_the_first_increment() {
    let dashboard = dashboard();
    for (title, metric) in [
        ("Failed open", "apiserver_admission_webhook_fail_open_count"),
        (
            "Failed closed",
            "apiserver_admission_webhook_rejection_count",
        ),
    ] {
        let panel = panels(&dashboard)
            .into_iter()
            .find(|panel| panel["title"] == title)
            .expect("the panel exists");
        let [expression] = &expressions(panel)[..] else {
            panic!("{title} should have exactly one query")
        };
        let alert = |values: &str, up: &str| {
            let rule = json!({ "alert": "Shown", "expr": format!("{expression} == 2") });
            let labels = r#"{job="apiserver",instance="a",name="eviction.hold.belay.dev",error_type="timeout"}"#;
            let series = [
                format!("{metric}{labels} {values}"),
                format!(r#"up{{job="apiserver",instance="a"}} {up}"#),
            ];
            let rules = json!({ "groups": [{ "name": "panel", "rules": [rule] }] });
            let response = prometheus(&rules, &[], &[json!({ "series": series, "minutes": 10 })]);
            assert_eq!(response.wrong, [] as [String; 0]);
            response.firing[0].len()
        };
        assert_eq!(
            alert("_x18 2x2", "1x20"),
            1,
            "{title}: the series starts with the increment"
        );
        assert_eq!(
            alert("0x10 2x10", "1x20"),
            0,
            "{title}: the increment was five minutes ago"
        );
        assert_eq!(
            alert("2x2 _x16 2x2", "1x2 _x16 1x2"),
            0,
            "{title}: Prometheus was unavailable"
        );
    }
}

#[test]
fn panels_are_complete_and_do_not_overlap() {
    let dashboard = dashboard();
    let mut occupied_cells = BTreeSet::new();
    let mut ids = BTreeSet::new();
    for panel in dashboard["panels"].as_array().expect("there are panels") {
        let title = &panel["title"];
        assert!(
            title.as_str().is_some_and(|title| !title.is_empty())
                && ids.insert(panel["id"].as_u64()),
            "{title}"
        );
        let grid_pos = |key: &str| {
            panel["gridPos"][key]
                .as_u64()
                .unwrap_or_else(|| panic!("{title} has no {key}"))
        };
        assert!(
            grid_pos("x") + grid_pos("w") <= 24,
            "{title} is wider than the page"
        );
        for x in grid_pos("x")..grid_pos("x") + grid_pos("w") {
            for y in grid_pos("y")..grid_pos("y") + grid_pos("h") {
                assert!(
                    occupied_cells.insert((x, y)),
                    "{title} overlaps another panel"
                );
            }
        }
    }
    for panel in panels(&dashboard) {
        assert_eq!(
            panel["datasource"],
            json!({ "type": "prometheus", "uid": "${datasource}" }),
            "{}",
            panel["title"]
        );
        assert!(panel["description"].is_string(), "{}", panel["title"]);
    }
    let variables = dashboard["templating"]["list"]
        .as_array()
        .expect("there are variables");
    let names: Vec<&Value> = variables.iter().map(|variable| &variable["name"]).collect();
    assert_eq!(names, ["datasource", "namespace", "job"]);
}

#[test]
fn config_map_has_sidecar_label_and_unchanged_dashboard() {
    let values = json!({ "dashboard": { "enabled": true, "annotations": { "grafana_folder": "Platform" } } });
    let objects = Objects::render(&values);
    let map = objects.get("ConfigMap", "belay-dashboard");
    assert_eq!(map["metadata"]["labels"]["grafana_dashboard"], "1");
    assert_eq!(
        map["metadata"]["annotations"],
        json!({ "grafana_folder": "Platform" })
    );
    let text = map["data"]["belay.json"]
        .as_str()
        .expect("the file is text");
    assert_eq!(
        serde_json::from_str::<Value>(text).expect("the file is JSON"),
        dashboard()
    );
}
