//! Webhook replicas are killed or absent.
//!
//! A killed replica does not respond until its endpoint is removed from the Service. The standby entries cover that
//! window. These tests check that the window ends when the endpoint is removed, and does not reopen on restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::endpoints;
use belay_e2e::service_proxy::SERVICE_NAME;
use belay_e2e::watching::{Change, changes};
use belay_e2e::world::{Belay, Namespace, PodInfo};
use futures::StreamExt as _;
use http::Request;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::client::Body;
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt as _};
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::task::AbortOnDropHandle;

use crate::faults::stage::{PATIENCE, SYSTEM, Scene, fault, finally, metric_sum, scale};
use crate::support::{SOON, holds, restarts};

/// The API server's metric for evictions that it allowed because the webhook did not respond.
const FAILED_OPEN: &str =
    "apiserver_admission_webhook_fail_open_count{name=\"eviction.hold.belay.dev\"";

#[test]
fn drain_is_held_while_the_responding_replica_is_killed_twice() {
    fault("replicas-killed", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let gate = scene.web.block_readiness();
        let unheld = failed_open(ns).await?;
        let mut before = denials_per_replica(belay).await?;
        let drain = scene.drain(ns).await?;
        let next_denying_replica = async |before: &[(PodInfo, f64)]| {
            ns.eventually("a replica holds the eviction", SOON, async || {
                let now = denials_per_replica(belay).await?;
                let increased = now
                    .into_iter()
                    .zip(before)
                    .find(|((_, now), (_, before))| now > before);
                increased
                    .map(|((replica, _), _)| replica)
                    .context("no replica has denied the eviction yet")
            })
            .await
        };
        for _ in 0..2 {
            let replica = next_denying_replica(&before).await?;
            // Kill the replica just after it responds. kubectl retries 5 s later, long after the endpoint is removed.
            kill_and_await(ns, belay, &replica).await?;
            before = denials_per_replica(belay).await?;
        }
        next_denying_replica(&before).await?;
        gate.open();
        let exit = drain.exit(PATIENCE).await?;
        ensure!(exit.success(), "{exit}");
        let unheld = failed_open(ns).await? - unheld;
        ensure!(
            unheld == 0.0,
            "{unheld} evictions failed open before the dead endpoint was removed: {exit}"
        );
        scene.ensure_handed_over(ns).await
    });
}

#[test]
fn evictions_fail_open_only_until_the_dead_endpoint_is_removed() {
    /// Concurrent clients, so that the API server keeps connections to both replicas.
    const CLIENTS: usize = 4;
    /// Additional clients after the replica restarts, which force the API server to open new connections.
    const MAX_EXTRA_CLIENTS: usize = 32;
    /// The interval between each client's requests.
    const INTERVAL: Duration = Duration::from_millis(20);

    fault("endpoint-leaves", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let attempts = Arc::new(Mutex::new(Vec::new()));
        let mut senders = JoinSet::new();
        let mut start_clients = |count: usize| {
            for _ in 0..count {
                let (client, namespace, pod) =
                    (ns.client(), ns.name().to_owned(), scene.victim.name.clone());
                senders.spawn(send_dry_run_evictions(
                    client,
                    namespace,
                    pod,
                    INTERVAL,
                    attempts.clone(),
                ));
            }
        };
        let wait_for_responses = async |more: usize| {
            let goal = attempts.lock().len() + more;
            ns.eventually("evictions are answered", SOON, async || {
                let count = attempts.lock().len();
                ensure!(count >= goal, "only {count} of {goal} responses");
                Ok(())
            })
            .await
        };
        start_clients(CLIENTS);
        wait_for_responses(200).await?;
        let pods = belay.webhook_pods().await?;
        let killed = pods.first().context("no webhook replica")?;
        let removal = EndpointRemoval::follow(ns, killed);
        let killed_at = Instant::now();
        let ((), removed_at) =
            tokio::try_join!(kill_and_await(ns, belay, killed), removal.wait(ns, belay))?;
        belay.wait_for_endpoints(SOON).await?;
        let mut extra_clients = 0..MAX_EXTRA_CLIENTS;
        ns.eventually(
            "the restarted replica receives requests",
            SOON,
            async || {
                let dry_runs = metric_sum(
                    belay,
                    killed,
                    "belay_eviction_reviews_total",
                    "reason=\"DryRun\"",
                )
                .await?;
                if dry_runs < 100.0 && extra_clients.next().is_some() {
                    start_clients(1);
                }
                ensure!(dry_runs >= 100.0, "only {dry_runs} dry runs so far");
                Ok(())
            },
        )
        .await?;
        drop(senders);

        let attempts = std::mem::take(&mut *attempts.lock());
        let unheld: Vec<_> = attempts
            .iter()
            .filter(|one| one.answer != Answer::WouldHold)
            .collect();
        let in_window = attempts
            .iter()
            .filter(|one| one.sent_at >= killed_at && one.sent_at < removed_at)
            .count();
        let window = removed_at.duration_since(killed_at);
        eprintln!(
            "{in_window} evictions in the {window:.0?} between kill and endpoint removal; not held: {unheld:?}"
        );
        let outside_window: Vec<_> = unheld
            .iter()
            .filter(|one| one.answered_at < killed_at || one.sent_at > removed_at)
            .collect();
        ensure!(
            outside_window.is_empty(),
            "evictions were not held although no dead endpoint was listed: {outside_window:?}"
        );
        ensure!(
            restarts(ns, "web").await? == 0,
            "a dry run restarted the Deployment"
        );
        Ok(())
    });
}

#[test]
fn drain_succeeds_silently_without_any_webhook_replica() {
    fault("absent", async |ns: &Namespace, belay: &Belay| {
        let scene = Scene::create(ns, Duration::from_secs(1), "").await?;
        let body = async {
            scale(ns, belay, "webhook", 0).await?;
            let exit = scene.drain(ns).await?.exit(PATIENCE).await?;
            ensure!(exit.success(), "{exit}");
            ensure!(!exit.text().to_lowercase().contains("belay"), "{exit}");
            ensure!(
                exit.text()
                    .contains(&format!("pod/{} evicted", scene.victim.name)),
                "{exit}"
            );
            scene.web.available(SOON).await?;
            ensure!(
                holds(ns).await?.is_empty() && restarts(ns, "web").await? == 0,
                "the pod was held or restarted"
            );
            ns.eventually("the outage is recorded", SOON, async || {
                let all = ns.holds_and_records().await?;
                ensure!(
                    all.iter().any(|hold| hold["status"]["reason"] == "NotHeld"),
                    "{all:?}"
                );
                Ok(())
            })
            .await
        };
        finally(body, scale(ns, belay, "webhook", 2)).await
    });
}

/// Kills a replica's process, and waits until the restarted container is ready.
pub(crate) async fn kill_and_await(
    ns: &Namespace,
    belay: &Belay,
    replica: &PodInfo,
) -> anyhow::Result<()> {
    let restarts_and_readiness = async || {
        let pods = belay.webhook_pods().await?;
        let pod = pods
            .into_iter()
            .find(|pod| pod.uid == replica.uid)
            .context("the replica is gone")?;
        anyhow::Ok((pod.restarts(), pod.ready))
    };
    let (before, _) = restarts_and_readiness().await?;
    belay.kill(replica)?;
    ns.eventually(
        &format!("{} has restarted and is Ready", replica.name),
        SOON,
        async || {
            let (count, ready) = restarts_and_readiness().await?;
            ensure!(count > before && ready, "{count} restarts, ready: {ready}");
            Ok(())
        },
    )
    .await
}

/// Returns how many evictions each replica has denied since it started, sorted by pod name.
async fn denials_per_replica(belay: &Belay) -> anyhow::Result<Vec<(PodInfo, f64)>> {
    let mut counts = Vec::new();
    for pod in belay.webhook_pods().await? {
        let count = metric_sum(
            belay,
            &pod,
            "belay_eviction_reviews_total",
            "decision=\"Hold\"",
        )
        .await?;
        counts.push((pod, count));
    }
    Ok(counts)
}

/// Returns how many evictions the API server has allowed since it started because the webhook did not respond.
pub(crate) async fn failed_open(ns: &Namespace) -> anyhow::Result<f64> {
    let text = ns
        .client()
        .request_text(Request::get("/metrics").body(Vec::new())?)
        .await?;
    let line = text.lines().find(|line| line.starts_with(FAILED_OPEN));
    let Some(line) = line else { return Ok(0.0) };
    line.rsplit(' ')
        .next()
        .unwrap_or_default()
        .parse()
        .with_context(|| format!("not a metric line: {line}"))
}

/// A watch that detects when a pod's endpoint is removed from its Service.
struct EndpointRemoval {
    is_removed: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

impl EndpointRemoval {
    fn follow(ns: &Namespace, pod: &PodInfo) -> Self {
        let is_removed = Arc::new(AtomicBool::new(false));
        let slices: Api<EndpointSlice> = Api::namespaced(ns.client(), SYSTEM);
        let webhook_only =
            watcher::Config::default().labels(&format!("{SERVICE_NAME}=belay-webhook"));
        let (shared_flag, name) = (is_removed.clone(), pod.name.clone());
        let task = tokio::spawn(async move {
            let mut stream = std::pin::pin!(changes(slices, webhook_only));
            while let Some(change) = stream.next().await {
                let Change::Applied(slice) = change else {
                    continue;
                };
                let port = slice
                    .ports
                    .iter()
                    .flatten()
                    .find_map(|port| port.name.clone())
                    .unwrap_or_default();
                let slice_endpoints = endpoints::from_slices(std::iter::once(&slice), &port);
                if !slice_endpoints
                    .iter()
                    .any(|endpoint| endpoint.pod == name && endpoint.ready)
                {
                    tracing::debug!(slice = slice.name_any(), "the endpoint was removed");
                    shared_flag.store(true, Ordering::Relaxed);
                }
            }
        });
        Self {
            is_removed,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Returns a time at which the proxy had applied the removal.
    async fn wait(&self, ns: &Namespace, belay: &Belay) -> anyhow::Result<Instant> {
        ns.eventually("the endpoint is removed", SOON, async || {
            ensure!(
                self.is_removed.load(Ordering::Relaxed),
                "it is still listed"
            );
            Ok(())
        })
        .await?;
        belay.wait_for_proxy_sync().await?;
        Ok(Instant::now())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    /// Belay reports that a real eviction would be held.
    WouldHold,
    /// Belay reports that its cache has not synced.
    NotSynced,
    /// The eviction is allowed without either warning.
    Passed,
    /// The API server rejects the request.
    Refused,
}

#[derive(Debug)]
struct Attempt {
    sent_at: Instant,
    answered_at: Instant,
    answer: Answer,
}

/// Sends dry-run evictions repeatedly. Belay evaluates them like real ones, and reports its decision in a warning.
async fn send_dry_run_evictions(
    client: Client,
    namespace: String,
    pod: String,
    period: Duration,
    attempts: Arc<Mutex<Vec<Attempt>>>,
) {
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/eviction?dryRun=All");
    let metadata = json!({ "name": pod, "namespace": namespace });
    let eviction =
        json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata }).to_string();
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let request = Request::post(&path).header("content-type", "application/json");
        let Ok(request) = request.body(Body::from(eviction.clone().into_bytes())) else {
            return;
        };
        let sent_at = Instant::now();
        let answer = match client.send(request).await {
            Ok(response) if response.status().is_success() => {
                let warnings: Vec<_> = response
                    .headers()
                    .get_all("warning")
                    .iter()
                    .filter_map(|value| value.to_str().ok())
                    .collect();
                match warnings.concat() {
                    text if text.contains("would be held") => Answer::WouldHold,
                    text if text.contains("cache has not synced yet") => Answer::NotSynced,
                    _ => Answer::Passed,
                }
            }
            _ => Answer::Refused,
        };
        attempts.lock().push(Attempt {
            sent_at,
            answered_at: Instant::now(),
            answer,
        });
    }
}
