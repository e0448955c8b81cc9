use serde_json::json;

use super::*;
use belay_client::testing::{ApiServer, Reply};

#[tokio::test]
async fn workload_wants_no_pods_only_if_its_object_shows_that() {
    let job = |completions: Option<u32>, status| {
        Some(json!({"spec": {"parallelism": 5, "completions": completions}, "status": status}))
    };
    let table = [
        (
            "Deployment/web",
            Some(json!({"spec": {"replicas": 3}})),
            Some(3),
        ),
        ("Deployment/web", None, Some(0)),
        ("Rollout/web", Some(json!({"spec": {}})), Some(1)),
        (
            "StatefulSet/db",
            Some(json!({"spec": {"replicas": 0}})),
            Some(0),
        ),
        ("StatefulSet/db", None, None),
        (
            "Job/batch",
            job(Some(100), json!({"succeeded": 1})),
            Some(5),
        ),
        ("Job/batch", job(Some(5), json!({"succeeded": 1})), Some(4)),
        ("Job/batch", job(None, json!({})), Some(5)),
        ("Job/batch", job(None, json!({"succeeded": 1})), Some(0)),
        (
            "Job/batch",
            job(
                Some(5),
                json!({"conditions": [{"type": "Failed", "status": "True"}]}),
            ),
            Some(0),
        ),
        ("Cluster/db", Some(json!({"spec": {"replicas": 0}})), None),
    ];
    for (workload, mut object, expected) in table {
        if let Some(object) = &mut object {
            object["metadata"] = json!({});
        }
        let api = ApiServer::start(move |_| {
            object
                .clone()
                .map_or(Reply::Status(404, "not found"), Reply::Json)
        })
        .await;
        assert_eq!(
            desired_pods(&api.client, "shop", workload).await.unwrap(),
            expected,
            "{workload}"
        );
    }
}
