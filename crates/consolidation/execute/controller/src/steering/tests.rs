//! Tests for `POST /validate/steering`, with a real watch and a fake API server on loopback.

use jiff::SignedDuration;
use tokio_util::sync::CancellationToken;

use belay_client::clock::Clock;
use belay_client::watch::{Health, WatchMetrics};
use std::sync::Arc;

use belay_config::testing;
use belay_webhook::testing::*;
use serde_json::{Value, json};

use super::*;
use crate::steering::cache::SteeringCache;
use belay_client::tasks::Tasks;
use belay_client::testing::{ApiServer, RecordedRequest, Reply};
use belay_client::watch;
use belay_client::watch::Watches;

const LONG: Duration = Duration::from_mins(1);

/// Returns a plan whose command is in this step, and moves the StatefulSet `db` of two namespaces.
fn plan(step: &str) -> Value {
    let moves = ["shop/db-0", "kube-system/db-0"]
        .map(|pod| json!({"pod": pod, "workload": "StatefulSet/db", "to": "n1"}));
    json!({"apiVersion": "belay.dev/v1alpha1", "kind": "ConsolidationPlan", "metadata": {"name": "cluster"},
        "status": {"execution": {"step": step, "since": Clock::wall(), "evictingSince": Clock::wall(), "message": "",
            "nodes": ["old"], "nodeClaims": [{"name": "old", "uid": "c"}], "moves": moves}}})
}

/// Returns an unbound pod of a StatefulSet.
fn pod(set: &str, age_seconds: i64, nominated_node: &str) -> Reply {
    let created = Clock::wall() - SignedDuration::from_secs(age_seconds);
    Reply::Json(json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "shop", "name": format!("{set}-0"), "uid": "p", "creationTimestamp": created,
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": set, "uid": "s",
                "controller": true}]},
        "status": {"phase": "Pending", "nominatedNodeName": nominated_node}}))
}

/// Responds to the watch of the plan, and to pod reads according to the pod's name.
fn serve(step: &str, request: &RecordedRequest) -> Reply {
    match request.method_and_path.rsplit('/').next().unwrap() {
        "consolidationplans" if request.query.contains_key("watch") => Reply::Hang,
        "consolidationplans" => {
            Reply::Json(json!({"metadata": {"resourceVersion": "1"}, "items": [plan(step)]}))
        }
        "new" => pod("db", 0, ""),
        "nominated" => pod("db", 0, "n1"),
        "old" => pod("db", 60, ""),
        "unrelated" => pod("cache", 0, ""),
        "failing" | "db-1" | "db-b-1" => Reply::Status(500, "etcd is unavailable"),
        "hanging" | "db-2" => Reply::Hang,
        _ => Reply::Status(404, "there is no such pod"),
    }
}

struct Fixture {
    webhook: Webhook,
    api: ApiServer,
    health: Health,
}

impl Fixture {
    async fn start(step: &'static str, read_timeout: Duration) -> Self {
        let api = ApiServer::start(move |request: &RecordedRequest| serve(step, request)).await;
        let cancel = CancellationToken::new();
        let watches = Watches {
            client: api.client.clone(),
            tasks: Tasks::new(cancel.clone()),
            metrics: WatchMetrics::default(),
            stop: cancel,
        };
        let cache = SteeringCache::watch(&watches);
        let health = cache.health.clone();
        assert!(
            watch::synced_within(std::slice::from_ref(&health), LONG).await,
            "{:?}",
            health.ready()
        );
        let mut state = SteeringHandler::new(cache, api.client.clone());
        state.read_timeout = read_timeout;
        let mut webhook = Webhook::new(&testing::config(""));
        webhook.others.push(Arc::new(state));
        Self {
            webhook,
            api,
            health,
        }
    }

    async fn review(&self, namespace: &str, name: &str, object: &Value) -> Value {
        let review = json!({"apiVersion": "admission.k8s.io/v1",
            "request": {"uid": "u", "namespace": namespace, "name": name, "object": object}});
        self.webhook.review(STEERING_PATH, review.to_string()).await
    }

    /// Returns the number of pod reads since the last call.
    fn pod_reads(&self) -> usize {
        self.api
            .take_requests()
            .iter()
            .filter(|request| request.method_and_path.contains("/pods/"))
            .count()
    }
}

fn binding(node: &str) -> Value {
    json!({"metadata": {}, "target": {"kind": "Node", "name": node}})
}

#[tokio::test]
async fn only_a_new_steered_pod_is_denied_another_node_than_the_nominated_one() {
    let fixture = Fixture::start("Evicting", LONG).await;
    let table = [
        ("new", "n1", false),
        ("nominated", "n2", false),
        ("nominated", "n1", true),
        ("old", "n2", true),
        ("unrelated", "n2", true),
        ("deleted", "n2", true),
        ("failing", "n2", true),
        ("db-1", "n2", false),
        ("db-b-1", "n2", true),
    ];
    for (name, node, is_allowed) in table {
        let response = fixture.review("shop", name, &binding(node)).await;
        assert_eq!(
            response["allowed"], is_allowed,
            "{name} to {node}: {response}"
        );
        assert_eq!(fixture.pod_reads(), 1, "{name} to {node}");
    }
}

#[tokio::test]
async fn denial_names_the_workload_and_requests_no_automatic_retry() {
    let fixture = Fixture::start("Evicting", LONG).await;
    let response = fixture.review("shop", "new", &binding("n2")).await;
    assert!(
        response["status"]["message"]
            .as_str()
            .unwrap()
            .contains("StatefulSet/db"),
        "{response}"
    );
    assert!(
        response["status"]["details"]["retryAfterSeconds"].is_null(),
        "{response}"
    );
}

#[tokio::test]
async fn binding_that_cannot_be_steered_is_allowed_without_a_read() {
    let table = [
        (
            "a step without evictions",
            "Launching",
            "shop",
            binding("n2"),
        ),
        ("another namespace", "Evicting", "other", binding("n2")),
        (
            "an excluded namespace",
            "Evicting",
            "kube-system",
            binding("n2"),
        ),
        (
            "another kind of target",
            "Evicting",
            "shop",
            json!({"metadata": {}, "target": {"kind": "X", "name": "n2"}}),
        ),
        ("no target", "Evicting", "shop", json!({"metadata": {}})),
        ("a string object", "Evicting", "shop", json!("text")),
    ];
    for (name, step, namespace, object) in table {
        let fixture = Fixture::start(step, LONG).await;
        assert_eq!(
            fixture.review(namespace, "new", &object).await["allowed"],
            true,
            "{name}"
        );
        assert_eq!(fixture.pod_reads(), 0, "{name}");
    }
}

#[tokio::test]
async fn binding_is_allowed_while_the_watch_fails() {
    let fixture = Fixture::start("Evicting", LONG).await;
    fixture.health.report_error("connection refused", false);
    assert_eq!(
        fixture.review("shop", "new", &binding("n2")).await["allowed"],
        true
    );
}

#[tokio::test]
async fn binding_is_delayed_only_briefly_if_the_read_times_out() {
    let fixture = Fixture::start("Evicting", Duration::from_millis(20)).await;
    assert_eq!(
        fixture.review("shop", "hanging", &binding("n2")).await["allowed"],
        true
    );
    assert_eq!(
        fixture.review("shop", "db-2", &binding("n2")).await["allowed"],
        false
    );
    let plan: belay_plan_controller::resource::ConsolidationPlan =
        serde_json::from_value(plan("Evicting")).unwrap();
    let steered = belay_execute_steps::SteeredWorkloads::new(&plan.status.executions());
    let is_denied = |waited| {
        steered
            .denial_if_unread("shop", "db-2", Duration::from_secs(waited), Clock::wall())
            .is_some()
    };
    assert_eq!([4, 5].map(is_denied), [true, false]);
}
