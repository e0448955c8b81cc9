//! Runs the `dist` build of `belay webhook` against a fake API server with any number of pods.
//!
//! The fake runs in this process, on the loopback interface. It serves paginated lists and idle watches. A real API
//! server takes minutes to populate, and its own work would affect the measurements.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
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
use jiff::Timestamp;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use tokio::sync::Notify;
use webhook_certs::{CaSecret, plan};

use crate::cluster::{Size, node_json, pod_json, set_json};
use crate::memory::environment;
use crate::process::{Process, TempDir, free_address};
use crate::reviews::{Workload, recorded_creation, unbound_pod};

/// The page size that kube requests.
const PAGE: usize = 500;

const PODS: &str = "/api/v1/pods";

/// Pods per page that change between two lists: 1% of the pods change while the watch is down.
const CHANGED_PER_PAGE: usize = 5;

/// The environment variable that selects another `belay` binary to measure.
const BINARY_VAR: &str = "BELAY_BIN";

/// Returns the `belay` binary to measure.
pub(crate) fn binary() -> std::ffi::OsString {
    std::env::var_os(BINARY_VAR).unwrap_or(env!("CARGO_BIN_EXE_belay").into())
}

/// The API server's response to a watch whose resource version has expired.
const GONE: &str = concat!(
    r#"{"type":"ERROR","object":{"kind":"Status","apiVersion":"v1","status":"Failure","#,
    r#""message":"too old resource version","reason":"Expired","code":410}}"#,
    "\n"
);

pub(crate) struct FakeApiServer {
    pub(crate) folder: TempDir,
    /// The CA that signs the webhook's certificate.
    pub(crate) ca_certificate: CertificateDer<'static>,
    store: Arc<Store>,
    _runtime: tokio::runtime::Runtime,
}

/// The fake API server's state.
#[derive(Default)]
struct Store {
    request_count: AtomicUsize,
    /// Pages of a list, or a single object, by path.
    pages: BTreeMap<String, Vec<Bytes>>,
    /// The pages that every second pod list returns.
    changed_pod_pages: Vec<Bytes>,
    /// The number of pod lists started.
    pod_list_count: AtomicUsize,
    /// Expires the pod watch.
    expire: Notify,
    /// Start times of the last pod list and of the watch after it. The watch starts once the list is processed.
    relist_times: Mutex<(Option<Timestamp>, Option<Timestamp>)>,
}

/// A webhook that has become ready.
pub(crate) struct Webhook {
    pub(crate) process: Process,
    pub(crate) port: u16,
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

    /// Serves the pages of each path. They must include the pods.
    pub(crate) fn with_pages(
        pages: impl FnOnce(&CaSecret) -> BTreeMap<String, Vec<Bytes>>,
    ) -> anyhow::Result<Self> {
        // One thread sends pages while the other serves live pod reads.
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?;
        let now = Clock::wall();
        let ca: CaSecret = plan(None, &[], now)
            .apply(None, "benchmark", now)?
            .context("no CA was generated")?;
        let pages = pages(&ca);
        let changed_pod_pages = pages[PODS]
            .iter()
            .map(|page| with_unready_pods(page))
            .collect::<anyhow::Result<_>>()?;
        let store = Arc::new(Store {
            pages,
            changed_pod_pages,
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
            ca_certificate: CertificateDer::from_pem_slice(&ca.bundle_pem())?,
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
            .env("BELAY_LOG", "warn,belay::cluster::watch=error")
            .stdout(Stdio::null());
        let mut process = Process::start(&mut command)?;
        process.wait_until("the webhook is ready", || is_ready(admin).then_some(()))?;
        Ok(Webhook {
            process,
            port: listen.port(),
            admin,
        })
    }

    /// Forces the webhook to re-list all pods, and returns the time span of the list.
    pub(crate) fn relist(&self, webhook: &mut Webhook) -> anyhow::Result<Range<Timestamp>> {
        *self.store.relist_times.lock() = (None, None);
        self.store.expire.notify_one();
        webhook.process.wait_until("the pods are re-listed", || {
            let (list, watch) = *self.store.relist_times.lock();
            Some(list?..watch?)
        })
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
    let unbound = full_pod(unbound_pod(size));
    let path_of = |group: &str, resource: &str, object: &Value| {
        let [namespace, name] =
            ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or_default());
        (
            format!("{group}/namespaces/{namespace}/{resource}/{name}"),
            vec![Bytes::from(object.to_string())],
        )
    };
    let hold = path_of("/apis/belay.dev/v1alpha1", "evictionholds", &workload.hold);
    let objects = [
        path_of("/api/v1", "pods", &unbound),
        (format!("{}/status", hold.0), hold.1.clone()),
        hold,
    ];
    let lists = [
        (PODS, list(pods.chain([workload.pod, unbound]))),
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
        .chain(objects)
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

/// Marks some pods of a page as not ready. Skips the last page, which has the pods that the requests refer to.
fn with_unready_pods(page: &[u8]) -> anyhow::Result<Bytes> {
    let page = std::str::from_utf8(page)?;
    let count = if page.contains(r#""continue":"""#) {
        0
    } else {
        CHANGED_PER_PAGE
    };
    Ok(page
        .replacen(r#""status":"True""#, r#""status":"False""#, count)
        .into())
}

/// Adds the fields that decisions do not read. They make up most of a pod's size on the wire.
fn with_full_spec(mut pod: Value, recorded: &Value) -> Value {
    let node = pod["spec"]["nodeName"].take();
    pod["spec"] = recorded["spec"].clone();
    pod["spec"]["nodeName"] = node;
    pod["metadata"]["managedFields"] = recorded["metadata"]["managedFields"].clone();
    pod
}

fn respond(store: &Arc<Store>, request: &Request) -> Response {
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
        return watch(Arc::clone(store), path == PODS);
    }
    let page: usize = query_param("continue")
        .and_then(|page| page.parse().ok())
        .unwrap_or_default();
    if path == PODS && page == 0 {
        *store.relist_times.lock() = (Some(Clock::wall()), None);
        store.pod_list_count.fetch_add(1, Ordering::Relaxed);
    }
    let body = match (path, store.pages.get(path)) {
        ("/apis", None) => {
            Bytes::from_static(br#"{"kind":"APIGroupList","apiVersion":"v1","groups":[]}"#)
        }
        (PODS, _)
            if store
                .pod_list_count
                .load(Ordering::Relaxed)
                .is_multiple_of(2) =>
        {
            store
                .changed_pod_pages
                .get(page)
                .cloned()
                .unwrap_or_default()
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

fn watch(store: Arc<Store>, is_pod_watch: bool) -> Response {
    if !is_pod_watch {
        return Body::from_stream(futures::stream::pending::<Result<Bytes, Infallible>>())
            .into_response();
    }
    store.relist_times.lock().1 = Some(Clock::wall());
    let gone = async move {
        store.expire.notified().await;
        Ok::<_, Infallible>(GONE)
    };
    Body::from_stream(futures::stream::once(gone)).into_response()
}
