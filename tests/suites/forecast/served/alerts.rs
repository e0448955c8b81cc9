//! The forecast's alerts, evaluated by Prometheus and promtool.

use std::net::TcpListener;

use anyhow::ensure;
use belay_e2e::programs;
use belay_e2e::world::{Belay, Namespace, test, test_alone};
use belay_testing::TempDir;
use serde_json::{Value, json};

use super::{Installed, READ_ONLY, TIMESTAMP, get, set_budget};
use crate::support::SOON;

const WOULD_BLOCK: &str = "BelayDrainWouldBlock";
const STALE: &str = "BelayForecastStale";

/// Returns a directory with the alerts of the read-only installation in `rules.json`.
async fn rules(ns: &Namespace, flags: &[&str]) -> anyhow::Result<TempDir> {
    let chart = Belay::chart()?;
    let render = "--namespace=belay-system --is-upgrade --values=- --set=prometheusRule.enabled=true \
                  --show-only=templates/prometheusrule.yaml";
    let args = ["template", "belay", &chart]
        .into_iter()
        .chain(render.split(' '))
        .chain(flags.iter().copied());
    let rule: Value =
        serde_saphyr::from_str(&ns.cluster().helm(args).stdin(READ_ONLY).ok().await?)?;
    let directory = TempDir::new();
    directory.write("rules.json", &rule["spec"].to_string());
    Ok(directory)
}

#[test]
fn prometheus_fires_and_resolves_the_alert_alongside_the_webhook() {
    test_alone("prometheus", async |ns: &Namespace| {
        ns.nodes(2).await?;
        ns.web("web")
            .replicas(2)
            .pod_label("job", "idle")
            .create()
            .await?
            .available(SOON)
            .await?;
        set_budget(ns, 0).await?;
        let rule = json!({"name": "job", "podSelector": {"matchLabels": {"job": "idle"}},
            "owner": {"group": "apps", "kind": "ReplicaSet"}, "states": [{"state": "Busy", "when": "false"}]});
        let values = json!({"evictionHold": {"enabled": true}, "crds": {"enabled": true},
            "busyHints": {"enabled": true, "rules": [rule]}});
        let installed = Installed::new(ns, values).await?;
        installed.next_metrics().await?;
        let result = installed.page("/kubectl.json").await?;
        ensure!(
            result.contains(r#""belay":"Installed""#) && !result.contains("PartialInput"),
            "{result}"
        );

        let directory = rules(
            ns,
            &["--set=prometheusRule.overrides.BelayDrainWouldBlock.for=2s"],
        )
        .await?;
        let target = json!({"targets": [installed.address], "labels": {"namespace": "belay-system", "pod": "a"}});
        let config = json!({"global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["rules.json"], "scrape_configs": [{"job_name": "belay", "static_configs": [target]}]});
        let address = TcpListener::bind((installed.address.ip(), 0))?.local_addr()?;
        let args = [
            format!(
                "--config.file={}",
                directory
                    .write("config.json", &config.to_string())
                    .display()
            ),
            format!(
                "--storage.tsdb.path={}",
                directory.path().join("data").display()
            ),
            format!("--web.listen-address={address}"),
        ];
        let _prometheus = ns
            .cluster()
            .tool(&programs::prometheus()?.join("prometheus"), args)
            .start()
            .await?;
        let alerts_have = async |texts: &[&str]| {
            let alerts = get(address, "/api/v1/alerts").await?;
            ensure!(texts.iter().all(|text| alerts.contains(text)), "{alerts}");
            Ok(())
        };
        let description = format!(
            "Deployment/{}/web would block a node drain with the reason BudgetAllowsNone",
            ns.name()
        );
        ns.eventually("the alert", SOON, async || {
            alerts_have(&["firing", &description]).await
        })
        .await?;
        set_budget(ns, 1).await?;
        ns.eventually("no alert", SOON, async || {
            alerts_have(&[r#""alerts":[]"#]).await
        })
        .await
    });
}

#[test]
fn promtool_fires_only_for_lasting_findings_and_failing_reads() {
    // The samples of each pod's finding and timestamp, one per minute, and the alerts that fire within 90 minutes.
    let current = "0+60x90";
    let scenes = [
        ("ten minutes", vec![("1x10 stale", current)], vec![]),
        ("55 minutes", vec![("1x55 stale", current)], vec![]),
        (
            "two rollouts",
            vec![("1x40 stale _x5 1x40", current)],
            vec![],
        ),
        ("an hour", vec![("1x61 stale", current)], vec![WOULD_BLOCK]),
        (
            "a drained pod",
            vec![
                ("1x40 stale", "0+60x40 stale"),
                ("_x48 1x42", "_x48 2880+60x42"),
            ],
            vec![WOULD_BLOCK],
        ),
        ("a failing read", vec![("1x90", "0x90")], vec![STALE]),
        ("no first result", vec![], vec![STALE]),
    ];
    let tests = scenes.map(|(name, pods, fired)| {
        let series = pods.iter().enumerate().flat_map(|(pod, (finding, timestamp))| {
            let labels = format!(r#"namespace="belay-system",pod="{pod}""#);
            // An uncertain finding lasts through every scene.
            [
                json!({"series": format!(r#"belay_forecast_finding{{{labels},severity="Blocked",certain="true"}}"#), "values": finding}),
                json!({"series": format!(r#"belay_forecast_finding{{{labels},severity="Blocked",certain="false"}}"#), "values": "1x90"}),
                json!({"series": format!("{TIMESTAMP}{{{labels}}}"), "values": timestamp}),
            ]
        });
        let expected = fired.iter().map(|alert| json!({"labels": format!(r#"{{alertname="{alert}"}}"#), "value": 1}));
        json!({"name": name, "interval": "1m", "input_series": series.collect::<Vec<_>>(), "promql_expr_test": [{
            "expr": r#"max by (alertname) (max_over_time(ALERTS{alertstate="firing"}[90m]))"#,
            "eval_time": "90m", "exp_samples": expected.collect::<Vec<_>>()}]})
    });
    test("promtool", async |ns: &Namespace| {
        let directory = rules(ns, &[]).await?;
        let file = directory.write(
            "tests.json",
            &json!({"rule_files": ["rules.json"], "tests": tests}).to_string(),
        );
        let args = ["test", "rules", &file.to_string_lossy()];
        ns.cluster()
            .tool(&programs::prometheus()?.join("promtool"), args)
            .ok()
            .await
            .map(drop)
    });
}
