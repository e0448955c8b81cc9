//! Shared setup and assertions. Belay runs with `failurePolicy: Fail` on a dedicated cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::world::{Belay, Namespace, PodInfo, merge};
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use webhook_certs::secret::SecretData;
use webhook_certs::verify::verify;

use crate::certificates::hammer::ObservedCerts;
use crate::support::{SOON, protected_web};

/// Belay's namespace.
pub(crate) const SYSTEM: &str = "belay-system";

/// The DNS name that the API server uses to call the webhook.
pub(crate) const NAME: &str = "belay-webhook.belay-system.svc";

/// Timeout that covers twice the settle time of a new CA, on a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_mins(8);

/// Returns chart values that turn a failed webhook call into an error, merged with `overrides`. The timeouts are the
/// maximum, because these tests do not measure latency.
pub(crate) fn values(overrides: &Value) -> Value {
    let strict = json!({ "failurePolicy": "Fail", "timeoutSeconds": 10 });
    let mut values = json!({ "admission": { "eviction": strict, "podCreation": strict } });
    merge(&mut values, overrides);
    values
}

/// Creates a protected pod whose eviction is held.
pub(crate) async fn victim(ns: &Namespace) -> anyhow::Result<PodInfo> {
    ns.nodes(2).await?;
    Ok(protected_web(ns.web("web"), "").await?.1)
}

/// Creates Belay's namespace.
pub(crate) async fn system_namespace(ns: &Namespace) -> anyhow::Result<()> {
    ns.cluster()
        .kubectl(["create", "namespace", SYSTEM])
        .ok()
        .await
        .map(drop)
}

/// Returns the API for Secrets in Belay's namespace.
pub(crate) fn secrets(ns: &Namespace) -> Api<Secret> {
    Api::namespaced(ns.client(), SYSTEM)
}

/// Reads a Secret's data.
pub(crate) async fn read(ns: &Namespace, name: &str) -> anyhow::Result<SecretData> {
    let secret = secrets(ns).get(name).await?;
    Ok(secret
        .data
        .into_iter()
        .flatten()
        .map(|(key, value)| (key, value.0))
        .collect())
}

/// Creates a Secret, or replaces all of its data.
pub(crate) async fn write(ns: &Namespace, name: &str, data: SecretData) -> anyhow::Result<()> {
    let api = secrets(ns);
    let data = data
        .into_iter()
        .map(|(key, value)| (key, ByteString(value)))
        .collect();
    match api.get_opt(name).await? {
        Some(mut secret) => {
            secret.data = Some(data);
            api.replace(name, &PostParams::default(), &secret).await?;
        }
        None => {
            let mut secret = Secret {
                type_: Some("kubernetes.io/tls".to_owned()),
                data: Some(data),
                ..Secret::default()
            };
            secret.metadata.name = Some(name.to_owned());
            api.create(&PostParams::default(), &secret).await?;
        }
    }
    Ok(())
}

/// Writes one of a Secret's values.
pub(crate) async fn set(ns: &Namespace, name: &str, key: &str, value: &str) -> anyhow::Result<()> {
    let patch = Patch::Merge(json!({ "data": { key: ByteString(value.as_bytes().to_vec()) } }));
    secrets(ns)
        .patch(name, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}

/// Waits until every entry of both webhook configurations has exactly this `caBundle`.
pub(crate) async fn wait_for_bundle(
    ns: &Namespace,
    observed_certs: &ObservedCerts,
    bundle: &[u8],
) -> anyhow::Result<()> {
    ns.eventually(
        "every webhook entry has the expected caBundle",
        SOON,
        async || {
            let bundles = observed_certs.bundles();
            ensure!(!bundles.is_empty(), "no webhook entry was observed yet");
            let mismatched: Vec<_> = bundles
                .iter()
                .filter(|(_, actual)| actual != bundle)
                .map(|(entry, _)| entry)
                .collect();
            ensure!(
                mismatched.is_empty(),
                "{mismatched:?} have a different caBundle"
            );
            Ok(())
        },
    )
    .await
}

/// Waits until every replica serves a leaf that verifies against this bundle alone.
pub(crate) async fn wait_for_leaves_signed_by(
    ns: &Namespace,
    belay: &Belay,
    observed_certs: &ObservedCerts,
    bundle: &[u8],
) -> anyhow::Result<()> {
    ns.eventually(
        "every replica serves a leaf signed by the CA",
        PATIENCE,
        async || {
            for pod in belay.webhook_pods().await? {
                let chain = observed_certs
                    .leaf_of(&pod.name)
                    .with_context(|| format!("no handshake with {} yet", pod.name))?;
                verify(&chain, bundle, NAME, clock::now()).with_context(|| pod.name.clone())?;
            }
            Ok(())
        },
    )
    .await
}

/// Waits until every replica serves this certificate (PEM).
pub(crate) async fn wait_for_served_certificate(
    ns: &Namespace,
    belay: &Belay,
    observed_certs: &ObservedCerts,
    certificate: &[u8],
) -> anyhow::Result<()> {
    let certificate = CertificateDer::from_pem_slice(certificate)?;
    ns.eventually(
        "every replica serves the new certificate",
        PATIENCE,
        async || {
            for pod in belay.webhook_pods().await? {
                let chain = observed_certs
                    .leaf_of(&pod.name)
                    .with_context(|| format!("no handshake with {} yet", pod.name))?;
                ensure!(
                    chain.first() == Some(&certificate),
                    "{} serves a different certificate",
                    pod.name
                );
            }
            Ok(())
        },
    )
    .await
}

/// Waits until every entry of both webhook configurations trusts exactly these CAs (PEM), in any order.
pub(crate) async fn wait_for_trusted_cas(
    ns: &Namespace,
    observed_certs: &ObservedCerts,
    ca_pems: &[&str],
) -> anyhow::Result<()> {
    let expected = certificates(ca_pems.concat().as_bytes())?;
    ns.eventually(
        "every webhook configuration trusts these CAs",
        PATIENCE,
        async || {
            let bundles = observed_certs.bundles();
            ensure!(!bundles.is_empty(), "no webhook entry was observed yet");
            for (entry, bundle) in bundles {
                let actual = certificates(&bundle)?;
                ensure!(
                    actual == expected,
                    "{entry} trusts other CAs: has {}, expected {}",
                    actual.len(),
                    expected.len()
                );
            }
            Ok(())
        },
    )
    .await
}

fn certificates(pem: &[u8]) -> anyhow::Result<BTreeSet<Vec<u8>>> {
    CertificateDer::pem_slice_iter(pem)
        .map(|certificate| Ok(certificate?.to_vec()))
        .collect()
}

/// Runs `kubectl rollout restart` on the webhook, and waits for the rollout to complete.
pub(crate) async fn rolling_restart(ns: &Namespace) -> anyhow::Result<()> {
    let kubectl = async |args: &[&str]| {
        ns.cluster()
            .kubectl([&["-n", SYSTEM, "rollout"], args].concat())
            .ok()
            .await
    };
    kubectl(&["restart", "deployment/belay-webhook"]).await?;
    kubectl(&["status", "deployment/belay-webhook", "--timeout=180s"]).await?;
    Ok(())
}

/// Returns the time that is `age` in the past, in the format that the CA Secret uses.
pub(crate) fn ago(age: jiff::SignedDuration) -> String {
    Timestamp::to_string(&(clock::now() - age))
}
