//! Calls individual webhook replicas directly, bypassing the API server, because their caches can differ.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::admissionregistration::v1::ValidatingWebhookConfiguration;
use kube::Api;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::belay::{Belay, WEBHOOK_PORT};
use super::namespace::Namespace;

/// The DNS name in the webhook's certificate.
const NAME: &str = "belay-webhook.belay-system.svc";

/// A TLS client that connects to webhook replicas as the API server does.
#[derive(Clone)]
pub struct ReplicaClient(TlsConnector);

impl ReplicaClient {
    /// Creates a client that trusts the `caBundle` in the webhook configuration.
    ///
    /// # Errors
    /// If the webhook configuration has no valid `caBundle`.
    pub async fn from_ca_bundle(ns: &Namespace) -> anyhow::Result<Self> {
        let configurations: Api<ValidatingWebhookConfiguration> = Api::all(ns.client());
        let mut entries = configurations
            .get("belay")
            .await?
            .webhooks
            .into_iter()
            .flatten();
        let bundle = entries
            .next()
            .and_then(|entry| entry.client_config.ca_bundle);
        let bundle = bundle.context("the webhook configuration has no caBundle")?;
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(&bundle.0) {
            roots.add(certificate.context("a certificate of the caBundle")?)?;
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self(TlsConnector::from(Arc::new(config))))
    }

    /// Performs the TLS handshake on a connection.
    ///
    /// # Errors
    /// If the certificate is not trusted, or the connection closes.
    pub async fn handshake(&self, stream: TcpStream) -> anyhow::Result<TlsStream<TcpStream>> {
        Ok(self.0.connect(ServerName::try_from(NAME)?, stream).await?)
    }

    /// Sends an eviction review to a replica, and returns the response text.
    ///
    /// # Errors
    /// If the connection fails.
    pub async fn review_eviction(
        &self,
        address: SocketAddr,
        ns: &Namespace,
        pod: &str,
        dry_run: bool,
    ) -> anyhow::Result<String> {
        let review = json!({
            "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
            "request": {
                "uid": "0", "namespace": ns.name(), "name": pod, "dryRun": dry_run,
                "userInfo": {"username": "belay-admin"},
                "object": {"metadata": {"namespace": ns.name(), "name": pod}},
            },
        })
        .to_string();
        let request = format!(
            "{}content-length: {}\r\nconnection: close\r\n\r\n{review}",
            eviction_head(),
            review.len()
        );
        let mut stream = self.handshake(TcpStream::connect(address).await?).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    }
}

/// Returns the request line and first headers of an eviction review.
pub fn eviction_head() -> String {
    format!(
        "POST /validate/eviction HTTP/1.1\r\nhost: {NAME}\r\ncontent-type: application/json\r\n"
    )
}

impl Belay {
    /// Returns the addresses of all webhook replicas.
    ///
    /// # Errors
    /// If there are none, or a replica has no IPv4 address yet.
    pub async fn replicas(&self, ns: &Namespace) -> anyhow::Result<Vec<SocketAddr>> {
        let pods = self.webhook_pods().await?;
        ensure!(!pods.is_empty(), "there are no webhook replicas");
        pods.iter()
            .map(|pod| ns.cluster().resolve(&pod.address, WEBHOOK_PORT))
            .collect()
    }
}
