//! Tests the certificate controller's metrics and state against a mock API server.

use parking_lot::Mutex;
use serde_json::Value;
use webhook_certs::Step;

use super::*;
use belay_client::testing::{ApiServer, RecordedRequest, Reply};
use belay_client::watch::discovery::Resources;
use belay_testing::TempDir;
use belay_writes::testing::leading_applier;

const ENTRY: &str = "eviction.hold.belay.dev";

/// A controller and a mock API server with one webhook entry, whose `caBundle` is `bundle`.
struct Fixture {
    bundle: Arc<Mutex<Vec<u8>>>,
    rejects_requests: Arc<Mutex<bool>>,
    controller: Controller,
    leadership: Arc<Leadership>,
    metrics: Arc<Metrics>,
    last_error: Option<String>,
    _api: ApiServer,
}

impl Fixture {
    async fn new(source: CaSource) -> Self {
        let (bundle, rejects_requests) = (
            Arc::<Mutex<Vec<u8>>>::default(),
            Arc::<Mutex<bool>>::default(),
        );
        let (stored, is_rejecting) = (Arc::clone(&bundle), Arc::clone(&rejects_requests));
        let api = ApiServer::start(move |request| {
            if *is_rejecting.lock() {
                Reply::Status(403, "forbidden")
            } else {
                respond(request, &mut stored.lock())
            }
        })
        .await;
        let (applier, leadership, metrics) = leading_applier(&api, Resources::default(), None);
        let names = |name: &str| name.to_owned();
        let controller = Controller {
            client: api.client.clone(),
            trust: Trust::with_bundles(live(&[])),
            namespace: "belay-system".to_owned(),
            pod_name: None,
            source,
            configurations: WebhookConfigurations {
                validating: names("belay"),
                mutating: names("belay"),
            },
            leadership: Arc::clone(&leadership),
            applier,
            metrics: Arc::clone(&metrics),
        };
        Self {
            bundle,
            rejects_requests,
            controller,
            leadership,
            metrics,
            last_error: None,
            _api: api,
        }
    }

    /// Syncs the cache and reconciles once. Returns the entry's `caBundle`.
    async fn reconcile(&mut self) -> Vec<u8> {
        self.controller.trust.set_bundles(live(&self.bundle.lock()));
        self.controller.reconcile(&mut self.last_error).await;
        self.bundle.lock().clone()
    }

    fn metric(&self, series: &str) -> Option<String> {
        let text = self.metrics.encode().unwrap();
        text.lines()
            .find_map(|line| Some(line.strip_prefix(series)?.strip_prefix(' ')?.to_owned()))
    }

    fn step(&self, step: &str) -> Option<String> {
        self.metric(&format!(
            "belay_certificate_rotation_step{{step=\"{step}\"}}"
        ))
    }

    fn failures(&self, reason: &str) -> Option<String> {
        self.metric(&format!(
            "belay_certificate_step_failures_total{{reason=\"{reason}\"}}"
        ))
    }

    fn has_ca_metric(&self) -> bool {
        self.metric("belay_certificate_not_after_timestamp_seconds{role=\"Authority\"}")
            .is_some()
    }
}

fn live(ca_bundle: &[u8]) -> Vec<LiveCaBundle> {
    let entry = Entry {
        kind: ConfigKind::Validating,
        config: "belay".to_owned(),
        webhook: ENTRY.to_owned(),
    };
    vec![LiveCaBundle {
        entry,
        ca_bundle: ca_bundle.to_vec(),
    }]
}

fn respond(request: &RecordedRequest, bundle: &mut Vec<u8>) -> Reply {
    let configuration = |bundle: &[u8]| {
        json!({ "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": "belay", "resourceVersion": "1" },
            "webhooks": [{ "name": ENTRY, "sideEffects": "None", "admissionReviewVersions": ["v1"],
                "clientConfig": { "caBundle": ByteString(bundle.to_vec()) } }] })
    };
    match request
        .method_and_path
        .split_once("/validatingwebhookconfigurations/")
    {
        Some(("PATCH /apis/admissionregistration.k8s.io/v1", _)) => {
            let written: Value = request.body["webhooks"][0]["clientConfig"]["caBundle"].clone();
            *bundle = serde_json::from_value::<ByteString>(written).unwrap().0;
            Reply::Json(
                json!({ "apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadata",
                "metadata": { "name": "belay" } }),
            )
        }
        Some(_) => Reply::Json(configuration(bundle)),
        None => Reply::Status(404, "not found"),
    }
}

fn secret() -> CaSecret {
    Step::Create { keep: Vec::new() }
        .apply(None, "belay", Clock::wall())
        .unwrap()
        .unwrap()
}

/// Generates a CA certificate.
fn new_ca_pem() -> String {
    secret().active().certificate().to_pem()
}

/// Returns whether the bundle consists of exactly these CAs, in order.
fn bundle_equals(bundle: &[u8], cas: &[&str]) -> bool {
    bundle == cas.concat().as_bytes()
}

#[tokio::test]
async fn former_leader_exports_no_ca_metrics() {
    let mut stage = Fixture::new(CaSource::Generated("belay-ca".to_owned())).await;
    let secret = secret();
    *stage.bundle.lock() = secret.bundle_pem();
    stage.controller.trust.set_secret(Some(Ok(secret)));
    stage.reconcile().await;
    assert_eq!(
        (stage.step("Publish").as_deref(), stage.has_ca_metric()),
        (Some("1"), true)
    );
    stage.leadership.lose();
    stage.reconcile().await;
    assert_eq!(
        (stage.step("Publish"), stage.has_ca_metric()),
        (None, false)
    );
}

#[tokio::test]
async fn damaged_secret_is_counted_and_replaces_step_label() {
    let mut stage = Fixture::new(CaSource::Generated("belay-ca".to_owned())).await;
    let secret = secret();
    *stage.bundle.lock() = secret.bundle_pem();
    stage.controller.trust.set_secret(Some(Ok(secret.clone())));
    stage.reconcile().await;
    stage
        .controller
        .trust
        .set_secret(Some(Err("Secret belay-ca: damaged".to_owned())));
    for count in ["1", "2"] {
        stage.reconcile().await;
        assert_eq!(stage.failures("Damaged").as_deref(), Some(count));
    }
    assert_eq!(
        (stage.step("Publish"), stage.step(NO_STEP).as_deref()),
        (None, Some("1"))
    );
    assert!(!stage.has_ca_metric());
    stage.controller.trust.set_secret(Some(Ok(secret)));
    stage.reconcile().await;
    assert_eq!(
        (stage.step("Publish").as_deref(), stage.step(NO_STEP)),
        (Some("1"), None)
    );
}

#[tokio::test]
async fn forbidden_error_is_counted_and_keeps_step_label() {
    let mut stage = Fixture::new(CaSource::Generated("belay-ca".to_owned())).await;
    *stage.rejects_requests.lock() = true;
    stage.reconcile().await;
    assert_eq!(
        (
            stage.failures("Forbidden").as_deref(),
            stage.step("Create").as_deref()
        ),
        (Some("1"), Some("1"))
    );
}

#[tokio::test]
async fn unusable_ca_files_are_counted_by_reason() {
    let directory = TempDir::new();
    let mut stage = Fixture::new(CaSource::files(directory.path().to_owned())).await;
    stage.reconcile().await;
    assert_eq!(stage.failures("Unreadable").as_deref(), Some("1"));
    directory.write("ca.crt", &new_ca_pem());
    stage.reconcile().await;
    assert!(stage.has_ca_metric());
    directory.write("ca.crt", "nothing");
    stage.reconcile().await;
    assert_eq!(
        (stage.failures("Unusable").as_deref(), stage.has_ca_metric()),
        (Some("1"), false)
    );
}

#[tokio::test]
async fn losing_leadership_clears_ca_history() {
    let directory = TempDir::new();
    let (old, new, foreign) = (new_ca_pem(), new_ca_pem(), new_ca_pem());
    directory.write("ca.crt", &old);
    let mut stage = Fixture::new(CaSource::files(directory.path().to_owned())).await;
    assert!(bundle_equals(&stage.reconcile().await, &[&old]));
    directory.write("ca.crt", &new);
    assert!(
        bundle_equals(&stage.reconcile().await, &[&new, &old]),
        "the old CA came from ca.crt"
    );
    *stage.bundle.lock() = foreign.clone().into_bytes();
    assert!(
        bundle_equals(&stage.reconcile().await, &[&new, &old]),
        "the foreign CA did not come from ca.crt"
    );

    stage.leadership.lose();
    // Another leader removes the old CA in the meantime.
    *stage.bundle.lock() = new.clone().into_bytes();
    stage.reconcile().await;
    assert!(bundle_equals(&stage.bundle.lock(), &[&new]));
    stage.leadership.win();
    assert!(
        bundle_equals(&stage.reconcile().await, &[&new]),
        "CAs from an earlier leadership term are not restored"
    );
    // A new leader trusts the bundle that it finds.
    stage.leadership.lose();
    stage.reconcile().await;
    *stage.bundle.lock() = format!("{new}{old}").into_bytes();
    stage.leadership.win();
    assert!(bundle_equals(&stage.reconcile().await, &[&new, &old]));
}
