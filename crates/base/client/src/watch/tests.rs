use std::sync::atomic::{AtomicUsize, Ordering};

use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::json;

use super::*;
use crate::testing::{ApiServer, RecordedRequest, Reply};

/// A sink that counts the lists it receives.
struct ListCounter(Arc<AtomicUsize>);

impl Sink<()> for ListCounter {
    fn replace(&mut self, _: Vec<()>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }

    fn apply(&mut self, (): ()) {}

    fn delete(&mut self, (): ()) {}
}

#[tokio::test]
async fn silent_watch_recovers_after_one_failure() {
    let watches = AtomicUsize::new(0);
    let api = ApiServer::start(move |request: &RecordedRequest| {
        let is_watch = request.query.contains_key("watch");
        match (
            is_watch,
            if is_watch {
                watches.fetch_add(1, Ordering::SeqCst)
            } else {
                0
            },
        ) {
            (false, _) => Reply::Json(json!({"kind": "ConfigMapList", "apiVersion": "v1",
                "metadata": {"resourceVersion": "1"}, "items": []})),
            (true, 0) => Reply::Status(500, "storage is (re)initializing"),
            (true, _) => Reply::Hang,
        }
    })
    .await;
    let (health, stop, lists) = (
        Health::new("things", Gauge::default()),
        CancellationToken::new(),
        Arc::default(),
    );
    let maps: Api<ConfigMap> = Api::all(api.client.clone());
    let sink = ListCounter(Arc::clone(&lists));
    let config = watcher::Config::default();
    let task = tokio::spawn(run(
        maps,
        config,
        |_| Some(()),
        sink,
        health.clone(),
        stop.clone(),
    ));
    while lists.load(Ordering::SeqCst) < 2 || health.is_failing() {
        tokio::task::yield_now().await;
    }
    assert!(health.is_synced() && health.persistent_error().is_none());
    stop.cancel();
    task.await.unwrap();
}

#[test]
fn backoff_grows_to_maximum_and_stays_there() {
    let pauses: Vec<_> = backoff().take(20).collect();
    assert!(
        pauses[0] >= MIN_BACKOFF && pauses[0] <= MIN_BACKOFF * 2,
        "{pauses:?}"
    );
    assert!(
        pauses[10..]
            .iter()
            .all(|pause| (MAX_BACKOFF..=MAX_BACKOFF * 2).contains(pause)),
        "{pauses:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn synced_watch_ignores_brief_denial_during_api_server_start() {
    let health = Health::new("things", Gauge::default());
    health.report_error("missing permission", true);
    assert_eq!(
        health.access_error().as_deref(),
        Some("missing permission"),
        "the watch has never synced"
    );
    health.mark_synced();
    for _outage in 0..2 {
        health.report_error("connection refused", false);
        tokio::time::advance(2 * PERSISTENT_AFTER).await;
        health.report_error("missing permission", true);
        assert_eq!((health.access_error(), health.is_current()), (None, false));
        health.clear_error();
    }
    health.report_error("missing permission", true);
    tokio::time::advance(PERSISTENT_AFTER).await;
    health.report_error("missing permission", true);
    assert_eq!(
        health.access_error().as_deref(),
        Some("missing permission"),
        "the permission was revoked"
    );
}

#[tokio::test(start_paused = true)]
async fn list_waits_for_retry_after_and_is_not_abandoned() {
    for (requested, expected) in [(0, 0), (8, 8), (3600, MAX_RETRY_AFTER.as_secs())] {
        let (start, requests) = (Instant::now(), Arc::new(Mutex::new(Vec::new())));
        let log = Arc::clone(&requests);
        let server = tower::service_fn(move |_: http::Request<kube::client::Body>| {
            log.lock().push(start.elapsed().as_secs());
            let is_retry = log.lock().len() > 1;
            async move {
                if is_retry {
                    std::future::pending::<()>().await;
                }
                let status = json!({"code": 429, "details": {"retryAfterSeconds": requested}});
                http::Response::builder()
                    .status(429)
                    .body(status.to_string())
            }
        });
        let maps: Api<ConfigMap> = Api::all(Client::new(server, "default"));
        let (sink, health) = (
            ListCounter(Arc::default()),
            Health::new("things", Gauge::default()),
        );
        let watch = run(
            maps,
            watcher::Config::default(),
            |_| Some(()),
            sink,
            health,
            CancellationToken::new(),
        );
        tokio::time::timeout(Duration::from_mins(1), Box::pin(watch))
            .await
            .unwrap_err();
        assert_eq!(*requests.lock(), [0, expected]);
    }
}
