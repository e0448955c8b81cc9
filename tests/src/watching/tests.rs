use std::convert::Infallible;
use std::sync::Arc;

use http::{Request, Response};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::client::Body;
use parking_lot::Mutex;
use serde_json::json;

use super::*;

/// Responds to lists with one ConfigMap and to watches with 410 Gone, and records each request.
fn serve_gone(requests: &Mutex<Vec<&'static str>>, request: &Request<Body>) -> Response<Body> {
    let is_watch = request
        .uri()
        .query()
        .is_some_and(|query| query.contains("watch=true"));
    requests
        .lock()
        .push(if is_watch { "watch" } else { "list" });
    let (code, body) = if is_watch {
        (
            410,
            json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure", "code": 410, "reason": "Expired" }),
        )
    } else {
        let item = json!({ "metadata": { "name": "a", "namespace": "ns", "uid": "1" } });
        let metadata = json!({ "resourceVersion": "5" });
        (
            200,
            json!({ "kind": "ConfigMapList", "apiVersion": "v1", "metadata": metadata, "items": [item] }),
        )
    };
    let response = Response::builder()
        .status(code)
        .body(Body::from(body.to_string().into_bytes()));
    response.expect("the status and body are valid")
}

#[test]
fn watch_relists_after_410_gone() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .unwrap();
    let requests = Arc::new(Mutex::new(Vec::new()));
    runtime.block_on(async {
        let recorded = requests.clone();
        let service = tower::service_fn(move |request| {
            let response = serve_gone(&recorded, &request);
            async move { Ok::<_, Infallible>(response) }
        });
        let api: Api<ConfigMap> = Api::all(kube::Client::new(service, "default"));
        let mut changes = std::pin::pin!(changes(api, watcher::Config::default()));
        let mut synced = 0;
        while synced < 2 {
            if let Some(Change::Synced) = changes.next().await {
                synced += 1;
            }
        }
    });
    assert_eq!(*requests.lock(), ["list", "watch", "list"]);
}

fn key(name: &str, uid: &str) -> Key {
    Key {
        namespace: "ns".into(),
        name: name.into(),
        uid: uid.into(),
    }
}

#[test]
fn object_missing_from_a_later_list_is_gone() {
    let mut known = KnownObjects::default();
    known.begin_list();
    assert_eq!(known.observe(key("a", "1")), None);
    assert_eq!(known.observe(key("b", "2")), None);
    assert_eq!(known.end_list(), []);
    known.begin_list();
    known.observe(key("b", "2"));
    assert_eq!(known.end_list(), [key("a", "1")]);
}

#[test]
fn same_name_with_new_uid_means_the_old_object_is_gone() {
    let mut known = KnownObjects::default();
    known.observe(key("a", "1"));
    assert_eq!(known.observe(key("a", "1")), None);
    assert_eq!(known.observe(key("a", "2")), Some(key("a", "1")));
    known.forget(&key("a", "1"));
    known.begin_list();
    assert_eq!(
        known.end_list(),
        [key("a", "2")],
        "a late deletion of the old UID must not remove the new object"
    );
}

#[test]
fn backoff_is_capped_at_one_second() {
    let delays: Vec<u128> = (1..=7)
        .map(|failures| backoff(failures).as_millis())
        .collect();
    assert_eq!(delays, [50, 100, 200, 400, 800, 1000, 1000]);
    assert_eq!(backoff(u32::MAX), MAX_BACKOFF);
}
