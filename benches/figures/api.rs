//! Runs the `dist` build of `belay webhook` against a fake API server with any number of pods.
//!
//! The fake runs in this process, on the loopback interface. It serves paginated lists and idle watches. A real API
//! server takes minutes to populate, and its own work would affect the measurements.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use axum::serve::ListenerExt as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use belay_cluster::clock::Clock;
use bytes::Bytes;
use http::{HeaderValue, header};
use serde_json::{Value, json};
use webhook_certs::{CaSecret, plan};

use crate::cluster::{Size, node_json, pod_json, set_json};
use crate::memory::environment;
use crate::process::{Process, TempDir, free_address};
use crate::reviews::{Workload, recorded_creation};

/// The page size that kube requests.
const PAGE: usize = 500;

/// The environment variable that selects another `belay` binary to measure.
const BINARY_VAR: &str = "BELAY_BIN";

/// Returns the `belay` binary to measure.
pub(crate) fn binary() -> std::ffi::OsString {
    std::env::var_os(BINARY_VAR).unwrap_or(env!("CARGO_BIN_EXE_belay").into())
}

pub(crate) struct FakeApiServer {
    pub(crate) folder: TempDir,
    store: Arc<Store>,
    _runtime: tokio::runtime::Runtime,
}

/// The fake API server's state.
#[derive(Default)]
struct Store {
    request_count: AtomicUsize,
    /// Pages of a list, or a single object, by path.
    pages: BTreeMap<String, Vec<Bytes>>,
}

/// A webhook that has become ready.
pub(crate) struct Webhook {
    pub(crate) process: Process,
    admin: SocketAddr,
}

impl Webhook {
    pub(crate) fn is_ready(&self) -> bool {
        is_ready(self.admin)
    }
}

impl FakeApiServer {
    pub(crate) fn start(size: Size) -> anyhow::Result<Self> {
        Self::with_pages(|ca| pages(size, ca))
    }

    pub(crate) fn request_count(&self) -> usize {
        self.store.request_count.load(Ordering::Relaxed)
    }

    /// Serves the pages of each path.
    pub(crate) fn with_pages(
        pages: impl FnOnce(&CaSecret) -> BTreeMap<String, Vec<Bytes>>,
    ) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?;
        let now = Clock::wall();
        let ca: CaSecret = plan(None, &[], now)
            .apply(None, "benchmark", now)?
            .context("no CA was generated")?;
        let store = Arc::new(Store {
            pages: pages(&ca),
            ..Store::default()
        });
        let router = Router::new().fallback({
            let store = Arc::clone(&store);
            move |request: Request| std::future::ready(respond(&store, &request))
        });
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?;
        // Go servers also set TCP_NODELAY. If the socket is closed, the next read reports it.
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        runtime.spawn(async move { axum::serve(listener, router).await });
        let folder = TempDir::new("api")?;
        let kubeconfig = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{"name": "c", "cluster": {"server": format!("http://{address}")}}],
            "users": [{"name": "c", "user": {}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}]});
        folder.write("kubeconfig", kubeconfig.to_string())?;
        let config = json!({"certs": {"secretName": "belay-ca", "dnsNames": ["localhost"]},
            "webhookConfigurations": {"validating": "belay", "mutating": "belay"}, "deletionCost": {"enabled": true}});
        folder.write("config.yaml", config.to_string())?;
        Ok(Self {
            folder,
            store,
            _runtime: runtime,
        })
    }

    pub(crate) fn start_webhook(&self) -> anyhow::Result<Webhook> {
        let (listen, admin) = (free_address()?, free_address()?);
        let mut command = Command::new(binary());
        command
            .arg("webhook")
            .envs(environment())
            .env("KUBECONFIG", self.folder.path().join("kubeconfig"))
            .env("BELAY_CONFIG", self.folder.path().join("config.yaml"))
            .env("BELAY_LISTEN", listen.to_string())
            .env("BELAY_ADMIN_LISTEN", admin.to_string())
            .env("BELAY_LOG", "warn,belay_cluster::watch=error")
            .stdout(Stdio::null());
        let mut process = Process::start(&mut command)?;
        process.wait_until("the webhook is ready", || is_ready(admin).then_some(()))?;
        Ok(Webhook { process, admin })
    }
}

fn is_ready(admin: SocketAddr) -> bool {
    get(admin, "/readyz").is_ok_and(|text| text.starts_with("HTTP/1.1 200"))
}

/// Returns the head and the body of the response.
pub(crate) fn get(address: SocketAddr, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(
        format!("GET {path} HTTP/1.1\r\nHost: belay\r\nConnection: close\r\n\r\n").as_bytes(),
    )?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

fn pages(size: Size, ca: &CaSecret) -> BTreeMap<String, Vec<Bytes>> {
    let encode = |bytes: &[u8]| BASE64_STANDARD.encode(bytes);
    let data: BTreeMap<_, _> = ca
        .to_data()
        .iter()
        .map(|(key, value)| (key.clone(), encode(value)))
        .collect();
    let secret = json!({"metadata": {"name": "belay-ca", "namespace": "belay-system", "uid": "s"}, "data": data});
    let webhook_configuration = |name: &str| {
        json!({"metadata": {"name": "belay", "uid": name}, "webhooks": [{"name": format!("{name}.belay.dev"),
            "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": {"caBundle": encode(&ca.bundle_pem())}}]})
    };
    let (workload, recorded) = (Workload::new(), recorded_creation());
    let full_pod = |pod| with_full_spec(pod, &recorded["request"]["object"]);
    let pods = (0..size.pods).map(|index| full_pod(pod_json(size, index)));
    let lists = [
        ("/api/v1/pods", list(pods.chain([workload.pod]))),
        ("/api/v1/nodes", list((0..size.nodes()).map(node_json))),
        (
            "/apis/apps/v1/replicasets",
            list((0..size.nodes()).map(set_json).chain([workload.set])),
        ),
        ("/apis/apps/v1/deployments", list([workload.deployment])),
        (
            "/apis/belay.dev/v1alpha1/handoverpolicies",
            list([workload.policy]),
        ),
        (
            "/apis/belay.dev/v1alpha1/evictionholds",
            list([workload.hold]),
        ),
        ("/api/v1/namespaces/belay-system/secrets", list([secret])),
        (
            "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
            list([webhook_configuration("validating")]),
        ),
        (
            "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations",
            list([webhook_configuration("mutating")]),
        ),
    ];
    lists
        .into_iter()
        .map(|(path, pages)| (path.to_owned(), pages))
        .collect()
}

pub(crate) fn list(objects: impl IntoIterator<Item = Value>) -> Vec<Bytes> {
    let (mut objects, mut pages) = (objects.into_iter().peekable(), Vec::new());
    while objects.peek().is_some() {
        let items: Vec<_> = objects.by_ref().take(PAGE).collect();
        let continue_token = if objects.peek().is_some() {
            (pages.len() + 1).to_string()
        } else {
            String::new()
        };
        let kind = format!("{}List", items[0]["kind"].as_str().unwrap_or_default());
        let version = items[0]["apiVersion"].as_str().unwrap_or("v1");
        let mut page = json!({"kind": kind, "apiVersion": version,
            "metadata": {"resourceVersion": "1", "continue": continue_token}});
        page["items"] = Value::Array(items);
        pages.push(page.to_string().into());
    }
    pages
}

/// Adds the fields that decisions do not read. They make up most of a pod's size on the wire.
fn with_full_spec(mut pod: Value, recorded: &Value) -> Value {
    let node = pod["spec"]["nodeName"].take();
    pod["spec"] = recorded["spec"].clone();
    pod["spec"]["nodeName"] = node;
    pod["metadata"]["managedFields"] = recorded["metadata"]["managedFields"].clone();
    pod
}

fn respond(store: &Store, request: &Request) -> Response {
    store.request_count.fetch_add(1, Ordering::Relaxed);
    let (path, query) = (
        request.uri().path(),
        request.uri().query().unwrap_or_default(),
    );
    let query_param = |key: &str| {
        query
            .split('&')
            .find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
    };
    if matches!(query_param("watch"), Some("true" | "1")) {
        let no_events = futures::stream::pending::<Result<Bytes, Infallible>>();
        return Body::from_stream(no_events).into_response();
    }
    let page: usize = query_param("continue")
        .and_then(|page| page.parse().ok())
        .unwrap_or_default();
    let body = match (path, store.pages.get(path)) {
        ("/apis", None) => {
            Bytes::from_static(br#"{"kind":"APIGroupList","apiVersion":"v1","groups":[]}"#)
        }
        (_, Some(pages)) => pages.get(page).cloned().unwrap_or_default(),
        (_, None) => Bytes::from_static(
            br#"{"kind":"List","apiVersion":"v1","metadata":{"resourceVersion":"1"},"items":[]}"#,
        ),
    };
    (
        [(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        )],
        body,
    )
        .into_response()
}
