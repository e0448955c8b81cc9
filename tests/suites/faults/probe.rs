//! The self-probe detects and reports a webhook that is unavailable or that the API server does not trust.

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace, merge};
use http::{Request, StatusCode};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::client::Body;
use serde_json::{Value, json};

use crate::faults::stage::{PATIENCE, SYSTEM, fault, finally, metric, metric_sum, scale};
use crate::support::SOON;

/// Selects the Pod of `helm test`.
const TEST_POD: &str = "app.kubernetes.io/component=probe";

/// Waits until the leader's `belay_probe_reached` metric has the expected value.
async fn wait_for_probe_metric(ns: &Namespace, belay: &Belay, expected: f64) -> anyhow::Result<()> {
    ns.eventually(
        &format!("belay_probe_reached is {expected}"),
        PATIENCE,
        async || {
            let text = belay.metrics(&belay.leader().await?).await?;
            let value = text
                .lines()
                .find_map(|line| line.strip_prefix("belay_probe_reached "));
            ensure!(
                value.and_then(|value| value.parse().ok()) == Some(expected),
                "the metric is {value:?}"
            );
            Ok(())
        },
    )
    .await
}

/// Waits for an Event on the leader's pod that has this reason and whose note contains `text`. Other tests on this
/// cluster can have caused Events with the same reason.
async fn wait_for_leader_event(
    ns: &Namespace,
    belay: &Belay,
    reason: &str,
    text: &str,
) -> anyhow::Result<()> {
    ns.eventually(
        &format!("the leader emits a {reason} Event with {text:?}"),
        PATIENCE,
        async || {
            let leader = belay.leader().await?;
            let args = [
                "--namespace",
                SYSTEM,
                "get",
                "events.events.k8s.io",
                "-o",
                "json",
            ];
            let list: Value = serde_json::from_str(&ns.cluster().kubectl(args).ok().await?)?;
            let events = list["items"].as_array().into_iter().flatten();
            let events = events.filter(|event| {
                event["reason"] == reason && event["regarding"]["uid"] == *leader.uid
            });
            let notes: Vec<&str> = events
                .map(|event| event["note"].as_str().unwrap_or_default())
                .collect();
            ensure!(
                notes.iter().any(|note| note.contains(text)),
                "the notes are {notes:?}"
            );
            Ok(())
        },
    )
    .await
}

/// Runs `belay probe`, and returns its exit code and JSON output.
async fn run_probe(belay: &Belay, attempts: &str) -> anyhow::Result<(Option<i32>, Value)> {
    let exit = belay
        .run(["probe", "--attempts", attempts, "-o", "json"])
        .await?
        .output()
        .await?;
    let report = serde_json::from_str(&exit.stdout()).with_context(|| format!("{exit}"))?;
    Ok((exit.code, report))
}

/// Returns how many evictions in excluded namespaces the webhook replicas have reviewed.
async fn excluded_reviews(belay: &Belay) -> anyhow::Result<f64> {
    let mut total = 0.0;
    for pod in belay.webhook_pods().await? {
        total += metric_sum(
            belay,
            &pod,
            "belay_eviction_reviews_total{",
            "ExcludedNamespace",
        )
        .await?;
    }
    Ok(total)
}

async fn test_pod(ns: &Namespace) -> anyhow::Result<Option<Pod>> {
    let pods: Api<Pod> = Api::namespaced(ns.client(), SYSTEM);
    Ok(pods
        .list(&kube::api::ListParams::default().labels(TEST_POD))
        .await?
        .items
        .pop())
}

#[test]
fn probe_reports_a_webhook_outage_and_its_recovery() {
    fault("probe", async |ns: &Namespace, belay: &Belay| {
        wait_for_probe_metric(ns, belay, 1.0).await?;
        let (code, report) = run_probe(belay, "1").await?;
        ensure!(
            code == Some(0) && report["result"] == "Reached",
            "{code:?}: {report}"
        );
        let replicas: Vec<_> = belay
            .webhook_pods()
            .await?
            .into_iter()
            .map(|pod| pod.name)
            .collect();
        let responders = report["replicas"].as_object().context("no replicas")?;
        ensure!(
            replicas.len() == 2 && replicas.iter().all(|name| responders.contains_key(name)),
            "{report}"
        );
        let exit = ns
            .cluster()
            .helm(["test", "belay", "--namespace", SYSTEM, "--logs"])
            .output()
            .await?;
        ensure!(
            exit.success() && replicas.iter().all(|name| exit.text().contains(name)),
            "{exit}"
        );
        ensure!(
            test_pod(ns).await?.is_none(),
            "the successful test pod was not deleted"
        );

        let outage = Box::pin(async {
            scale(ns, belay, "webhook", 0).await?;
            wait_for_probe_metric(ns, belay, 0.0).await?;
            wait_for_leader_event(
                ns,
                belay,
                "WebhookNotReached",
                "no webhook replica answered",
            )
            .await?;
            let (code, report) = run_probe(belay, "2").await?;
            ensure!(
                code == Some(3) && report["reason"] == "Silent",
                "{code:?}: {report}"
            );
            let exit = belay.helm_test().await?;
            ensure!(
                !exit.success() && exit.text().contains("belay-probe-"),
                "{exit}"
            );
            ensure!(
                test_pod(ns).await?.is_some(),
                "the failed test pod was not kept"
            );
            let log = ns
                .cluster()
                .kubectl(["--namespace", SYSTEM, "logs", "--selector", TEST_POD])
                .ok()
                .await?;
            ensure!(
                log.contains("no webhook replica answered the API server"),
                "{log}"
            );
            Ok(())
        });
        Box::pin(finally(outage, scale(ns, belay, "webhook", 2))).await?;
        wait_for_probe_metric(ns, belay, 1.0).await?;
        wait_for_leader_event(ns, belay, "WebhookReached", "").await?;
        let leader = belay.leader().await?;
        for result in ["Reached", "NotReached"] {
            let count = metric(
                belay,
                &leader,
                &format!("belay_probes_total{{result=\"{result}\"}}"),
            )
            .await?;
            ensure!(count >= 1.0, "{result} is counted {count} times");
        }
        let exit = belay.helm_test().await?;
        ensure!(exit.success(), "{exit}");
        ensure!(
            test_pod(ns).await?.is_none(),
            "the failed test pod was not deleted"
        );
        Ok(())
    });
}

#[test]
fn probe_reports_a_wrong_ca_bundle() {
    const KIND: &str = "validatingwebhookconfiguration";

    fault("probe-trust", async |ns: &Namespace, belay: &Belay| {
        let body = async {
            // Otherwise the controller repairs the bundle immediately.
            scale(ns, belay, "controller", 0).await?;
            let cluster_ca =
                ns.get("configmap", "kube-root-ca.crt").await?["data"]["ca.crt"].clone();
            let wrong_ca = ByteString(
                cluster_ca
                    .as_str()
                    .context("no cluster CA")?
                    .as_bytes()
                    .to_vec(),
            );
            let set_wrong_ca = async |entries: &[&str]| {
                let entries: Vec<_> = entries
                    .iter()
                    .map(|name| json!({ "name": name, "clientConfig": { "caBundle": wrong_ca } }))
                    .collect();
                let patch = json!({ "webhooks": entries }).to_string();
                ns.kubectl([
                    "patch",
                    KIND,
                    "belay",
                    "--type=strategic",
                    "--patch",
                    &patch,
                ])
                .ok()
                .await
            };
            set_wrong_ca(&["eviction.hold.belay.dev"]).await?;
            let (code, report) = run_probe(belay, "1").await?;
            ensure!(
                code == Some(3) && report["reason"] == "OtherAuthority",
                "{code:?}: {report}"
            );
            set_wrong_ca(&["canary.hold.belay.dev"]).await?;
            ns.eventually("the API server trusts no replica", SOON, async || {
                let (code, report) = run_probe(belay, "1").await?;
                ensure!(
                    code == Some(3) && report["reason"] == "Silent",
                    "{code:?}: {report}"
                );
                Ok(())
            })
            .await
        };
        finally(body, scale(ns, belay, "controller", 2)).await?;
        wait_for_probe_metric(ns, belay, 1.0).await
    });
}

#[test]
fn only_annotated_dry_runs_in_belays_namespace_are_probes() {
    fault("probe-match", async |ns: &Namespace, belay: &Belay| {
        wait_for_probe_metric(ns, belay, 1.0).await?;
        let reaches_canary = async |namespace: &str,
                                    query: &str,
                                    annotations: Value,
                                    overrides: Value| {
            let metadata = json!({ "name": "belay-canary", "namespace": namespace, "annotations": annotations });
            let mut eviction =
                json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata });
            merge(&mut eviction, &overrides);
            let path = format!("/api/v1/namespaces/{namespace}/pods/belay-canary/eviction{query}");
            let request = Request::post(path).header("content-type", "application/json");
            let response = ns
                .client()
                .send(request.body(Body::from(eviction.to_string().into_bytes()))?)
                .await?;
            ensure!(
                response.status() == StatusCode::NOT_FOUND,
                "expected HTTP 404, got {}",
                response.status()
            );
            let mut warnings = response
                .headers()
                .get_all("warning")
                .iter()
                .filter_map(|value| value.to_str().ok());
            anyhow::Ok(warnings.any(|warning| warning.contains("reached")))
        };
        let probe_annotation = || json!({ "belay.dev/probe": "0123456789abcdef" });
        let in_body = json!({ "deleteOptions": { "dryRun": ["All"] } });
        ensure!(
            reaches_canary(SYSTEM, "?dryRun=All", probe_annotation(), json!({})).await?,
            "a valid probe did not reach the canary"
        );
        for (case, did_reach) in [
            (
                "a real eviction",
                reaches_canary(SYSTEM, "", probe_annotation(), json!({})).await?,
            ),
            (
                "a dry run that is set only in the body",
                reaches_canary(SYSTEM, "", probe_annotation(), in_body).await?,
            ),
            (
                "a dry run without the annotation",
                reaches_canary(SYSTEM, "?dryRun=All", json!({}), json!({})).await?,
            ),
            (
                "a dry run in another namespace",
                reaches_canary(ns.name(), "?dryRun=All", probe_annotation(), json!({})).await?,
            ),
        ] {
            ensure!(!did_reach, "{case} reached the canary");
        }
        // In an excluded namespace, the eviction handler receives dry runs, including those of kubectl drain, and nothing else.
        let dry_run = json!({ "deleteOptions": { "dryRun": ["All"] } });
        for (query, overrides, expected) in [
            ("", json!({}), false),
            ("", dry_run, true),
            ("?dryRun=All", json!({}), true),
        ] {
            let before = excluded_reviews(belay).await?;
            reaches_canary("kube-public", query, json!({}), overrides.clone()).await?;
            ensure!(
                (excluded_reviews(belay).await? > before) == expected,
                "{query} {overrides}"
            );
        }
        let asked = ns
            .cluster()
            .writes_by("system:serviceaccount:belay-system:belay-controller")?;
        // Belay can evict pods in the namespaces of other tests on this cluster.
        let asked = asked
            .into_iter()
            .filter(|write| [SYSTEM, "kube-system", ns.name()].contains(&&*write.namespace));
        let asked: Vec<_> = asked
            .filter(|write| write.resource == "pods/eviction")
            .collect();
        ensure!(
            !asked.is_empty()
                && asked
                    .iter()
                    .all(|write| write.dry_run && write.name == "belay-canary"),
            "{asked:?}"
        );
        Ok(())
    });
}
