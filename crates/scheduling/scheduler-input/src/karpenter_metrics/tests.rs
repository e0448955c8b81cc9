use serde_json::json;

use super::*;
use belay_client::testing::{ApiServer, Reply};

#[tokio::test]
async fn labeled_pod_in_other_namespace_does_not_replace_karpenter() {
    let table: [(&[&str], _); 4] = [
        (&[], Ok(None)),
        (&["infra"], Err("pod infra/k: forbidden".to_owned())),
        (
            &["a-tenant", "kube-system"],
            Err("pod kube-system/k: forbidden".to_owned()),
        ),
        (
            &["a", "b"],
            Err(
                "cannot identify Karpenter: pods in multiple namespaces have the label \
                 app.kubernetes.io/name=karpenter: a, b"
                    .to_owned(),
            ),
        ),
    ];
    for (namespaces, expected) in table {
        let pod = |namespace| {
            json!({"metadata": {"name": "k", "namespace": namespace},
                "spec": {"containers": [{"name": "c", "ports": [{"name": "http-metrics", "containerPort": 8080}]}]}})
        };
        let pods = json!({"metadata": {}, "items": namespaces.iter().map(pod).collect::<Vec<_>>()});
        let api = ApiServer::start(move |request| match &*request.method_and_path {
            "GET /api/v1/pods" => Reply::Json(pods.clone()),
            _ => Reply::Status(403, "forbidden"),
        });
        assert_eq!(scrape(&api.await.client).await, expected, "{namespaces:?}");
    }
}
