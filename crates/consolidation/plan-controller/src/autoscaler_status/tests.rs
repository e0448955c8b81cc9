use belay_client::testing::{ApiServer, Reply};
use serde_json::json;

use super::*;

const YAML: &str = "time: 2026-12-24 12:00:SECONDS.5 +0000 UTC
autoscalerStatus: Running
nodeGroups:
- name: general
  health:
    minSize: MINIMUM
    lastProbeTime: \"2026-12-24T12:00:SECONDSZ\"
    lastTransitionTime: \"2026-12-24T11:00:SECONDSZ\"
";

const TEXT: &str = "Cluster-autoscaler status at 2026-12-24 12:00:SECONDS.5 +0000 UTC:
NodeGroups:
  Name:        general
  Health:      Healthy (ready=3 cloudProviderTarget=3 (minSize=MINIMUM, maxSize=5))
               LastProbeTime:      2026-12-24 12:00:SECONDS.5 +0000 UTC m=+1SECONDS.1
               LastTransitionTime: 2026-12-24 11:00:SECONDS.5 +0000 UTC m=+SECONDS.1
";

fn config_map(status: &str) -> Reply {
    Reply::Json(
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}, "data": {"status": status}}),
    )
}

async fn read_reply(reply: Reply) -> Option<String> {
    let api = ApiServer::start(move |_| reply.clone()).await;
    let status = read(&api.client, Some("previous".to_owned())).await;
    let path = "GET /api/v1/namespaces/kube-system/configmaps/cluster-autoscaler-status";
    assert_eq!(api.take_requests()[0].method_and_path, path);
    status
}

#[tokio::test]
async fn timestamps_are_not_a_change_but_sizes_are() {
    for format in [YAML, TEXT] {
        let status = |seconds, minimum| {
            read_reply(config_map(
                &format
                    .replace("SECONDS", seconds)
                    .replace("MINIMUM", minimum),
            ))
        };
        assert_eq!(status("10", "1").await, status("20", "1").await);
        assert_ne!(status("10", "1").await, status("10", "3").await);
    }
}

#[tokio::test]
async fn previous_status_is_kept_only_on_a_temporary_error() {
    for (code, expected) in [(404, None), (403, None), (503, Some("previous"))] {
        assert_eq!(
            read_reply(Reply::Status(code, "error")).await.as_deref(),
            expected,
            "{code}"
        );
    }
}
