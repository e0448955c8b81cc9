//! Tests single reconciles against a mock API server that stores one Eviction.

use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use belay_holds::lifecycle;
use belay_holds::view::hold::{HoldReason, hold_name};
use belay_writes::testing::leading_applier;
use jiff::SignedDuration;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use serde_json::{Value, json};

use super::*;
use belay_cache::index::{BusyPodSink, Index, IndexSink, Policy, PolicyTarget};
use belay_cache::subset::{DeploymentSubset, PodSubset, ReplicaSetSubset};
use belay_cache::{project, testing};
use belay_client::testing::{ApiServer, RecordedRequest, Reply};
use belay_client::watch::Sink as _;

const RULES: &str = "
- name: plain
  podSelector: {matchLabels: {app: plain}}
  states: [{state: Busy, when: has(pod.metadata.annotations.work)}]
";

const CREATE: &str = "POST /apis/belay.dev/v1alpha1/namespaces/shop/evictionholds";
const DELETE: &str = "DELETE /apis/belay.dev/v1alpha1/namespaces/shop/evictionholds/web-1-p";
const NOTE: &str = "PATCH /apis/belay.dev/v1alpha1/namespaces/shop/evictionholds/web-1-p/status";
const RESPOND: &str = "PATCH /apis/lifecycle.k8s.io/v1alpha1/namespaces/shop/evictions/e/status";
const GET_POD: &str = "GET /api/v1/namespaces/shop/pods/web-1";

/// The Eviction and the pod stored in the mock API server.
#[derive(Clone)]
struct Stored {
    eviction: Arc<Mutex<Value>>,
    pod: Arc<Mutex<Value>>,
    /// Whether requests to create a hold are denied.
    rejects_holds: Arc<AtomicBool>,
}

impl Stored {
    fn respond(&self, request: &RecordedRequest) -> Reply {
        match request.method_and_path.as_str() {
            CREATE if self.rejects_holds.load(Ordering::Relaxed) => {
                Reply::Status(403, "exceeded quota")
            }
            CREATE => Reply::Json(request.body.clone()),
            DELETE => Reply::Json(
                json!({"kind": "Status", "apiVersion": "v1", "status": "Success", "metadata": {}}),
            ),
            NOTE => Reply::Json(hold("2", &json!({}))),
            GET_POD => Reply::Json(self.pod.lock().clone()),
            RESPOND => {
                let mut eviction = self.eviction.lock();
                if eviction["metadata"]["resourceVersion"]
                    != request.body["metadata"]["resourceVersion"]
                {
                    return Reply::Status(409, "the object has been modified");
                }
                // Mimic a strategic merge patch, which merges entries by name.
                let belay_status = request.body["status"]["responders"][0].clone();
                json_patch::merge(&mut eviction["status"]["responders"][1], &belay_status);
                let version: u64 = eviction["metadata"]["resourceVersion"]
                    .as_str()
                    .unwrap()
                    .parse()
                    .unwrap();
                eviction["metadata"]["resourceVersion"] = json!((version + 1).to_string());
                Reply::Json(eviction.clone())
            }
            _ => Reply::Status(403, "unexpected request"),
        }
    }
}

struct Fixture {
    api: ApiServer,
    stored: Stored,
    controller: Controller,
}

fn key() -> PodKey {
    PodKey::new("shop", "web-1")
}

fn ago(seconds: i64) -> Timestamp {
    Clock::wall()
        .saturating_sub(SignedDuration::from_secs(seconds))
        .unwrap()
}

fn pod(app: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "shop", "name": "web-1", "uid": "p", "resourceVersion": "1",
            "creationTimestamp": ago(3600), "labels": {"app": app, "pod-template-hash": "h"}, "annotations": {},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-h", "uid": "r",
                "controller": true}]},
        "spec": {"nodeName": "node-1"},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": ago(3600)}]},
    })
}

fn eviction() -> Value {
    json!({
        "apiVersion": "lifecycle.k8s.io/v1alpha1", "kind": "Eviction",
        "metadata": {"namespace": "shop", "name": "e", "uid": "eu", "resourceVersion": "1"},
        "spec": {"target": {"pod": {"name": "web-1", "uid": "p"}}},
        "status": {
            "requesters": [{"name": "acme.io/upgrade", "intent": "Eviction"}],
            "targetResponders": [
                {"name": "imperative-eviction.k8s.io/evictor", "priority": 100, "state": "Inactive"},
                {"name": lifecycle::RESPONDER, "priority": lifecycle::PRIORITY, "state": "Active"}],
            "responders": [{"name": "imperative-eviction.k8s.io/evictor"},
                {"name": lifecycle::RESPONDER, "startTime": ago(60)}],
        },
    })
}

/// Returns the hold created for the Eviction, with this status.
fn hold(version: &str, status: &Value) -> Value {
    json!({
        "apiVersion": "belay.dev/v1alpha1", "kind": "EvictionHold",
        "metadata": {"namespace": "shop", "name": "web-1-p", "uid": "hu", "resourceVersion": version},
        "spec": {
            "victim": {"name": "web-1", "uid": "p", "node": "node-1", "templateHash": "h"},
            "workload": {"group": "apps", "kind": "Deployment", "name": "web", "uid": "d"}, "reason": "Handover",
            "trigger": "EvictionRequest", "evictor": "acme.io/upgrade",
            "requestedAt": ago(300), "deadline": ago(-300)},
        "status": status,
    })
}

/// Creates a fixture with synced caches and a protected Deployment.
async fn fixture(pod: Value) -> Fixture {
    let (eviction, pod) = (Arc::new(Mutex::new(eviction())), Arc::new(Mutex::new(pod)));
    let stored = Stored {
        eviction,
        pod,
        rejects_holds: Arc::default(),
    };
    let server_state = stored.clone();
    let api = ApiServer::start(move |request| server_state.respond(request)).await;
    let config = testing::config_with_rules(RULES);
    let (rules, _) = config.busy_hints.compile().unwrap();
    let (index, dirty) = Index::with_dirty_tracking(rules);
    let resources = api.resources(&[]).await;
    let (applier, leadership, metrics) = leading_applier(&api, resources.clone(), None);
    let shared = Shared {
        client: api.client.clone(),
        index,
        dirty,
        applier,
        settings: Arc::new(ArcSwap::from_pointee(
            belay_cache::settings::Settings::from_config(&config, "belay-system"),
        )),
        leadership,
        metrics,
        health: Vec::new(),
    };
    let controller = Controller {
        shared,
        evictions: Health::new("Evictions", Gauge::default()),
        rule_health: RuleHealth::default(),
        live: LiveReader::new(api.client.clone(), resources).with_long_timeout(),
        pending_writes: PendingWrites::default(),
    };
    controller.evictions.mark_absent();
    let stage = Fixture {
        api,
        stored,
        controller,
    };
    stage.sync_workload();
    stage.sync_eviction();
    stage
}

impl Fixture {
    fn sink(&self) -> IndexSink {
        IndexSink(self.controller.shared.index.clone())
    }

    fn sync_workload(&self) {
        let mut sink = self.sink();
        let deployment = json!({
            "metadata": {"namespace": "shop", "name": "web", "uid": "d", "generation": 1, "resourceVersion": "1",
                "annotations": {"deployment.kubernetes.io/revision": "1"}},
            "spec": {"replicas": 1, "selector": {"matchLabels": {"app": "web"}}},
            "status": {"observedGeneration": 1, "replicas": 1, "updatedReplicas": 1, "availableReplicas": 1},
        });
        sink.apply(project::deployment(
            &serde_json::from_value::<DeploymentSubset>(deployment).unwrap(),
        ));
        let set = json!({"metadata": {"namespace": "shop", "name": "web-h", "uid": "r",
            "annotations": {"deployment.kubernetes.io/revision": "1"}, "labels": {"pod-template-hash": "h"},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "d", "controller": true}]}});
        sink.apply(project::replica_set(
            &serde_json::from_value::<ReplicaSetSubset>(set).unwrap(),
        ));
        let policy: belay_resources::HandoverPolicy = serde_json::from_value(json!({
            "apiVersion": "belay.dev/v1alpha1", "kind": "HandoverPolicy",
            "metadata": {"namespace": "shop", "name": "web"}, "spec": {"targetRef": {"name": "web"}},
        }))
        .unwrap();
        let view = project::policy(&policy);
        let (resource_version, uid) = ("1".to_owned(), "h".to_owned());
        let target = PolicyTarget::parse(Some("web"), None);
        sink.apply(Policy {
            view,
            target,
            generation: 1,
            resource_version,
            uid,
            status: None,
        });
        self.sync_pod();
    }

    fn sync_pod(&self) {
        let pod = self.stored.pod.lock().clone();
        self.sink().apply(project::pod(
            &serde_json::from_value::<PodSubset>(pod.clone()).unwrap(),
            false,
        ));
        if pod["metadata"]["labels"]["app"] == "plain" {
            let index = self.controller.shared.index.clone();
            let pod = project::busy::pod(
                &serde_json::from_value(pod).unwrap(),
                &index.rules()[0],
                Clock::wall(),
            );
            BusyPodSink { index, rule: 0 }.apply(pod);
        }
    }

    fn sync_eviction(&self) {
        let eviction = self.stored.eviction.lock().clone();
        self.sink().apply(project::lifecycle::eviction(
            &serde_json::from_value(eviction).unwrap(),
        ));
    }

    fn sync_hold(&self, status: &Value) {
        let hold: belay_resources::EvictionHold =
            serde_json::from_value(hold("1", status)).unwrap();
        self.sink().apply(project::hold(&hold));
    }

    /// Returns Belay's responder status on the Eviction.
    fn reported(&self) -> Value {
        self.stored.eviction.lock()["status"]["responders"][1].clone()
    }

    /// Reconciles once. Returns the API requests and the requeue delay in seconds.
    async fn reconcile(&self) -> (Vec<String>, Option<i64>) {
        let before = Clock::wall();
        let requeue_at = self.controller.reconcile(&key()).await;
        let requests = self
            .api
            .take_requests()
            .into_iter()
            .map(|asked| asked.method_and_path)
            .collect();
        (
            requests,
            requeue_at.map(|at| at.duration_since(before).as_secs_f64().round() as i64),
        )
    }

    fn was_counted_once(&self, result: &str) -> bool {
        let text = self.controller.shared.metrics.encode().unwrap();
        text.lines()
            .any(|line| line == format!("belay_eviction_requests_total{{result=\"{result}\"}} 1"))
    }
}

fn no_requests() -> Vec<String> {
    Vec::new()
}

#[tokio::test]
async fn responder_creates_hold_reports_and_completes() {
    let stage = fixture(pod("web")).await;
    assert_eq!(
        stage.controller.take(),
        BTreeSet::from([key()]),
        "a new Eviction enqueues the pod"
    );
    assert_eq!(stage.reconcile().await, (vec![CREATE.into()], Some(30)));

    stage.sync_hold(&json!({}));
    assert_eq!(
        stage.controller.take(),
        BTreeSet::from([key()]),
        "a new hold enqueues the pod"
    );
    assert_eq!(stage.reconcile().await, (vec![RESPOND.into()], Some(120)));
    assert!(
        stage.reported()["heartbeatTime"].is_string() && stage.was_counted_once("Held"),
        "{}",
        stage.reported()
    );
    assert_eq!(
        stage.reconcile().await,
        (no_requests(), Some(2)),
        "waits for the cache to reflect the write"
    );
    stage.sync_eviction();
    let (requests, requeue_seconds) = stage.reconcile().await;
    assert_eq!(requests, no_requests());
    // Measured from the report's timestamp, which has whole seconds.
    assert!(
        requeue_seconds.is_some_and(|requeue_seconds| (100..=120).contains(&requeue_seconds)),
        "{requeue_seconds:?}"
    );

    stage.sync_hold(&json!({"phase": "Active", "message": "replacement web-2 is starting"}));
    let (requests, requeue_seconds) = stage.reconcile().await;
    assert_eq!(requests, no_requests(), "reports are rate limited");
    assert!(
        requeue_seconds.is_some_and(|requeue_seconds| (1..=20).contains(&requeue_seconds)),
        "{requeue_seconds:?}"
    );
    let status = json!({"phase": "Released", "outcome": "HandedOver", "message": "replacement web-2 is available",
        "fromRevision": 1, "releasedAt": Clock::wall()});
    stage.sync_hold(&status);
    assert_eq!(
        stage.reconcile().await.0,
        [NOTE, RESPOND],
        "completes immediately; the eviction is still requested"
    );
    assert_eq!(
        stage.reported()["message"],
        "HandedOver: replacement web-2 is available"
    );
    assert!(
        stage.reported()["completionTime"].is_string() && stage.was_counted_once("Completed"),
        "{}",
        stage.reported()
    );
    stage.stored.eviction.lock()["status"]["targetResponders"][1]["state"] = json!("Completed");
    stage.sync_eviction();
    let mut updated_hold = hold(
        "2",
        &json!({"phase": "Released", "outcome": "HandedOver", "fromRevision": 1}),
    );
    updated_hold["status"]["lastRequestedAt"] = json!(Clock::wall());
    let updated_hold: belay_resources::EvictionHold = serde_json::from_value(updated_hold).unwrap();
    stage.sink().apply(project::hold(&updated_hold));
    assert_eq!(stage.reconcile().await.0, no_requests());
}

#[tokio::test]
async fn eviction_conflict_is_retried_soon() {
    let stage = fixture(pod("web")).await;
    stage.sync_hold(&json!({}));
    stage.stored.eviction.lock()["metadata"]["resourceVersion"] = json!("9");
    assert_eq!(stage.reconcile().await, (vec![RESPOND.into()], Some(2)));
    assert!(
        !stage.was_counted_once("Held"),
        "a failed status patch must not be counted"
    );
    stage.sync_eviction();
    assert_eq!(stage.reconcile().await.0, [RESPOND]);
    assert!(stage.was_counted_once("Held"));
}

#[tokio::test]
async fn denied_hold_is_retried_then_passed_to_next_responder() {
    let stage = fixture(pod("web")).await;
    stage.stored.rejects_holds.store(true, Ordering::Relaxed);
    let set_started_seconds_ago = |seconds| {
        stage.stored.eviction.lock()["status"]["responders"][1]["startTime"] = json!(ago(seconds));
        stage.sync_eviction();
    };
    set_started_seconds_ago(10);
    assert_eq!(
        stage.reconcile().await,
        (vec![CREATE.into()], Some(15)),
        "a 403 must use the slow retry delay"
    );
    assert!(stage.reported()["completionTime"].is_null());
    set_started_seconds_ago(31);
    assert_eq!(
        stage.reconcile().await,
        (vec![CREATE.into(), RESPOND.into()], Some(15))
    );
    let message = "NotRecorded: failed to create an EvictionHold; Belay's admission webhook will decide when the pod is evicted";
    assert_eq!(stage.reported()["message"], message);
    assert!(
        stage.reported()["completionTime"].is_string() && stage.was_counted_once("Completed"),
        "{}",
        stage.reported()
    );
}

#[tokio::test]
async fn late_leader_still_creates_hold() {
    let stage = fixture(pod("web")).await;
    stage.stored.eviction.lock()["status"]["responders"][1]["startTime"] = json!(ago(600));
    stage.sync_eviction();
    assert_eq!(stage.reconcile().await, (vec![CREATE.into()], Some(30)));
    assert!(stage.reported()["completionTime"].is_null());
}

#[tokio::test]
async fn unprotected_pod_is_passed_to_next_responder() {
    let stage = fixture(pod("web")).await;
    let mut unprotected = json!({"metadata": {"namespace": "shop", "name": "web", "uid": "d",
        "annotations": {"belay.dev/handover": "Off"}}});
    unprotected["spec"] = json!({"replicas": 1});
    stage.sink().apply(project::deployment(
        &serde_json::from_value::<DeploymentSubset>(unprotected).unwrap(),
    ));
    assert_eq!(stage.reconcile().await, (vec![RESPOND.into()], None));
    assert_eq!(
        stage.reported()["message"],
        "NotProtected: Belay is not holding this pod"
    );
}

#[tokio::test]
async fn busy_pod_is_held_and_idle_state_is_confirmed_live() {
    let mut busy = pod("plain");
    busy["metadata"]["annotations"] = json!({"work": "yes"});
    busy["metadata"]["ownerReferences"] = json!([]);
    let stage = fixture(busy).await;
    assert_eq!(stage.reconcile().await.0, [CREATE]);
    let mut busy_hold = hold("1", &json!({"phase": "Active", "message": "it is busy"}));
    busy_hold["metadata"]["name"] = json!(hold_name(HoldReason::Busy, "web-1", "p"));
    busy_hold["spec"]["reason"] = json!("Busy");
    let busy_hold: belay_resources::EvictionHold = serde_json::from_value(busy_hold).unwrap();
    stage.sink().apply(project::hold(&busy_hold));
    assert_eq!(stage.reconcile().await.0, [RESPOND]);
    stage.sync_eviction();

    // The cache shows the pod as idle, but the API server shows it as busy.
    let with_job = stage.stored.pod.lock().clone();
    stage.stored.pod.lock()["metadata"]["annotations"] = json!({});
    stage.sync_pod();
    *stage.stored.pod.lock() = with_job;
    assert_eq!(
        stage.reconcile().await.0,
        [GET_POD],
        "the hold must continue while the live pod is busy"
    );
    stage.stored.pod.lock()["metadata"]["annotations"] = json!({});
    assert_eq!(stage.reconcile().await.0, [GET_POD, RESPOND]);
    assert_eq!(
        stage.reported()["message"],
        "Idle: Belay is not holding this pod"
    );
}

#[tokio::test]
async fn withdrawal_deletes_hold_unless_unsynced_or_started() {
    let withdraw = async |hold_status: Value, is_watch_synced: bool| {
        let mut stage = fixture(pod("web")).await;
        stage.sync_hold(&hold_status);
        let eviction = stage.stored.eviction.lock().clone();
        if !is_watch_synced {
            stage.controller.evictions = Health::new("Evictions", Gauge::default());
        }
        stage.controller.take();
        stage.sink().delete(project::lifecycle::eviction(
            &serde_json::from_value(eviction).unwrap(),
        ));
        assert_eq!(
            stage.controller.take(),
            BTreeSet::from([key()]),
            "a deleted Eviction enqueues the pod"
        );
        let requests = stage.reconcile().await.0;
        (requests, stage.was_counted_once("Withdrawn"))
    };
    assert_eq!(
        withdraw(json!({"phase": "Active", "message": "waiting"}), true).await,
        (vec![DELETE.into()], true)
    );
    assert_eq!(
        withdraw(json!({"phase": "Active", "message": "waiting"}), false).await,
        (no_requests(), false)
    );
    assert_eq!(
        withdraw(json!({"phase": "Active", "fromRevision": 1}), true).await,
        (no_requests(), false)
    );
}

#[tokio::test]
async fn replaced_hold_is_not_counted_as_withdrawn() {
    let stage = fixture(pod("web")).await;
    let status = json!({"phase": "Completed", "outcome": "Abandoned", "releasedAt": ago(3200)});
    let mut earlier = hold("1", &status);
    earlier["spec"]["requestedAt"] = json!(ago(3600));
    earlier["spec"]["deadline"] = json!(ago(3000));
    let earlier: belay_resources::EvictionHold = serde_json::from_value(earlier).unwrap();
    stage.sink().apply(project::hold(&earlier));

    assert_eq!(stage.reconcile().await.0, [DELETE, CREATE]);
    assert!(!stage.was_counted_once("Withdrawn"));
}

#[tokio::test]
async fn new_leader_enqueues_every_pod_with_an_eviction() {
    let stage = fixture(pod("web")).await;
    stage.sync_hold(&json!({}));
    stage.controller.take();
    stage.controller.enqueue_all();
    assert_eq!(stage.controller.take(), BTreeSet::from([key()]));
}
