//! Watched certificate state: the CA Secret, if Belay generates its own CA, and the CA bundle of each of Belay's
//! webhook configurations.
//!
//! The objects are watched by name, so RBAC can be limited to exactly these objects.

use std::sync::Arc;

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhook, MutatingWebhookConfiguration, ValidatingWebhook,
    ValidatingWebhookConfiguration, WebhookClientConfig,
};
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Api;
use kube::runtime::watcher;
use parking_lot::RwLock;
use tokio::sync::watch;
use webhook_certs::secret::SecretData;
use webhook_certs::{CaSecret, ConfigKind, Entry, LiveCaBundle};

use belay_client::watch::{Health, Sink, Watches};
use belay_config::{CertsMode, Config};

/// The observed CA Secret and CA bundles. Cheap to clone.
#[derive(Clone)]
pub struct Trust {
    state: WatchState,
    health: Vec<Health>,
}

/// The state that the watches write and `Trust` reads.
#[derive(Clone)]
struct WatchState {
    observed: Arc<RwLock<ObservedCerts>>,
    changed: watch::Sender<()>,
}

#[derive(Default)]
struct ObservedCerts {
    secret: Option<Result<CaSecret, String>>,
    validating: Vec<LiveCaBundle>,
    mutating: Vec<LiveCaBundle>,
}

impl Trust {
    /// Starts watching both webhook configurations and, if `certs.mode` is `Auto`, the CA's Secret.
    pub fn watch(watches: &Watches, namespace: &str, config: &Config) -> Self {
        let state = WatchState::new(ObservedCerts::default());
        let client = &watches.client;
        let by_name =
            |name: &str| watcher::Config::default().fields(&format!("metadata.name={name}"));
        let names = &config.webhook_configurations;
        let mut health = Vec::new();

        if config.certs.mode == CertsMode::Auto {
            health.push(watches.start(
                "Secret",
                Api::<Secret>::namespaced(client.clone(), namespace),
                by_name(&config.certs.secret_name),
                |secret| Some(parse_secret(secret)),
                SecretSink(state.clone()),
            ));
        }

        health.push(watches.start(
            "ValidatingWebhookConfiguration",
            Api::<ValidatingWebhookConfiguration>::all(client.clone()),
            by_name(&names.validating),
            |config| Some(validating_bundles(config)),
            BundleSink {
                state: state.clone(),
                kind: ConfigKind::Validating,
            },
        ));
        health.push(watches.start(
            "MutatingWebhookConfiguration",
            Api::<MutatingWebhookConfiguration>::all(client.clone()),
            by_name(&names.mutating),
            |config| Some(mutating_bundles(config)),
            BundleSink {
                state: state.clone(),
                kind: ConfigKind::Mutating,
            },
        ));

        Self { state, health }
    }

    /// Creates a cache that contains only these CA bundles.
    #[cfg(any(test, feature = "testing"))]
    pub fn with_bundles(bundles: Vec<LiveCaBundle>) -> Self {
        let certs = ObservedCerts {
            validating: bundles,
            ..ObservedCerts::default()
        };
        Self {
            state: WatchState::new(certs),
            health: Vec::new(),
        }
    }

    /// Simulates a change of the Secret.
    #[cfg(any(test, feature = "testing"))]
    pub fn set_secret(&self, secret: Option<Result<CaSecret, String>>) {
        self.state.change(|certs| certs.secret = secret);
    }

    /// Simulates a change of the CA bundles.
    #[cfg(any(test, feature = "testing"))]
    pub fn set_bundles(&self, bundles: Vec<LiveCaBundle>) {
        self.state.change(|certs| certs.validating = bundles);
    }

    /// Returns the parsed Secret or the reason why it is invalid. Returns `None` if it does not exist.
    pub fn secret(&self) -> Option<Result<CaSecret, String>> {
        self.state.observed.read().secret.clone()
    }

    /// Returns the CA bundle of each entry in Belay's webhook configurations.
    pub fn live_bundles(&self) -> Vec<LiveCaBundle> {
        let certs = self.state.observed.read();
        certs
            .validating
            .iter()
            .chain(&certs.mutating)
            .cloned()
            .collect()
    }

    /// Succeeds if every watch has completed its initial list.
    pub fn ready(&self) -> Result<(), String> {
        self.health.iter().try_for_each(Health::ready)
    }

    /// Subscribes to changes.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.state.changed.subscribe()
    }
}

impl WatchState {
    fn new(certs: ObservedCerts) -> Self {
        Self {
            observed: Arc::new(RwLock::new(certs)),
            changed: watch::Sender::new(()),
        }
    }

    fn change(&self, change: impl FnOnce(&mut ObservedCerts)) {
        change(&mut self.observed.write());
        self.changed.send_replace(());
    }
}

/// Parses the CA Secret.
pub fn parse_secret(secret: &Secret) -> Result<CaSecret, String> {
    let data: SecretData = secret
        .data
        .iter()
        .flatten()
        .map(|(key, value)| (key.clone(), value.0.clone()))
        .collect();

    CaSecret::parse(&data).map_err(|error| {
        let name = secret.metadata.name.as_deref().unwrap_or_default();
        format!("Secret {name}: {error}")
    })
}

/// Returns the CA bundle of each webhook in the configuration.
pub fn validating_bundles(config: &ValidatingWebhookConfiguration) -> Vec<LiveCaBundle> {
    let bundle_of = |webhook: &ValidatingWebhook| {
        live_bundle(
            ConfigKind::Validating,
            &config.metadata,
            &webhook.name,
            &webhook.client_config,
        )
    };
    config.webhooks.iter().flatten().map(bundle_of).collect()
}

/// Returns the CA bundle of each webhook in the configuration.
pub fn mutating_bundles(config: &MutatingWebhookConfiguration) -> Vec<LiveCaBundle> {
    let bundle_of = |webhook: &MutatingWebhook| {
        live_bundle(
            ConfigKind::Mutating,
            &config.metadata,
            &webhook.name,
            &webhook.client_config,
        )
    };
    config.webhooks.iter().flatten().map(bundle_of).collect()
}

fn live_bundle(
    kind: ConfigKind,
    config: &ObjectMeta,
    webhook: &str,
    client: &WebhookClientConfig,
) -> LiveCaBundle {
    LiveCaBundle {
        entry: Entry {
            kind,
            config: config.name.clone().unwrap_or_default(),
            webhook: webhook.to_owned(),
        },
        ca_bundle: client
            .ca_bundle
            .as_ref()
            .map(|bundle| bundle.0.clone())
            .unwrap_or_default(),
    }
}

struct SecretSink(WatchState);

impl Sink<Result<CaSecret, String>> for SecretSink {
    fn replace(&mut self, mut objects: Vec<Result<CaSecret, String>>) {
        self.0.change(|certs| certs.secret = objects.pop());
    }

    fn apply(&mut self, object: Result<CaSecret, String>) {
        self.0.change(|certs| certs.secret = Some(object));
    }

    fn delete(&mut self, _: Result<CaSecret, String>) {
        self.0.change(|certs| certs.secret = None);
    }
}

struct BundleSink {
    state: WatchState,
    kind: ConfigKind,
}

impl BundleSink {
    fn set(&self, bundles: Vec<LiveCaBundle>) {
        self.state.change(|certs| match self.kind {
            ConfigKind::Validating => certs.validating = bundles,
            ConfigKind::Mutating => certs.mutating = bundles,
        });
    }
}

impl Sink<Vec<LiveCaBundle>> for BundleSink {
    fn replace(&mut self, objects: Vec<Vec<LiveCaBundle>>) {
        self.set(objects.into_iter().flatten().collect());
    }

    fn apply(&mut self, object: Vec<LiveCaBundle>) {
        self.set(object);
    }

    fn delete(&mut self, _: Vec<LiveCaBundle>) {
        self.set(Vec::new());
    }
}
