use serde_json::{Value, json};

use super::*;
use crate::testing::{ApiServer, Reply};

const NOW: Timestamp = Timestamp::constant(1_800_000_000, 0);

fn query() -> OutlookQuery {
    OutlookQuery {
        held_pod: "web".into(),
        is_ready: true,
        node: "own".into(),
        requested_at: NOW,
        unschedulable: ["new".into()].into(),
        needs_node_since: NOW,
        creating: BTreeSet::new(),
        surge_replicas: 0,
    }
}

fn list(item: &Value) -> Reply {
    Reply::Json(json!({"apiVersion": "v1", "kind": "List", "metadata": {}, "items": [item]}))
}

#[tokio::test]
async fn only_another_node_that_the_pod_selects_and_tolerates_is_awaited() {
    for row @ (name, pool, taint, expected) in [
        ("other", "web", UNSCHEDULABLE, true),
        ("other", "web", "tolerated", true),
        ("own", "web", UNSCHEDULABLE, false),
        ("other", "batch", UNSCHEDULABLE, false),
        ("other", "web", taints::TO_BE_DELETED, false),
    ] {
        let pod = json!({"metadata": {}, "spec": {"nodeSelector": {"pool": "web"}, "tolerations": [{"key": "tolerated"}]}});
        let node = json!({"metadata": {"name": name, "labels": {"pool": pool}},
            "spec": {"taints": [{"key": taint, "effect": "NoSchedule"}]}});
        let api = ApiServer::start(move |request| {
            Reply::Json(
                if request.method_and_path.contains("/pods/") {
                    &pod
                } else {
                    &node
                }
                .clone(),
            )
        })
        .await;
        assert_eq!(
            is_node_returning(&api.client, "shop", &query(), [name.into()].into())
                .await
                .unwrap(),
            expected,
            "{row:?}"
        );
    }
}

#[tokio::test]
async fn new_node_claim_is_a_launch_and_a_cluster_without_karpenter_has_none() {
    let claim = |created: Timestamp| {
        list(&json!({"metadata": {"name": "a", "creationTimestamp": created.to_string()}}))
    };
    for (reply, expected) in [
        (claim(NOW), true),
        (claim(Timestamp::UNIX_EPOCH), false),
        (Reply::Status(404, "not found"), false),
        (Reply::Status(403, "forbidden"), false),
    ] {
        let api = ApiServer::start(move |_| reply.clone()).await;
        assert_eq!(
            is_node_launching(&api.client, &query(), NOW).await.unwrap(),
            expected
        );
    }
}
