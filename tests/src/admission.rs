//! A validating webhook served by the test itself, which allows or denies each write that it is registered for.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use k8s_openapi::ByteString;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::{Value, json};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use crate::world::Namespace;

/// A webhook server behind a Service in the test's namespace. It stops when dropped.
pub struct Webhook {
    /// `clientConfig` for its registration.
    pub client_config: Value,
    _server: AbortOnDropHandle<()>,
}

impl Webhook {
    /// Starts the server. `deny` receives the `request` of an AdmissionReview and returns a `status` to deny it, or
    /// `None` to allow it.
    ///
    /// # Errors
    /// If the API server rejects the Service.
    pub async fn serve<F: Future<Output = Option<Value>> + Send + 'static>(
        ns: &Namespace,
        service: &str,
        deny: impl Fn(Value) -> F + Clone + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let certified = rcgen::generate_simple_self_signed([format!("{service}.{}.svc", ns.name())])?;
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der()));
        let config = rustls::ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(vec![certified.cert.der().clone()], key)?;
        let (acceptor, listener) = (TlsAcceptor::from(Arc::new(config)), ns.endpoint(service, 443).await?);
        let server = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (acceptor, deny) = (acceptor.clone(), deny.clone());
                tokio::spawn(async move {
                    let Ok(stream) = acceptor.accept(stream).await else { return };
                    let service = service_fn(move |request| review(request, deny.clone()));
                    // The API server closes the connection when its own client disconnects.
                    drop(
                        hyper::server::conn::http1::Builder::new()
                            .serve_connection(TokioIo::new(stream), service)
                            .await,
                    );
                });
            }
        });
        let ca_bundle = ByteString(certified.cert.pem().into_bytes());
        let client_config = json!({"service": {"namespace": ns.name(), "name": service}, "caBundle": ca_bundle});
        Ok(Self { client_config, _server: AbortOnDropHandle::new(server) })
    }
}

async fn review<F: Future<Output = Option<Value>>>(
    request: http::Request<Incoming>,
    deny: impl Fn(Value) -> F,
) -> anyhow::Result<http::Response<Full<Bytes>>> {
    let mut review: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    let uid = review["request"]["uid"].clone();
    let status = deny(review["request"].take()).await;
    let response = json!({"uid": uid, "allowed": status.is_none(), "status": status});
    let body = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response});
    Ok(http::Response::new(Full::new(Bytes::from(body.to_string()))))
}
