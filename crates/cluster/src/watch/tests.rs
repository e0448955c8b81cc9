use std::sync::atomic::{AtomicUsize, Ordering};

use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::json;

use super::*;
use crate::testing::{ApiServer, Asked, Reply};

/// A sink that counts the lists it receives.
struct Lists(Arc<AtomicUsize>);

impl Sink<()> for Lists {
    fn replace(&mut self, _: Vec<()>) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }

    fn apply(&mut self, (): ()) {}

    fn delete(&mut self, (): ()) {}
}

#[tokio::test]
async fn a_watch_that_failed_once_and_then_says_nothing_is_not_taken_for_failing_for_ever() {
    let watches = AtomicUsize::new(0);
    let api = ApiServer::start(move |asked: &Asked| {
        let is_watch = asked.query.contains_key("watch");
        match (is_watch, if is_watch { watches.fetch_add(1, Ordering::SeqCst) } else { 0 }) {
            (false, _) => Reply::Json(json!({"kind": "ConfigMapList", "apiVersion": "v1",
                "metadata": {"resourceVersion": "1"}, "items": []})),
            (true, 0) => Reply::Status(500, "storage is (re)initializing"),
            (true, _) => Reply::Silence,
        }
    })
    .await;
    let (health, stop, lists) = (Health::new("things", Gauge::default()), CancellationToken::new(), Arc::default());
    let maps: Api<ConfigMap> = Api::all(api.client.clone());
    let sink = Lists(Arc::clone(&lists));
    let config = watcher::Config::default();
    let task = tokio::spawn(run(maps, config, |_| Some(()), sink, health.clone(), stop.clone()));
    while lists.load(Ordering::SeqCst) < 2 || health.is_failing() {
        tokio::task::yield_now().await;
    }
    assert!(health.is_synced() && health.persistent_error().is_none());
    stop.cancel();
    task.await.unwrap();
}

#[test]
fn pauses_grow_to_their_bound_and_stay_there() {
    let pauses: Vec<_> = backoff().take(20).collect();
    assert!(pauses[0] >= MIN_BACKOFF && pauses[0] <= MIN_BACKOFF * 2, "{pauses:?}");
    assert!(pauses[10..].iter().all(|pause| (MAX_BACKOFF..=MAX_BACKOFF * 2).contains(pause)), "{pauses:?}");
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_has_worked_is_not_refused_by_an_api_server_that_starts() {
    let health = Health::new("things", Gauge::default());
    health.note("missing permission", true);
    assert_eq!(health.refusal().as_deref(), Some("missing permission"), "the watch has never synced");
    health.synced();
    for _outage in 0..2 {
        health.note("connection refused", false);
        tokio::time::advance(2 * LASTING).await;
        health.note("missing permission", true);
        assert_eq!((health.refusal(), health.is_current()), (None, false));
        health.recovered();
    }
    health.note("missing permission", true);
    tokio::time::advance(LASTING).await;
    health.note("missing permission", true);
    assert_eq!(health.refusal().as_deref(), Some("missing permission"), "the permission was revoked");
}
