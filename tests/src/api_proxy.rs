//! An HTTP proxy in front of the API server that stops responding after a chosen write, so that a test can kill the
//! client at exactly that point. It can also reject writes, and count requests.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http::{Method, Request, Response, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::control_plane::client_from;
use crate::world::Cluster;

/// A running proxy. Dropping it closes its connections.
///
/// Of the writes, it counts only those whose number does not depend on timing. That excludes rejected writes, dry runs,
/// access reviews, and heartbeats, which change only the value of an annotation.
pub struct ApiProxy {
    kubeconfig: PathBuf,
    state: Arc<State>,
    _server: AbortOnDropHandle<()>,
}

struct State {
    upstream: kube::Client,
    write_limit: Option<usize>,
    rejection: Mutex<Option<Value>>,
    requests: AtomicUsize,
    writes: Mutex<Vec<String>>,
    /// Whether the latest patch removed an annotation, by path and key. The lock also serializes the writes.
    annotations: tokio::sync::Mutex<HashMap<(String, String), bool>>,
}

impl ApiProxy {
    /// Starts a proxy that authenticates with `kubeconfig`. The API server applies write number `write_limit`, but the
    /// client gets no response to it, and no later write is forwarded.
    ///
    /// # Errors
    /// If the kubeconfig is invalid, or the listener cannot be bound.
    pub async fn start(
        cluster: &Cluster,
        kubeconfig: &Path,
        write_limit: Option<usize>,
    ) -> anyhow::Result<Self> {
        let upstream = client_from(kubeconfig).await?;
        let listener =
            TcpListener::bind((cluster.network().local(cluster.network().allocate()?), 0)).await?;
        let address = listener.local_addr()?;
        let kubeconfig = cluster
            .control_plane()
            .work_dir()
            .join(format!("proxy-{}.kubeconfig", address.ip()));
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "proxy",
            "clusters": [{ "name": "proxy", "cluster": { "server": format!("http://{address}") } }],
            "contexts": [{ "name": "proxy", "context": { "cluster": "proxy", "user": "proxy" } }],
            "users": [{ "name": "proxy", "user": {} }],
        });
        std::fs::write(&kubeconfig, config.to_string())?;
        let annotations = tokio::sync::Mutex::default();
        let state = Arc::new(State {
            upstream,
            write_limit,
            rejection: Mutex::default(),
            requests: AtomicUsize::new(0),
            writes: Mutex::default(),
            annotations,
        });
        let server = AbortOnDropHandle::new(tokio::spawn(serve(listener, state.clone())));
        Ok(Self {
            kubeconfig,
            state,
            _server: server,
        })
    }

    /// Returns the path of a kubeconfig that connects to the proxy.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Responds to each write with this Status instead of forwarding it. `None` ends that.
    pub fn reject_writes(&self, status: Option<Value>) {
        *self.state.rejection.lock() = status;
    }

    /// Returns the number of all requests so far, including reads and every write. A watch is one request.
    pub fn requests(&self) -> usize {
        self.state.requests.load(Ordering::Relaxed)
    }

    /// Returns the method, path and body of each counted write so far.
    pub fn writes(&self) -> Vec<String> {
        self.state.writes.lock().clone()
    }
}

async fn serve(listener: TcpListener, state: Arc<State>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        // Nagle's algorithm can delay a streamed response by 40 ms.
        let _ = stream.set_nodelay(true);
        let state = state.clone();
        connections.spawn(async move {
            let service = service_fn(|request| state.forward(request));
            let _ = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .await;
        });
    }
}

impl State {
    async fn forward(&self, request: Request<Incoming>) -> anyhow::Result<Response<Body>> {
        self.requests.fetch_add(1, Ordering::Relaxed);

        let (mut head, body) = request.into_parts();
        head.headers.remove(header::HOST);
        head.headers.remove(header::ACCEPT_ENCODING);
        let (path, body) = (head.uri.path().to_owned(), body.collect().await?.to_bytes());
        let description = format!(
            "{} {} {}",
            head.method,
            head.uri,
            String::from_utf8_lossy(&body)
        );
        let is_dry_run = ["dryRun=All", r#""dryRun":["All"]"#]
            .iter()
            .any(|text| description.contains(text));
        let is_read_only = head.method == Method::GET || path.ends_with("reviews") || is_dry_run;
        let changes = annotation_changes(&body);
        let request = Request::from_parts(head, Body::from(body));
        if is_read_only {
            return Ok(self.upstream.send(request).await?);
        }
        if let Some(status) = &*self.rejection.lock() {
            let response = Response::builder().status(&*status["code"].to_string());
            return Ok(response.body(status.to_string().into_bytes().into())?);
        }

        let mut annotations = self.annotations.lock().await;
        self.block_at_limit().await;
        let (head, body) = self.upstream.send(request).await?.into_parts();
        let body = body.collect_bytes().await?;
        if head.status.is_success() {
            let mut is_heartbeat = changes.is_some();
            for (key, is_removed) in changes.into_iter().flatten() {
                is_heartbeat &=
                    annotations.insert((path.clone(), key), is_removed) == Some(is_removed);
            }
            if !is_heartbeat {
                self.writes.lock().push(description);
            }
        }
        self.block_at_limit().await;
        Ok(Response::from_parts(head, Body::from(body)))
    }

    async fn block_at_limit(&self) {
        if self.write_limit == Some(self.writes.lock().len()) {
            std::future::pending::<()>().await;
        }
    }
}

/// If a merge patch changes only annotations, returns their keys, and whether it removes each.
fn annotation_changes(body: &[u8]) -> Option<Vec<(String, bool)>> {
    let patch: Value = serde_json::from_slice(body).ok()?;
    let metadata = patch["metadata"].as_object()?;
    let changes = metadata
        .get("annotations")?
        .as_object()?
        .iter()
        .map(|(key, value)| (key.clone(), value.is_null()));
    let has_other_fields = patch.as_object()?.len() > 1
        || metadata
            .keys()
            .any(|key| !matches!(key.as_str(), "annotations" | "resourceVersion" | "uid"));
    (!has_other_fields).then(|| changes.collect())
}
