//! Tests `belay explain workload`.

use super::*;

const AUTOSCALERS: &str = "GET /apis/autoscaling/v2/namespaces/ci/horizontalpodautoscalers";

fn deployment(replicas: i32) -> Value {
    json!({"metadata": {"namespace": "ci", "name": "web", "uid": "d", "resourceVersion": "5", "generation": 1,
            "annotations": {"deployment.kubernetes.io/revision": "1"}},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "web"}}, "template": {},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}},
        "status": {"observedGeneration": 1, "replicas": replicas, "updatedReplicas": replicas,
            "availableReplicas": replicas}})
}

fn set() -> Value {
    json!({"metadata": {"namespace": "ci", "name": "web-h", "uid": "s", "labels": {"pod-template-hash": "h"},
            "annotations": {"deployment.kubernetes.io/revision": "1"},
            "ownerReferences": [controller("apps/v1", "Deployment", "web", "d")]},
        "spec": {"replicas": 1, "template": {}}})
}

fn pod_on(name: &str, node: &str) -> Value {
    let mut pod = pod(&controller("apps/v1", "ReplicaSet", "web-h", "s"));
    pod["metadata"]["name"] = json!(name);
    pod["metadata"]["uid"] = json!(name);
    pod["spec"]["nodeName"] = json!(node);
    pod
}

pub(super) fn policy(handover: &str) -> (&'static str, Reply) {
    let policy = json!({"apiVersion": "belay.dev/v1alpha1", "kind": "HandoverPolicy",
        "metadata": {"namespace": "ci", "name": "web", "uid": "h", "generation": 1, "creationTimestamp": ago(60)},
        "spec": {"targetRef": {"name": "web"}, "handover": handover},
        "status": {"conditions": [{"type": "Protected", "status": "True", "reason": "Protected", "message": "",
            "observedGeneration": 1, "lastTransitionTime": ago(1)}]}});
    (POLICIES, list(&[policy]))
}

async fn explained(responses: &[(&'static str, Reply)]) -> Option<(Value, String)> {
    let api = cluster(responses).await;
    let fetched = fetch::workloads(&api.client, &config_with_rules(), "belay-system", WEB)
        .await
        .unwrap();
    let report = workload::explain(
        &fetched,
        workload::Kind::Deployment,
        "ci",
        "web",
        Clock::wall(),
    )?;
    Some(render(&report))
}

pub(super) fn three_pods() -> Vec<(&'static str, Reply)> {
    let pods = [
        ("web-1", "node-1"),
        ("web-2", "node-2"),
        ("web-3", "node-2"),
    ]
    .map(|(name, node)| pod_on(name, node));
    vec![
        (DEPLOYMENTS, list(&[deployment(3)])),
        (SETS, list(&[set()])),
        (PODS, list(&pods)),
    ]
}

#[tokio::test]
async fn scale_workload_shows_policy_autoscaler_and_evictions() {
    let autoscaler = json!({"metadata": {"namespace": "ci", "name": "web-hpa", "uid": "a", "resourceVersion": "1"},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "minReplicas": 2,
            "maxReplicas": 9}});
    let cordoned = json!({"metadata": {"name": "node-1"}, "spec": {"unschedulable": true}});
    let mut responses = three_pods();
    responses.extend([
        policy("Scale"),
        (AUTOSCALERS, list(&[autoscaler])),
        (NODES, list(&[cordoned])),
    ]);
    let (json, text) = explained(&responses).await.unwrap();
    assert_eq!(json["replicas"], 3);
    let protection =
        json!({"by": "HandoverPolicy web", "handover": "Scale", "readinessDeadlineSeconds": 600});
    assert_eq!(json["protection"], protection);
    assert_eq!(
        json["autoscaler"],
        "HorizontalPodAutoscaler web-hpa (minimum 2, maximum 9)"
    );
    let conditions: Vec<_> = json["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| one["reason"].clone())
        .collect();
    assert_eq!(conditions, ["Supported", "SurgingStrategy", "Protected"]);
    let held: Vec<_> = json["pods"]
        .as_array()
        .unwrap()
        .iter()
        .map(|pod| pod["eviction"]["held"].clone())
        .collect();
    assert_eq!(held, [true, true, true], "{text}");
    for expected in [
        "web (adds 1 by raising the minimum of HorizontalPodAutoscaler web-hpa, up to 9 replicas)",
        "held (",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[tokio::test]
async fn unprotected_workload_shows_reason_and_remedy() {
    let mut responses = three_pods();
    let (_, text) = explained(&responses).await.unwrap();
    assert!(
        text.contains("Not protected") && text.contains("allowed (NotProtected)"),
        "{text}"
    );
    responses.push(policy("Restart"));
    let (json, text) = explained(&responses).await.unwrap();
    assert_eq!(json["conditions"][2]["reason"], "MoreThanOneReplica");
    assert!(
        text.contains("handover: Auto or Scale") && text.contains("allowed (MoreThanOneReplica)"),
        "{text}"
    );
    assert!(
        explained(&[]).await.is_none(),
        "there is no such Deployment"
    );
}

#[tokio::test]
async fn budget_blocks_only_pods_that_are_not_handed_over() {
    let mut responses = three_pods();
    responses.push(exhausted_budget());
    let (_, text) = explained(&responses).await.unwrap();
    assert!(
        text.contains("blocked (PodDisruptionBudget db allows 0 disruptions)"),
        "{text}"
    );
    responses.push(policy("Scale"));
    let (_, text) = explained(&responses).await.unwrap();
    assert!(
        text.contains("held (") && !text.contains("blocked ("),
        "{text}"
    );
}

#[tokio::test]
async fn missing_hook_and_probe_are_caveats_of_a_protected_workload() {
    let mut bare = deployment(3);
    bare["spec"]["template"] =
        json!({"spec": {"containers": [{"name": "web", "ports": [{"containerPort": 80}]}]}});
    let mut responses = three_pods();
    responses.extend([
        (DEPLOYMENTS, list(&[bare])),
        policy("Scale"),
        (POD, Reply::Json(pod_on("web-1", "node-1"))),
    ]);
    let (workload, _) = explained(&responses).await.unwrap();
    let (pod, _) = super::explained(&cluster(&responses).await, &testing::config("")).await;
    let protected = &workload["conditions"][2];
    assert_eq!(protected["status"], "True");
    for text in [
        &protected["message"],
        &workload["warnings"],
        &pod["warnings"],
    ]
    .map(Value::to_string)
    {
        assert!(
            text.contains("preStop")
                && text.contains("readiness")
                && !text.contains("abandonAfter"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn auto_shows_the_selected_mode() {
    let (_, text) = explained(&[three_pods(), vec![policy("Auto")]].concat())
        .await
        .unwrap();
    assert!(text.contains("handover Detach (Auto)"), "{text}");
}
