//! Runs the release build of `belay webhook` against a fake API server with any number of pods.
//!
//! The fake runs in this process, on the loopback interface. It serves paginated lists and idle watches. A real API
//! server takes minutes to populate, and its own work would affect the measurements.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use anyhow::Context as _;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use belay_client::clock::Clock;
use belay_client::testing::{ApiServer, RecordedRequest, Reply};
use belay_testing::TempDir;
use bytes::Bytes;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use webhook_certs::{CaSecret, plan};

use crate::cluster::{Size, node_json, pod_json, set_json};
use crate::memory::environment;
use crate::process::{Process, free_address};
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
    /// The CA of the webhook's certificate.
    pub(crate) ca: CertificateDer<'static>,
    server: ApiServer,
    _runtime: tokio::runtime::Runtime,
}

/// Pages of a list, or a single object, by path.
type Pages = BTreeMap<String, Vec<Bytes>>;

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
    /// Serves a cluster of this size, and the workloads.
    pub(crate) fn start(size: Size, workloads: &[Workload]) -> anyhow::Result<Self> {
        Self::with_pages(|ca| pages(size, workloads, ca))
    }

    /// Returns the number of requests since the last call.
    pub(crate) fn take_request_count(&self) -> usize {
        self.server.take_requests().len()
    }

    /// Serves the pages of each path.
    pub(crate) fn with_pages(pages: impl FnOnce(&CaSecret) -> Pages) -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?;
        let now = Clock::wall();
        let ca: CaSecret = plan(None, &[], now)
            .apply(None, "benchmark", now)?
            .context("no CA was generated")?;
        let pages = pages(&ca);
        let server = runtime.block_on(ApiServer::without_discovery(move |request| {
            respond(&pages, request)
        }));
        let address = server.address;
        let folder = TempDir::new();
        let kubeconfig = json!({"apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{"name": "c", "cluster": {"server": format!("http://{address}")}}],
            "users": [{"name": "c", "user": {}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}]});
        folder.write("kubeconfig", &kubeconfig.to_string());
        let config = json!({"certs": {"secretName": "belay-ca", "dnsNames": ["localhost"]},
            "webhookConfigurations": {"validating": "belay", "mutating": "belay"}, "deletionCost": {"enabled": true}});
        folder.write("config.yaml", &config.to_string());
        Ok(Self {
            folder,
            ca: CertificateDer::from_pem_slice(&ca.bundle_pem())?,
            server,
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
            .env("BELAY_LOG", "warn,belay_client::watch=error")
            .stdout(Stdio::null());
        let mut process = Process::start(&mut command)?;
        process.wait_until("the webhook is ready", || is_ready(admin).then_some(()))?;
        Ok(Webhook {
            process,
            port: listen.port(),
            admin,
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

fn pages(size: Size, workloads: &[Workload], ca: &CaSecret) -> Pages {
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
    let recorded = recorded_creation();
    let each = |object: fn(&Workload) -> &Value| workloads.iter().map(object).cloned();
    let full_pod = |pod| with_full_spec(pod, &recorded["request"]["object"]);
    let pods = (0..size.pods).map(|index| full_pod(pod_json(size, index)));
    let lists = [
        ("/api/v1/pods", list(pods.chain(each(|it| &it.pod)))),
        ("/api/v1/nodes", list((0..size.nodes()).map(node_json))),
        (
            "/apis/apps/v1/replicasets",
            list((0..size.nodes()).map(set_json).chain(each(|it| &it.set))),
        ),
        ("/apis/apps/v1/deployments", list(each(|it| &it.deployment))),
        (
            "/apis/belay.dev/v1alpha1/handoverpolicies",
            list(each(|it| &it.policy)),
        ),
        (
            "/apis/belay.dev/v1alpha1/evictionholds",
            list(each(|it| &it.hold)),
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

fn respond(pages: &Pages, request: &RecordedRequest) -> Reply {
    if request.query.contains_key("watch") {
        return Reply::IdleWatch;
    }

    let path = request
        .method_and_path
        .split(' ')
        .next_back()
        .unwrap_or_default();
    let page = request
        .query
        .get("continue")
        .and_then(|page| page.parse().ok());
    match (path, pages.get(path)) {
        (_, Some(pages)) => Reply::Text(pages[page.unwrap_or(0)].clone()),
        ("/apis", None) => {
            Reply::Json(json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": []}))
        }
        (_, None) => Reply::Json(
            json!({"kind": "List", "apiVersion": "v1", "metadata": {"resourceVersion": "1"}, "items": []}),
        ),
    }
}
