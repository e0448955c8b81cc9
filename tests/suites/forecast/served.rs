//! The chart's repeated forecast, on a real control plane.

mod alerts;

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{
    ADMIN_PORT, BELAY_USER_PREFIX, Belay, Component, Namespace, merge, test_alone,
};
use belay_e2e::{clock, metrics, plain_http};
use serde_json::{Value, json};

use crate::support::SOON;

const READ_ONLY: &str = include_str!("../../../docs/examples/read-only-values.yaml");
const TIMESTAMP: &str = "belay_forecast_last_success_timestamp_seconds";
const BLOCKED: &str = r#"belay_forecast_finding{severity="Blocked",reason="BudgetAllowsNone""#;

struct Installed<'a> {
    ns: &'a Namespace,
    belay: Belay,
    address: SocketAddr,
}

impl<'a> Installed<'a> {
    /// Installs or upgrades the read-only example.
    async fn new(ns: &'a Namespace, overrides: Value) -> anyhow::Result<Self> {
        let mut values: Value = serde_saphyr::from_str(READ_ONLY)?;
        values["forecast"]["interval"] = json!("2s");
        merge(&mut values, &overrides);
        let belay = ns.cluster().install_belay(values).await?;
        let only_pod = async || match &belay.pods("forecast").await?[..] {
            [pod] => ns.cluster().resolve(&pod.address, ADMIN_PORT),
            pods => anyhow::bail!("there are {} pods", pods.len()),
        };
        let address = ns.eventually("one forecast pod", SOON, only_pod).await?;
        Ok(Self { ns, belay, address })
    }

    async fn page(&self, path: &str) -> anyhow::Result<String> {
        get(
            SocketAddr::new(self.address.ip(), self.address.port() + 1),
            path,
        )
        .await
    }

    /// Returns the metrics of a forecast that starts after this call.
    async fn next_metrics(&self) -> anyhow::Result<String> {
        let now = clock::now().as_second() as f64;
        let newer = async || {
            let text = get(self.address, "/metrics").await?;
            ensure!(metrics::sum(&text, TIMESTAMP, "")? > now, "{text}");
            Ok(text)
        };
        self.ns.eventually("the next forecast", SOON, newer).await
    }

    /// Checks that the closed budget remains exported, with the same timestamp, while forecasts fail with this text.
    async fn ensure_kept(&self, error: &str) -> anyhow::Result<()> {
        let mut times = Vec::new();
        for _ in 0..2 {
            self.belay
                .wait_for_log_lines(clock::now(), &["forecast failed", error], 1)
                .await?;
            let text = get(self.address, "/metrics").await?;
            ensure!(text.contains(BLOCKED), "{text}");
            times.push(
                text.lines()
                    .find(|line| line.starts_with(TIMESTAMP))
                    .context("no timestamp")?
                    .to_owned(),
            );
        }
        ensure!(times[0] == times[1], "{times:?}");
        get(self.address, "/readyz").await.map(drop)
    }
}

async fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let (status, body) = plain_http::get(address, path).await?;
    ensure!(status.is_success(), "HTTP {status} from {path}");
    Ok(String::from_utf8(body.to_vec())?)
}

async fn set_budget(ns: &Namespace, max_unavailable: u32) -> anyhow::Result<()> {
    let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web"},
        "spec": {"maxUnavailable": max_unavailable, "selector": {}}});
    ns.apply(&budget.to_string()).await
}

#[test]
fn read_only_installation_exports_only_lasting_findings_and_survives_failed_reads() {
    test_alone("served", async |ns: &Namespace| {
        ns.nodes(3).await?;
        let web = ns.web("web").replicas(2).grace(1).create().await?;
        web.available(SOON).await?;
        set_budget(ns, 1).await?;
        let ensure_quiet = async |installed: &Installed<'_>, situation: &str| {
            let text = installed.next_metrics().await?;
            ensure!(
                !text.contains("belay_forecast_finding{"),
                "{situation}: {text}"
            );
            Ok(())
        };

        let gate = web.block_readiness();
        let node = web.pods().await?.remove(0).node;
        let drain = ns.drain(&node, &[]).await?;
        web.unready_pod(SOON).await?;
        // A forecast between the eviction and the creation of the replacement would see no starting pod.
        let installed = Installed::new(ns, json!({})).await?;
        ensure_quiet(&installed, "a drain").await?;
        web.roll_out("2").await?;
        ensure_quiet(&installed, "a rollout").await?;
        gate.open();
        ensure!(drain.exit(SOON).await?.success());
        web.available(SOON).await?;
        ensure_quiet(&installed, "a healthy cluster").await?;

        set_budget(ns, 0).await?;
        let text = installed.next_metrics().await?;
        ensure!(
            text.contains(&format!(r#"{BLOCKED},workload_namespace="{}""#, ns.name())),
            "{text}"
        );
        ensure!(
            installed
                .page("/kubectl.html")
                .await?
                .contains("maxUnavailable")
        );
        ensure!(
            get(installed.address, "/kubectl.html").await.is_err(),
            "the page is on the metrics port"
        );
        let baseline = installed.page("/baseline.json").await?;

        ns.cluster()
            .control_plane()
            .kill(Component::ApiServer)
            .await?;
        installed.ensure_kept("cannot read the cluster").await?;
        ns.cluster()
            .control_plane()
            .start_component(Component::ApiServer)
            .await?;
        set_budget(ns, 1).await?;
        ensure_quiet(&installed, "the fix").await?;
        ensure!(
            installed
                .belay
                .pods("forecast")
                .await?
                .iter()
                .all(|pod| pod.restarts() == 0)
        );

        set_budget(ns, 0).await?;
        installed.next_metrics().await?;
        let set_verb = async |verb: &str| {
            let patch =
                json!([{"op": "replace", "path": "/rules/2/verbs/0", "value": verb}]).to_string();
            let args = [
                "patch",
                "clusterrole/belay-forecast",
                "--type=json",
                "--patch",
                &patch,
            ];
            ns.kubectl(args).ok().await
        };
        set_verb("get").await?;
        installed
            .ensure_kept("poddisruptionbudgets.policy is forbidden")
            .await?;
        set_verb("list").await?;

        ensure_quiet(
            &Installed::new(ns, json!({"forecast": {"baseline": baseline}})).await?,
            "a baseline",
        )
        .await?;
        let writes = ns.cluster().writes_by(BELAY_USER_PREFIX)?;
        ensure!(writes.is_empty(), "{writes:?}");
        Ok(())
    });
}
