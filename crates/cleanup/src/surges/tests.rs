use serde_json::{Value, json};

use super::*;
use belay_cache::testing;
use belay_client::testing::{ApiServer, Kind, RecordedRequest, Reply};

fn object(kind: &str, name: &str, annotation: Option<&str>, spec: &Value) -> Value {
    let mut meta = json!({"namespace": "shop", "name": name, "uid": format!("uid of {name}"), "resourceVersion": "7"});
    if let Some(annotation) = annotation {
        meta["annotations"] = json!({ SURGE_ANNOTATION: annotation });
    }
    json!({"kind": kind, "apiVersion": "v1", "metadata": meta, "spec": spec})
}

const KEDA: &[Kind] = &[Kind::namespaced([
    "keda.sh",
    "v1alpha1",
    "ScaledObject",
    "scaledobjects",
])];

/// Serves a Deployment, an autoscaler and a ScaledObject with a surge each, and KEDA's copy of the last. Also serves a
/// Deployment without a surge, and one with a corrupt record.
fn answer(request: &RecordedRequest) -> Reply {
    let surged = surge::render(&testing::surge(Some(3)));
    let deployments = [
        object("Deployment", "web", Some(&surged), &json!({"replicas": 4})),
        object("Deployment", "quiet", None, &json!({"replicas": 4})),
        object("Deployment", "damaged", Some("{"), &json!({"replicas": 4})),
    ];
    let surged_from_unset = surge::render(&testing::surge(None));
    let mut copy = object(
        "HorizontalPodAutoscaler",
        "keda-hpa-web",
        Some(&surged),
        &json!({"minReplicas": 4}),
    );
    copy["metadata"]["ownerReferences"] = json!([{"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject",
        "name": "web", "uid": "s", "controller": true}]);
    let horizontal = [
        object(
            "HorizontalPodAutoscaler",
            "web",
            Some(&surged_from_unset),
            &json!({"minReplicas": 4}),
        ),
        copy,
    ];
    // Another client has changed the count since the surge.
    let scaled = [object(
        "ScaledObject",
        "web",
        Some(&surged),
        &json!({"minReplicaCount": 6}),
    )];
    let paths: [(&str, &str, &[Value]); 3] = [
        ("/apis/apps/v1", "deployments", &deployments),
        (
            "/apis/autoscaling/v2",
            "horizontalpodautoscalers",
            &horizontal,
        ),
        ("/apis/keda.sh/v1alpha1", "scaledobjects", &scaled),
    ];
    for (group, plural, objects) in paths {
        if request.method_and_path == format!("GET {group}/{plural}") {
            return Reply::Json(
                json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1",
                "metadata": {"resourceVersion": "9"}, "items": objects}),
            );
        }
        for object in objects {
            let path = format!(
                "{group}/namespaces/shop/{plural}/{}",
                object["metadata"]["name"].as_str().unwrap()
            );
            if request.method_and_path == format!("GET {path}")
                || request.method_and_path == format!("PATCH {path}")
            {
                return Reply::Json(object.clone());
            }
        }
    }
    Reply::Status(404, "there is no such thing")
}

fn patches(api: &ApiServer) -> Vec<(String, Value)> {
    let requests = api
        .take_requests()
        .into_iter()
        .filter(|asked| asked.method_and_path.starts_with("PATCH"));
    requests
        .map(|request| {
            (
                request
                    .method_and_path
                    .rsplitn(3, '/')
                    .take(2)
                    .collect::<Vec<_>>()
                    .join(" "),
                request.body,
            )
        })
        .collect()
}

#[tokio::test]
async fn surges_are_reverted_unless_count_was_changed() {
    let api = ApiServer::serving(KEDA, answer).await;
    let result = pass(&api.client, Some(&TokenBucket::new(1000)), Keep::default())
        .await
        .unwrap();
    assert_eq!(
        (result.found, result.objects.len(), result.rejected.len()),
        (5, 5, 0)
    );
    let expected = |name: &str, spec: Value| {
        let mut patch = json!({"spec": spec, "metadata": {"uid": format!("uid of {name}"), "resourceVersion": "7",
            "annotations": {SURGE_ANNOTATION: null}}});
        if spec.get("replicas").is_some() {
            patch["metadata"]["labels"] = json!({SURGE_LABEL: null});
        }
        patch
    };
    let written = [
        (
            "web horizontalpodautoscalers",
            expected("web", json!({"minReplicas": null})),
        ),
        (
            "keda-hpa-web horizontalpodautoscalers",
            expected("keda-hpa-web", json!({"minReplicas": 4})),
        ),
        (
            "web scaledobjects",
            expected("web", json!({"minReplicaCount": 6})),
        ),
        ("web deployments", expected("web", json!({"replicas": 3}))),
        (
            "damaged deployments",
            expected("damaged", json!({"replicas": 4})),
        ),
    ];
    assert_eq!(
        patches(&api),
        written.map(|(name, body)| (name.to_owned(), body))
    );
}

#[tokio::test]
async fn dry_run_without_keda_only_lists_surges() {
    let api = ApiServer::start(answer).await;
    let result = pass(&api.client, None, Keep::default()).await.unwrap();
    assert_eq!((result.found, result.objects.len()), (4, 4));
    assert_eq!(patches(&api), []);
}

#[tokio::test]
async fn transient_errors_are_retried_and_rejections_reported() {
    for (code, refused) in [(409, 0), (404, 0), (503, 0), (403, 1)] {
        let api = ApiServer::serving(KEDA, move |request| {
            let should_fail = request.method_and_path.starts_with("PATCH")
                && request.method_and_path.ends_with("deployments/web");
            if should_fail {
                Reply::Status(code, "words")
            } else {
                answer(request)
            }
        })
        .await;
        let result = pass(&api.client, Some(&TokenBucket::new(1000)), Keep::default())
            .await
            .unwrap();
        assert_eq!(
            (result.found, result.objects.len(), result.rejected.len()),
            (5, 4, refused),
            "{code}"
        );
        assert!(
            result
                .rejected
                .iter()
                .all(|refusal| refusal.contains("Deployment shop/web")),
            "{:?}",
            result.rejected
        );
    }
}

#[test]
fn count_is_restored_only_if_still_surged() {
    let (from_two, from_unset) = (testing::surge(Some(2)), testing::surge(None));
    let table = [
        (Some(4), Some(&from_two), Some(2)),
        (Some(4), Some(&from_unset), None),
        (Some(5), Some(&from_two), Some(5)),
        (None, Some(&from_two), None),
        // All surge replicas were already removed.
        (
            Some(2),
            Some(&SurgeRecord {
                surge: 0,
                ..from_two.clone()
            }),
            Some(2),
        ),
        (
            None,
            Some(&SurgeRecord {
                surge: 0,
                ..from_unset.clone()
            }),
            None,
        ),
        (
            Some(3),
            Some(&SurgeRecord {
                surge: 0,
                ..from_two.clone()
            }),
            Some(3),
        ),
        (Some(4), None, Some(4)),
    ];
    for (current, record, expected) in table {
        assert_eq!(
            restored_replicas(current, record),
            expected,
            "{current:?} {record:?}"
        );
    }
}

#[tokio::test]
async fn raised_min_ready_seconds_is_restored() {
    let api = ApiServer::start(|request: &RecordedRequest| {
        let mut web = object("Deployment", "web", None, &json!({"minReadySeconds": 3}));
        web["metadata"]["labels"] = json!({ MIN_READY_LABEL: "1" });
        let list = |items: &[Value]| {
            json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1", "metadata": {}, "items": items})
        };
        match request.method_and_path.rsplit('/').next() {
            Some("deployments") => Reply::Json(list(&[web])),
            Some("horizontalpodautoscalers") => Reply::Json(list(&[])),
            Some("web") => Reply::Json(web),
            _ => Reply::Status(404, "there is no such thing"),
        }
    })
    .await;
    pass(&api.client, Some(&TokenBucket::new(1000)), Keep::default())
        .await
        .unwrap();
    let patch = json!({"spec": {"minReadySeconds": 1},
        "metadata": {"uid": "uid of web", "resourceVersion": "7", "labels": {MIN_READY_LABEL: null}}});
    assert_eq!(patches(&api), [("web deployments".to_owned(), patch)]);
}

#[tokio::test]
async fn false_record_does_not_scale_a_workload_to_zero() {
    let web = object(
        "Deployment",
        "web",
        Some(&surge::render(&testing::surge(Some(0)))),
        &json!({"replicas": 4}),
    );
    let api = ApiServer::start(move |_: &RecordedRequest| Reply::Json(web.clone())).await;
    let deployments = scaler_resource(ScalerKind::Deployment, &Resources::default())
        .unwrap()
        .api(&api.client, "shop");
    undo_surge(&deployments, ScalerKind::Deployment, "web", String::new())
        .await
        .unwrap();
    assert_eq!(patches(&api)[0].1["spec"]["replicas"], 4);
}
