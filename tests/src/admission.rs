//! An admission webhook that the test itself serves.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use k8s_openapi::ByteString;
use serde_json::{Value, json};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

use crate::pki;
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
        Self::respond(ns, service, move |request| {
            let status = deny(request);
            async {
                let status = status.await;
                json!({"allowed": status.is_none(), "status": status})
            }
        })
        .await
    }

    /// Like [`Self::serve`], but `respond` returns the whole `response` except its UID.
    ///
    /// # Errors
    /// If the API server rejects the Service.
    pub async fn respond<F: Future<Output = Value> + Send + 'static>(
        ns: &Namespace,
        service: &str,
        respond: impl Fn(Value) -> F + Clone + Send + Sync + 'static,
    ) -> anyhow::Result<Self> {
        let certified =
            rcgen::generate_simple_self_signed([format!("{service}.{}.svc", ns.name())])?;
        let config = pki::server_config(&certified)?;
        let (acceptor, listener) = (
            TlsAcceptor::from(Arc::new(config)),
            ns.endpoint(service, 443).await?,
        );
        let server = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (acceptor, respond) = (acceptor.clone(), respond.clone());
                tokio::spawn(async move {
                    let Ok(stream) = acceptor.accept(stream).await else {
                        return;
                    };
                    let service = service_fn(move |request| review(request, respond.clone()));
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
        let client_config =
            json!({"service": {"namespace": ns.name(), "name": service}, "caBundle": ca_bundle});
        Ok(Self {
            client_config,
            _server: AbortOnDropHandle::new(server),
        })
    }
}

async fn review<F: Future<Output = Value>>(
    request: http::Request<Incoming>,
    respond: impl Fn(Value) -> F,
) -> anyhow::Result<http::Response<Full<Bytes>>> {
    let mut review: Value =
        serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    let uid = review["request"]["uid"].clone();
    let mut response = respond(review["request"].take()).await;
    response["uid"] = uid;
    let body = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response});
    Ok(http::Response::new(Full::new(Bytes::from(
        body.to_string(),
    ))))
}
