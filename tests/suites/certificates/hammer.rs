//! Generates load on the webhook, with admission requests and new TLS connections.
//!
//! The API server reuses connections, and verifies a certificate only during the handshake. The requests therefore
//! come in bursts that exceed its idle connection limit. The generator also connects directly to every ready replica,
//! and trusts only the current `caBundle` of each webhook entry.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::endpoints::{self, Endpoint};
use belay_e2e::network::Network;
use belay_e2e::service_proxy::SERVICE_NAME;
use belay_e2e::watching::{Change, changes};
use belay_e2e::world::{Namespace, PodInfo};
use futures::StreamExt as _;
use http::Request;
use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingWebhookConfiguration, WebhookClientConfig,
};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::client::Body;
use kube::runtime::watcher;
use kube::{Api, Client};
use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;
use webhook_certs::crypto::provider;

use crate::certificates::stage::{NAME, SYSTEM};
use crate::support::SOON;

/// Concurrent clients. Exceeds the API server's 25 idle connections, so each burst opens new connections
/// (kubernetes, `staging/src/k8s.io/client-go/transport/cache.go`, `idleConnsPerHost`).
const CLIENTS: usize = 32;

/// The interval between bursts. About 100 calls per second leave CPU for other tests.
const BURST: Duration = Duration::from_millis(300);

/// The interval between direct handshakes.
const HANDSHAKE: Duration = Duration::from_millis(50);

/// The handshake timeout. It is long so that a loaded machine does not look like a certificate error.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of failure messages to keep. Later failures are only counted.
const MAX_FAILURE_MESSAGES: usize = 20;

/// A running load generator. It stops when dropped.
pub(crate) struct Hammer {
    tally: Arc<Mutex<Tally>>,
    seen: ObservedCerts,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

/// The results so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    /// Dry-run evictions that Belay responded to.
    pub(crate) evictions: u64,
    /// Dry-run pod creations that the webhook allowed.
    pub(crate) creations: u64,
    /// New connections that trust only the live bundle.
    pub(crate) handshakes: u64,
    /// Failed requests and handshakes.
    pub(crate) failed: u64,
    /// The first failures.
    pub(crate) failures: Vec<String>,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            evictions,
            creations,
            handshakes,
            failed,
            failures,
        } = self;
        write!(
            f,
            "{evictions} evictions and {creations} pod creations answered, {handshakes} handshakes made, "
        )?;
        write!(f, "{failed} failed")?;
        failures
            .iter()
            .try_for_each(|failure| write!(f, "\n  {failure}"))
    }
}

/// A shared view of the trusted CA bundles and the served certificates. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ObservedCerts(Arc<Mutex<Observations>>);

#[derive(Default)]
struct Observations {
    /// The `caBundle` of each webhook entry, by kind of configuration (validating or mutating) and entry name.
    bundles: BTreeMap<&'static str, BTreeMap<String, Vec<u8>>>,
    endpoints: Vec<Endpoint>,
    /// Each replica's current certificate chain and the number of leaves it has served, by pod name.
    leaves: BTreeMap<String, (Vec<CertificateDer<'static>>, usize)>,
}

impl ObservedCerts {
    /// Returns the `caBundle` of every webhook entry.
    pub(crate) fn bundles(&self) -> Vec<(String, Vec<u8>)> {
        self.0
            .lock()
            .bundles
            .values()
            .flatten()
            .map(|(entry, bundle)| (entry.clone(), bundle.clone()))
            .collect()
    }

    /// Returns the certificate chain that a replica serves.
    pub(crate) fn leaf_of(&self, pod: &str) -> Option<Vec<CertificateDer<'static>>> {
        self.0
            .lock()
            .leaves
            .get(pod)
            .map(|(chain, _)| chain.clone())
    }

    /// Returns how many successive leaves a replica was observed to serve.
    pub(crate) fn leaf_count(&self, pod: &str) -> usize {
        self.0.lock().leaves.get(pod).map_or(0, |(_, count)| *count)
    }

    fn ready_endpoints(&self) -> Vec<Endpoint> {
        self.0
            .lock()
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.ready)
            .cloned()
            .collect()
    }

    fn record_leaf(&self, pod: &str, chain: &[CertificateDer<'_>]) {
        let mut observations = self.0.lock();
        let (current_chain, count) = observations.leaves.entry(pod.to_owned()).or_default();
        if current_chain.as_slice() != chain {
            *current_chain = chain
                .iter()
                .map(|certificate| certificate.clone().into_owned())
                .collect();
            *count += 1;
        }
    }
}

impl Hammer {
    /// Starts dry-run evictions of `victim`, dry-run pod creations and handshakes. Belay must hold the eviction.
    pub(crate) async fn start(ns: &Namespace, victim: &PodInfo) -> anyhow::Result<Self> {
        let (tally, seen) = (
            Arc::new(Mutex::new(Tally::default())),
            ObservedCerts::default(),
        );
        let mut tasks = start_watches(ns, &seen);
        ns.eventually(
            "the endpoints and CA bundles are observed",
            SOON,
            async || {
                ensure!(
                    !seen.ready_endpoints().is_empty() && seen.bundles().len() > 1,
                    "no ready endpoint, or too few bundles"
                );
                Ok(())
            },
        )
        .await?;
        let runtime = ns.cluster().runtime();
        let mut spawn = |task: futures::future::BoxFuture<'static, ()>| {
            tasks.push(AbortOnDropHandle::new(runtime.spawn(task)));
        };
        let calls = [
            Call::eviction(ns.name(), victim)?,
            Call::creation(ns.name(), victim)?,
        ]
        .map(Arc::new);
        let started_at = tokio::time::Instant::now();
        for index in 0..CLIENTS {
            let call = calls[index % calls.len()].clone();
            spawn(Box::pin(call_in_bursts(
                ns.client(),
                call,
                started_at,
                tally.clone(),
            )));
        }
        spawn(Box::pin(shake_hands(
            ns.cluster().network().clone(),
            seen.clone(),
            tally.clone(),
        )));
        Ok(Self {
            tally,
            seen,
            _tasks: tasks,
        })
    }

    /// Returns the observed bundles and certificates.
    pub(crate) fn seen(&self) -> &ObservedCerts {
        &self.seen
    }

    /// Returns the results so far.
    pub(crate) fn results(&self) -> Tally {
        self.tally.lock().clone()
    }

    /// Waits for 100 more calls of each kind, and checks that no call has failed since the start.
    pub(crate) async fn ensure_no_failures(
        &self,
        ns: &Namespace,
        after: &str,
    ) -> anyhow::Result<()> {
        const MIN_NEW_CALLS: u64 = 100;
        let before = self.results();
        let tally = ns
            .eventually(&format!("calls succeed after {after}"), SOON, async || {
                let current = self.results();
                let new_calls = [
                    current.evictions - before.evictions,
                    current.creations - before.creations,
                    current.handshakes - before.handshakes,
                ];
                ensure!(
                    current.failed > 0 || new_calls.iter().all(|count| *count >= MIN_NEW_CALLS),
                    "only {new_calls:?} new calls"
                );
                Ok(current)
            })
            .await?;
        eprintln!("after {after}: {tally}");
        ensure!(
            tally.failed == 0,
            "calls failed by the end of {after}: {tally}"
        );
        Ok(())
    }
}

/// A request that reaches the webhook.
struct Call {
    path: String,
    body: String,
    /// Text that the response's warning must contain, which proves that Belay responded.
    warning: &'static str,
    count: fn(&mut Tally) -> &mut u64,
}

impl Call {
    fn eviction(namespace: &str, victim: &PodInfo) -> anyhow::Result<Self> {
        let metadata = json!({ "name": victim.name, "namespace": namespace });
        let eviction =
            json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata });
        Ok(Self {
            path: format!(
                "/api/v1/namespaces/{namespace}/pods/{}/eviction?dryRun=All",
                victim.name
            ),
            body: serde_json::to_string(&eviction)?,
            warning: "would be held",
            count: |tally| &mut tally.evictions,
        })
    }

    /// Returns a request that creates another pod in the ReplicaSet of `victim`.
    fn creation(namespace: &str, victim: &PodInfo) -> anyhow::Result<Self> {
        let owners = &victim.pod.metadata.owner_references;
        let containers = victim.pod.spec.as_ref().map(|spec| &spec.containers);
        let image = containers
            .and_then(|all| all.first())
            .and_then(|one| one.image.as_ref())
            .context("no image")?;
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "generateName": "one-more-", "ownerReferences": owners },
            "spec": { "containers": [{ "name": "web", "image": image }] },
        });
        Ok(Self {
            path: format!("/api/v1/namespaces/{namespace}/pods?dryRun=All"),
            body: serde_json::to_string(&pod)?,
            warning: "",
            count: |tally| &mut tally.creations,
        })
    }

    async fn send(&self, client: &Client) -> anyhow::Result<()> {
        let request = Request::post(&self.path).header("content-type", "application/json");
        let response = client
            .send(request.body(Body::from(self.body.clone().into_bytes()))?)
            .await?;
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            let body = body.collect_bytes().await?;
            bail!("HTTP {}: {}", head.status, String::from_utf8_lossy(&body));
        }
        let warnings: Vec<_> = head
            .headers
            .get_all("warning")
            .iter()
            .filter_map(|value| value.to_str().ok())
            .collect();
        ensure!(
            warnings.concat().contains(self.warning),
            "no `{}` in {warnings:?}",
            self.warning
        );
        Ok(())
    }
}

/// Sends a call at every tick. All clients share the start time, so their calls coincide.
async fn call_in_bursts(
    client: Client,
    call: Arc<Call>,
    started_at: tokio::time::Instant,
    tally: Arc<Mutex<Tally>>,
) {
    let mut ticks = tokio::time::interval_at(started_at, BURST);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        let outcome = call.send(&client).await;
        record_outcome(
            &tally,
            call.count,
            outcome.with_context(|| format!("POST {}", call.path)),
        );
    }
}

fn record_outcome(
    tally: &Mutex<Tally>,
    count: fn(&mut Tally) -> &mut u64,
    outcome: anyhow::Result<()>,
) {
    let mut tally = tally.lock();
    match outcome {
        Ok(()) => *count(&mut tally) += 1,
        Err(error) => {
            tally.failed += 1;
            if tally.failures.len() < MAX_FAILURE_MESSAGES {
                tally
                    .failures
                    .push(format!("{} {error:#}", belay_e2e::clock::now()));
            }
        }
    }
}

/// Connects to the ready replicas in turn, with the `caBundle` of each webhook entry in turn.
async fn shake_hands(network: Arc<Network>, seen: ObservedCerts, tally: Arc<Mutex<Tally>>) {
    let mut ticks = tokio::time::interval(HANDSHAKE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for turn in 0.. {
        ticks.tick().await;
        let (ready, bundles) = (seen.ready_endpoints(), seen.bundles());
        // Covers every combination of replica and entry.
        let (Some(endpoint), Some((entry, bundle))) = (
            ready.get(turn % ready.len().max(1)),
            bundles.get(turn / ready.len().max(1) % bundles.len().max(1)),
        ) else {
            let missing = anyhow::anyhow!(
                "{} ready replicas, {} webhook entries",
                ready.len(),
                bundles.len()
            );
            record_outcome(&tally, |tally| &mut tally.handshakes, Err(missing));
            continue;
        };
        let outcome =
            tokio::time::timeout(HANDSHAKE_TIMEOUT, connect(&network, endpoint, bundle)).await;
        let outcome = outcome
            .context("the handshake timed out")
            .and_then(|outcome| outcome);
        let outcome = outcome.with_context(|| {
            format!(
                "handshake with {} using the caBundle of {entry}",
                endpoint.pod
            )
        });
        record_outcome(
            &tally,
            |tally| &mut tally.handshakes,
            outcome.map(|chain| seen.record_leaf(&endpoint.pod, &chain)),
        );
    }
}

/// Performs a handshake that trusts only `bundle`, and returns the served chain.
async fn connect(
    network: &Network,
    endpoint: &Endpoint,
    bundle: &[u8],
) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(bundle) {
        roots.add(certificate?)?;
    }
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    let stream = TcpStream::connect(network.resolve(endpoint.address, endpoint.port)).await?;
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let tls = connector
        .connect(ServerName::try_from(NAME)?, stream)
        .await?;
    let served = tls
        .get_ref()
        .1
        .peer_certificates()
        .context("no certificate")?;
    Ok(served
        .iter()
        .map(|certificate| certificate.clone().into_owned())
        .collect())
}

/// Starts the watches that keep `seen` up to date.
fn start_watches(ns: &Namespace, seen: &ObservedCerts) -> Vec<AbortOnDropHandle<()>> {
    let client = ns.client();
    let runtime = ns.cluster().runtime();
    let spawn =
        |task: futures::future::BoxFuture<'static, ()>| AbortOnDropHandle::new(runtime.spawn(task));
    let belay_only = || watcher::Config::default().fields("metadata.name=belay");
    let (validating, mutating, slices) = (seen.clone(), seen.clone(), seen.clone());
    vec![
        spawn(Box::pin({
            let api: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
            for_each_applied(api, belay_only(), move |config| {
                let entries = config.webhooks.into_iter().flatten();
                validating.set_bundles(
                    "validating",
                    entries.map(|one| (one.name, one.client_config)),
                );
            })
        })),
        spawn(Box::pin({
            let api: Api<MutatingWebhookConfiguration> = Api::all(client.clone());
            for_each_applied(api, belay_only(), move |config| {
                let entries = config.webhooks.into_iter().flatten();
                mutating.set_bundles("mutating", entries.map(|one| (one.name, one.client_config)));
            })
        })),
        spawn(Box::pin({
            let api: Api<EndpointSlice> = Api::namespaced(client, SYSTEM);
            let webhook_only =
                watcher::Config::default().labels(&format!("{SERVICE_NAME}=belay-webhook"));
            for_each_applied(api, webhook_only, move |slice| {
                slices.0.lock().endpoints =
                    endpoints::from_slices(std::iter::once(&slice), "https");
            })
        })),
    ]
}

impl ObservedCerts {
    fn set_bundles(
        &self,
        kind: &'static str,
        entries: impl Iterator<Item = (String, WebhookClientConfig)>,
    ) {
        let bundles = entries.map(|(name, client)| {
            (
                name,
                client.ca_bundle.map(|bundle| bundle.0).unwrap_or_default(),
            )
        });
        self.0.lock().bundles.insert(kind, bundles.collect());
    }
}

/// Calls the callback for every version of the watched objects.
async fn for_each_applied<K>(api: Api<K>, config: watcher::Config, mut on_applied: impl FnMut(K))
where
    K: kube::Resource + Clone + serde::de::DeserializeOwned + fmt::Debug + Send + 'static,
    K::DynamicType: Default,
{
    let mut stream = std::pin::pin!(changes(api, config));
    while let Some(change) = stream.next().await {
        if let Change::Applied(object) = change {
            on_applied(object);
        }
    }
}
