//! A fake API server on the loopback interface, for use with a real client.

#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "only tests call this code"
)]

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::response::{IntoResponse as _, Response};
use axum::serve::ListenerExt as _;
use belay_kube_rules::object::GroupKind;
use http::{HeaderValue, StatusCode, header};
use http_body_util::BodyExt as _;
use kube::{Client, Config};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::watch::discovery::{Resources, look_up};

/// A request that the server received.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RecordedRequest {
    /// Method and path.
    pub method_and_path: String,
    /// The decoded query parameters.
    pub query: BTreeMap<String, String>,
    /// The `Content-Type` header, or an empty string.
    pub content_type: String,
    /// The JSON body, or null.
    pub body: Value,
}

/// A response to send.
#[derive(Clone, Debug)]
pub enum Reply {
    /// HTTP 200 with this body.
    Json(Value),
    /// HTTP 200 with this JSON text.
    Text(Bytes),
    /// HTTP 200 with a body that never has an event.
    IdleWatch,
    /// A `Status` with this code and message.
    Status(u16, &'static str),
    /// A pod-not-found `Status`, with these warnings.
    NoSuchPod(Vec<String>),
    /// No response. The request hangs.
    Hang,
}

/// A kind that is served.
pub struct Kind {
    /// Group, version, kind, plural.
    names: [&'static str; 4],
    namespaced: bool,
}

impl Kind {
    /// Creates a cluster-scoped kind from its group, version, kind and plural.
    pub const fn cluster_scoped(names: [&'static str; 4]) -> Self {
        Self {
            names,
            namespaced: false,
        }
    }

    /// Creates a namespaced kind from its group, version, kind and plural.
    pub const fn namespaced(names: [&'static str; 4]) -> Self {
        Self {
            names,
            namespaced: true,
        }
    }
}

/// A fake API server that runs until it is dropped.
pub struct ApiServer {
    /// A client that is configured for this server.
    pub client: Client,
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<RecordedRequest>>>,
    task: JoinHandle<()>,
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl ApiServer {
    /// Starts a server that responds with `respond`. The server handles discovery itself, and serves `Runner` and the
    /// cluster-scoped `Pool` in `ci.example`, and `Set` in `apps`.
    pub async fn start(
        respond: impl Fn(&RecordedRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::serving(&[], respond).await
    }

    /// Starts a server that also serves these kinds.
    pub async fn serving(
        extra_kinds: &'static [Kind],
        respond: impl Fn(&RecordedRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::listen(Some(extra_kinds), respond).await
    }

    /// Starts a server that also passes the requests of discovery to `respond`.
    pub async fn without_discovery(
        respond: impl Fn(&RecordedRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::listen(None, respond).await
    }

    async fn listen(
        extra_kinds: Option<&'static [Kind]>,
        respond: impl Fn(&RecordedRequest) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let requests: Arc<Mutex<Vec<RecordedRequest>>> = Arc::default();
        let (log, responder) = (Arc::clone(&requests), Arc::new(respond));
        let router = Router::new().fallback(async move |request: Request| {
            let request = read(request).await;
            if let Some(kinds) = extra_kinds
                && let Some(document) = discovery(&request.method_and_path, kinds)
            {
                return encode(StatusCode::OK, &document);
            }
            log.lock().push(request.clone());
            match responder(&request) {
                Reply::Json(value) => encode(StatusCode::OK, &value),
                Reply::Text(json) => ([(header::CONTENT_TYPE, "application/json")], json).into_response(),
                Reply::IdleWatch => {
                    Body::from_stream(futures::stream::pending::<Result<Bytes, Infallible>>()).into_response()
                }
                Reply::Status(code, message) => {
                    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "metadata": {},
                        "code": code, "reason": reason(code), "message": message});
                    encode(StatusCode::from_u16(code).unwrap(), &status)
                }
                Reply::NoSuchPod(warnings) => {
                    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "metadata": {},
                        "code": 404, "reason": "NotFound", "message": "pods not found", "details": {"kind": "pods"}});
                    let mut response = encode(StatusCode::NOT_FOUND, &status);
                    let warnings = warnings.iter().map(|text| format!("299 - \"{text}\"").parse().unwrap());
                    response.headers_mut().extend(warnings.map(|warning| (header::WARNING, warning)));
                    response
                }
                Reply::Hang => std::future::pending().await,
            }
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        // Go servers also set TCP_NODELAY. If the socket is closed, the next read reports it.
        let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
        let task = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        let mut config = Config::new(format!("http://{address}").parse().unwrap());
        // Without this, every client parses the system's CA certificates, which it does not need for plain HTTP.
        config.root_cert = Some(Vec::new());
        // Match Belay's own client.
        config.default_retry = false;
        Self {
            client: Client::try_from(config).unwrap(),
            address,
            requests,
            task,
        }
    }

    /// Returns the requests received since the last call, except for discovery.
    pub fn take_requests(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut *self.requests.lock())
    }

    /// Looks up these kinds through discovery.
    pub async fn resources(&self, kinds: &[(&str, &str)]) -> Resources {
        let resources = Resources::default();
        for (group, kind) in kinds {
            let kind = GroupKind::new(group, kind);
            resources.set(&kind, look_up(&self.client, &kind).await.unwrap());
        }
        resources
    }
}

async fn read(request: Request) -> RecordedRequest {
    let (parts, body) = request.into_parts();
    let body: Bytes = body.collect().await.unwrap().to_bytes();
    let content_type = parts
        .headers
        .get(header::CONTENT_TYPE)
        .map(|kind| kind.to_str().unwrap())
        .unwrap_or_default();
    let query = parts
        .uri
        .query()
        .unwrap_or_default()
        .split('&')
        .filter_map(|pair| pair.split_once('='));
    RecordedRequest {
        method_and_path: format!("{} {}", parts.method, parts.uri.path()),
        query: query
            .map(|(key, value)| (key.to_owned(), decode(value)))
            .collect(),
        content_type: content_type.to_owned(),
        body: serde_json::from_slice(&body).unwrap_or_default(),
    }
}

/// Undoes percent-encoding.
fn decode(text: &str) -> String {
    percent_decode_str(&text.replace('+', " "))
        .decode_utf8()
        .unwrap()
        .into_owned()
}

fn encode(status: StatusCode, value: &Value) -> Response {
    let json = HeaderValue::from_static("application/json");
    (status, [(header::CONTENT_TYPE, json)], value.to_string()).into_response()
}

fn reason(code: u16) -> &'static str {
    match code {
        403 => "Forbidden",
        404 => "NotFound",
        409 => "Conflict",
        _ => "InternalError",
    }
}

/// Returns the response to a discovery request, or `None` for any other request.
fn discovery(method_and_path: &str, extra_kinds: &[Kind]) -> Option<Value> {
    let version = |group: &str, version: &str| json!({"groupVersion": format!("{group}/{version}"), "version": version});
    let resource = |kind: &str, plural: &str, namespaced: bool| {
        json!({"name": plural, "singularName": "", "kind": kind, "namespaced": namespaced,
            "verbs": ["get", "list", "watch", "delete"]})
    };
    let list = |group_version: &str, resources: Vec<Value>| json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": group_version, "resources": resources});
    let api_group = |[group, v, ..]: &[&str; 4]| {
        let others = extra_kinds
            .iter()
            .filter(|kind| kind.names[0] == *group && kind.names[1] != *v);
        let versions: Vec<_> = [*v]
            .into_iter()
            .chain(others.map(|kind| kind.names[1]))
            .map(|v| version(group, v))
            .collect();
        json!({"name": group, "versions": versions, "preferredVersion": version(group, v)})
    };
    let is_requested = |kind: &&Kind| {
        method_and_path.strip_prefix("GET /apis/")
            == Some(&format!("{}/{}", kind.names[0], kind.names[1]))
    };
    if let Some(Kind {
        names: [group, v, ..],
        ..
    }) = extra_kinds.iter().find(is_requested)
    {
        let kinds = extra_kinds.iter().filter(is_requested);
        let kinds = kinds.map(
            |Kind {
                 names: [_, _, kind, plural],
                 namespaced,
             }| resource(kind, plural, *namespaced),
        );
        return Some(list(&format!("{group}/{v}"), kinds.collect()));
    }
    Some(match method_and_path {
        "GET /apis" => {
            let known = [
                json!({"name": "ci.example", "versions": [version("ci.example", "v2"), version("ci.example", "v1")],
                    "preferredVersion": version("ci.example", "v2")}),
                api_group(&["apps", "v1", "", ""]),
            ];
            let groups: Vec<_> = known
                .into_iter()
                .chain(extra_kinds.iter().map(|kind| api_group(&kind.names)))
                .collect();
            json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups})
        }
        "GET /apis/ci.example/v2" => list(
            "ci.example/v2",
            vec![
                resource("Runner", "runners", true),
                resource("Runner", "runners/status", true),
            ],
        ),
        "GET /apis/ci.example/v1" => list(
            "ci.example/v1",
            vec![
                resource("Runner", "runners", true),
                resource("Pool", "pools", false),
            ],
        ),
        "GET /apis/apps/v1" => list("apps/v1", vec![resource("Set", "sets", true)]),
        "GET /api" => {
            json!({"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []})
        }
        "GET /api/v1" => list("v1", vec![resource("Pod", "pods", true)]),
        _ => return None,
    })
}
