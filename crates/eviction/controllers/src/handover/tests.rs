//! Tests single reconciles against a mock API server.

mod surge;

use arc_swap::ArcSwap;
use belay_holds::view::surge::{SURGE_ANNOTATION, render};
use belay_holds::view::{ObjectRef, ScalerKind};
use belay_writes::testing::leading_applier;
use serde_json::{Value, json};

use super::*;
use belay_cache::index::{AutoscalerSink, Index, IndexSink};
use belay_cache::settings::Settings;
use belay_cache::subset::{DeploymentSubset, ReplicaSetSubset};
use belay_cache::{project, testing};
use belay_client::testing::{ApiServer, RecordedRequest, Reply};
use belay_client::watch::Sink as _;

const PODS: &str = "GET /api/v1/namespaces/shop/pods";
const DEPLOYMENT: &str = "PATCH /apis/apps/v1/namespaces/shop/deployments/web";

fn key() -> WorkloadKey {
    WorkloadKey::new("shop", "web")
}

/// Returns a pod of this ReplicaSet with a deletion cost set by Belay.
fn pod(name: &str, set: &str) -> Value {
    json!({
        "metadata": {"namespace": "shop", "name": name, "uid": format!("uid of {name}"), "resourceVersion": "7",
            "annotations": {"controller.kubernetes.io/pod-deletion-cost": "-9",
                "belay.dev/managed": r#"{"controller.kubernetes.io/pod-deletion-cost":"-9"}"#},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": set, "uid": set,
                "controller": true}]},
        "spec": {"nodeName": "node-1"}, "status": {"phase": "Running"},
    })
}

struct Fixture {
    api: ApiServer,
    controller: Controller,
}

/// Creates a fixture whose cache has a Deployment with one ReplicaSet.
async fn fixture(respond: impl Fn(&RecordedRequest) -> Reply + Send + Sync + 'static) -> Fixture {
    let api = ApiServer::start(respond).await;
    let (index, dirty) = Index::with_dirty_tracking(Vec::new());
    let (applier, leadership, metrics) = leading_applier(&api, api.resources(&[]).await, None);
    let shared = Shared {
        client: api.client.clone(),
        index: index.clone(),
        dirty,
        applier,
        settings: Arc::new(ArcSwap::from_pointee(Settings::from_config(
            &testing::config(""),
            "belay-system",
        ))),
        leadership,
        metrics,
        health: Vec::new(),
    };
    let deployment = json!({
        "metadata": {"namespace": "shop", "name": "web", "uid": "d", "resourceVersion": "1",
            "annotations": {SURGE_ANNOTATION: render(&testing::surge(Some(3)))}},
        "spec": {"replicas": 4, "selector": {"matchLabels": {"app": "web", "tier": "front"}, "matchExpressions": [
            {"key": "track", "operator": "In", "values": ["stable", "beta"]}, {"key": "old", "operator": "DoesNotExist"}]}},
    });
    let set = json!({"metadata": {"namespace": "shop", "name": "web-1", "uid": "s", "ownerReferences": [
        {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "d", "controller": true}]}});
    let mut sink = IndexSink(index);
    sink.apply(project::deployment(
        &serde_json::from_value::<DeploymentSubset>(deployment).unwrap(),
    ));
    sink.apply(project::replica_set(
        &serde_json::from_value::<ReplicaSetSubset>(set).unwrap(),
    ));
    let quotas = Quotas::new(shared.dirty.clone());
    Fixture {
        api,
        controller: Controller::new(shared, CostExclusions::default(), quotas),
    }
}

impl Fixture {
    fn pod_query(&self) -> PodQuery {
        let default = belay_config::DefaultPolicy::default();
        self.controller
            .shared
            .index
            .with_workload(&key(), &default, |workload, _, _| {
                PodQuery::new(workload.unwrap())
            })
            .unwrap()
    }
}

#[tokio::test]
async fn live_read_returns_only_the_workloads_pods() {
    let stage = fixture(|request| match request.method_and_path.as_str() {
        PODS => Reply::Json(
            json!({"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "9"},
            "items": [pod("web-1-a", "s"), pod("of-another", "t"), pod("web-1-b", "s")]}),
        ),
        _ => Reply::Status(404, "there is no such thing"),
    })
    .await;
    let live = stage
        .controller
        .read_live_pods(&key(), &stage.pod_query(), Timestamp::UNIX_EPOCH)
        .await
        .unwrap();
    let names: Vec<_> = live.iter().map(|pod| &*pod.pod.name).collect();
    assert_eq!(
        names,
        ["web-1-a", "web-1-b"],
        "a pod of another workload's ReplicaSet must be skipped"
    );
    let first = &live[0];
    assert_eq!(
        (first.value.as_deref(), &*first.resource_version),
        (Some("-9"), "7")
    );
    assert_eq!(
        first.record.render().as_deref(),
        Some(r#"{"controller.kubernetes.io/pod-deletion-cost":"-9"}"#)
    );
    let requests = stage.api.take_requests();
    assert_eq!(
        requests
            .iter()
            .map(|request| request.method_and_path.as_str())
            .collect::<Vec<_>>(),
        [PODS]
    );
    assert_eq!(
        requests[0].query["labelSelector"],
        "app=web,tier=front,track in (beta,stable),!old"
    );
}

#[tokio::test]
async fn live_read_error_names_the_workload() {
    let stage = fixture(|_| Reply::Status(403, "pods is forbidden")).await;
    let error = stage
        .controller
        .read_live_pods(&key(), &stage.pod_query(), Timestamp::UNIX_EPOCH)
        .await
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("the pods of Deployment shop/web"),
        "{error}"
    );
}

#[tokio::test]
async fn rejected_change_is_retried_every_15_seconds_however_often_the_workload_is_reconciled() {
    let stage = fixture(|_| Reply::Status(403, "deployments.apps \"web\" is forbidden")).await;
    let object = ObjectRef {
        namespace: "shop".into(),
        name: "web".into(),
        uid: "d".into(),
        resource_version: "1".into(),
    };
    let record = Some(testing::surge(Some(3)));
    let surge = Action::Surge {
        scaler_kind: ScalerKind::Deployment,
        object,
        number: Some(4),
        record,
    };
    let plan = Plan {
        sequences: vec![vec![surge]],
        ..Plan::default()
    };
    let at = |second| Timestamp::from_second(second).unwrap();
    // The time of the reconcile, whether it sends the change, and the time of the next reconcile.
    for (now, is_sent, retry_at) in [
        (0, true, 2),
        (2, true, 17),
        (3, false, 17),
        (16, false, 17),
        (17, true, 32),
    ] {
        assert_eq!(
            stage.controller.perform(&key(), &plan, at(now)).await,
            Some(at(retry_at)),
            "at {now}"
        );
        let requests = stage.api.take_requests();
        assert_eq!(
            requests
                .iter()
                .any(|request| request.method_and_path == DEPLOYMENT),
            is_sent,
            "at {now}"
        );
    }
}

#[tokio::test]
async fn workload_is_skipped_until_cache_reflects_restore() {
    let stage = fixture(|request| match request.method_and_path.as_str() {
        DEPLOYMENT => Reply::Json(
            json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1",
            "metadata": {"namespace": "shop", "name": "web", "uid": "d", "resourceVersion": "2"}}),
        ),
        _ => Reply::Status(404, "there is no such thing"),
    })
    .await;
    let object = ObjectRef {
        namespace: "shop".into(),
        name: "web".into(),
        uid: "d".into(),
        resource_version: "1".into(),
    };
    let restore = Action::Surge {
        scaler_kind: ScalerKind::Deployment,
        object,
        number: Some(3),
        record: None,
    };
    let plan = Plan {
        field_manager: Some("flux".into()),
        sequences: vec![vec![restore]],
        ..Plan::default()
    };
    let now = Clock::wall();
    assert_eq!(stage.controller.perform(&key(), &plan, now).await, None);
    let requests = stage.api.take_requests();
    assert_eq!(requests.len(), 1);
    let expected = json!({"spec": {"replicas": 3},
        "metadata": {"uid": "d", "resourceVersion": "1", "annotations": {SURGE_ANNOTATION: null},
            "labels": {"belay.dev/surge": null}}});
    assert_eq!(requests[0].body, expected);
    assert_eq!(requests[0].query["fieldManager"], "flux");
    let requeue_at = stage
        .controller
        .reconcile(&key())
        .await
        .expect("the workload was not requeued");
    assert!(
        requeue_at > now,
        "the requeue must wait for the cache to reflect the write"
    );
    assert!(
        stage.api.take_requests().is_empty(),
        "a stale cache must not cause requests"
    );
}

#[tokio::test]
async fn min_replicas_is_restored_after_deployment_is_deleted() {
    const AUTOSCALER: &str =
        "PATCH /apis/autoscaling/v2/namespaces/shop/horizontalpodautoscalers/web";
    let stage = fixture(|request| match request.method_and_path.as_str() {
        AUTOSCALER => Reply::Json(
            json!({"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1",
            "metadata": {"namespace": "shop", "name": "web", "uid": "h", "resourceVersion": "8"}}),
        ),
        _ => Reply::Status(404, "there is no such thing"),
    })
    .await;
    let index = stage.controller.shared.index.clone();
    let autoscaler = json!({
        "metadata": {"namespace": "shop", "name": "web", "uid": "h", "resourceVersion": "7",
            "annotations": {SURGE_ANNOTATION: render(&testing::surge(Some(3)))}},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
            "minReplicas": 4, "maxReplicas": 9},
    });
    let autoscaler = project::autoscaler::horizontal(&serde_json::from_value(autoscaler).unwrap());
    AutoscalerSink {
        index: index.clone(),
        scaler_kind: ScalerKind::HorizontalPodAutoscaler,
    }
    .apply(autoscaler);
    let web = json!({"metadata": {"namespace": "shop", "name": "web", "uid": "d"}});
    IndexSink(index).delete(project::deployment(
        &serde_json::from_value::<DeploymentSubset>(web).unwrap(),
    ));
    stage.controller.reconcile(&key()).await;
    let requests = stage
        .api
        .take_requests()
        .into_iter()
        .filter(|request| !request.method_and_path.contains("events"))
        .collect::<Vec<_>>();
    assert_eq!(
        requests
            .iter()
            .map(|request| request.method_and_path.as_str())
            .collect::<Vec<_>>(),
        [AUTOSCALER]
    );
    let expected = json!({"spec": {"minReplicas": 3},
        "metadata": {"uid": "h", "resourceVersion": "7", "annotations": {SURGE_ANNOTATION: null}}});
    assert_eq!(requests[0].body, expected);
    assert!(
        stage.controller.reconcile(&key()).await.is_some(),
        "waits for the cache to reflect the write"
    );
    assert!(
        stage
            .api
            .take_requests()
            .iter()
            .all(|request| request.method_and_path.contains("events")),
        "the autoscaler must not be patched again"
    );
}

#[tokio::test]
async fn leftover_surge_is_reverted_only_in_the_scope() {
    for (scope, expected) in [("shop", true), ("other", false)] {
        let stage = fixture(|_| Reply::Status(403, "forbidden")).await;
        let config = testing::config(&format!("scope: {{namespaces: [{scope}]}}"));
        stage
            .controller
            .shared
            .settings
            .store(Arc::new(Settings::from_config(&config, "belay-system")));
        stage.controller.reconcile_workload(&key()).await;
        assert_eq!(
            stage
                .api
                .take_requests()
                .iter()
                .any(|request| request.method_and_path == DEPLOYMENT),
            expected,
            "{scope}"
        );
    }
}
