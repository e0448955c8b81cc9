//! An HTTP proxy in front of the API server that counts requests, and can reject writes or fall silent.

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
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use crate::control_plane::client_from;
use crate::world::Cluster;

/// A running proxy. Dropping it closes its connections.
pub struct ApiProxy {
    kubeconfig: PathBuf,
    state: Arc<State>,
    _server: AbortOnDropHandle<()>,
}

struct State {
    upstream: kube::Client,
    rejection: Mutex<Option<Value>>,
    requests: AtomicUsize,
    is_silent: watch::Sender<bool>,
}

impl ApiProxy {
    /// Starts a proxy that authenticates with `kubeconfig`.
    ///
    /// # Errors
    /// If the kubeconfig is invalid, or the listener cannot be bound.
    pub async fn start(cluster: &Cluster, kubeconfig: &Path) -> anyhow::Result<Self> {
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
        let state = Arc::new(State {
            upstream,
            rejection: Mutex::default(),
            requests: AtomicUsize::new(0),
            is_silent: watch::Sender::new(false),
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

    /// Keeps the connections open without reading or writing. They are closed when the silence ends.
    pub fn set_silent(&self, is_silent: bool) {
        self.state.is_silent.send_replace(is_silent);
    }

    /// Returns the number of all requests so far, including reads and every write. A watch is one request.
    pub fn requests(&self) -> usize {
        self.state.requests.load(Ordering::Relaxed)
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
            let mut connection = std::pin::pin!(
                hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service)
            );
            let mut silence = state.is_silent.subscribe();
            tokio::select! {
                biased;
                _ = silence.wait_for(|is_silent| *is_silent) => {}
                _ = &mut connection => return,
            }
            let _ = silence.wait_for(|is_silent| !is_silent).await;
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

        if !is_read_only && let Some(status) = &*self.rejection.lock() {
            let response = Response::builder().status(&*status["code"].to_string());
            return Ok(response.body(status.to_string().into_bytes().into())?);
        }
        Ok(self
            .upstream
            .send(Request::from_parts(head, Body::from(body)))
            .await?)
    }
}
