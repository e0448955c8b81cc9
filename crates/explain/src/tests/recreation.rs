//! Tests what `belay explain pod` reports about the replacement, from a live cluster and from a dump.

use belay_testing::TempDir;

use super::*;

const CLASS: &str = "GET /apis/scheduling.k8s.io/v1/priorityclasses/high";
const QUOTAS: &str = "GET /api/v1/namespaces/ci/resourcequotas";
const RANGES: &str = "GET /api/v1/namespaces/ci/limitranges";
const NAMESPACE: &str = "GET /api/v1/namespaces/ci";
const STATEFUL_SET: &str = "GET /apis/apps/v1/namespaces/ci/statefulsets/db";

fn owned_by(api_version: &str, kind: &str, changes: &Value) -> Value {
    let mut pod = pod(&controller(api_version, kind, "db", "o"));
    pod["spec"]["containers"] = json!([{"name": "main"}]);
    json_patch::merge(&mut pod, changes);
    pod
}

fn with_priority(kind: &str) -> Value {
    owned_by(
        "apps/v1",
        kind,
        &json!({"spec": {"priorityClassName": "high", "priority": 10}}),
    )
}

fn class(name: &str) -> Value {
    json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name}, "value": 10})
}

async fn live(pod: &Value, responses: &[(&'static str, Reply)]) -> Value {
    let api = cluster(&[&[(POD, Reply::Json(pod.clone()))], responses].concat()).await;
    explained(&api, &testing::config("")).await.0
}

async fn from_dump(objects: &[Value]) -> Value {
    let directory = TempDir::new();
    let file = directory.write("dump.json", &json!(objects).to_string());
    let cluster = Cluster::read_with_related(&[file.into()], &<_>::default()).unwrap();
    let installation = Installation::find(&cluster, None, "belay-system").unwrap();
    json!(
        Explainer::from_dump(cluster, installation)
            .unwrap()
            .pod("ci", "w")
            .await
            .unwrap()
    )
}

#[tokio::test]
async fn cluster_and_dump_agree_on_whether_the_pod_returns() {
    let task = owned_by(
        "argoproj.io/v1alpha1",
        "Workflow",
        &json!({"spec": {"restartPolicy": "Never"}}),
    );
    let detached = owned_by(
        "apps/v1",
        "Deployment",
        &json!({"metadata": {"annotations": {"belay.dev/detached-from": "{}"}}}),
    );
    let finished = owned_by(
        "batch/v1",
        "Job",
        &json!({"status": {"phase": "Succeeded"}}),
    );
    let privileged = owned_by("apps/v1", "ReplicaSet", &json!({"spec": {"hostPID": true}}));
    let revised = owned_by(
        "apps/v1",
        "StatefulSet",
        &json!({"metadata": {"labels": {"controller-revision-hash": "1"}}}),
    );
    let baseline = json!({"apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": "ci", "labels": {"pod-security.kubernetes.io/enforce": "baseline"}}});
    let updating = json!({"apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": {"namespace": "ci", "name": "db", "uid": "o"},
        "spec": {"template": {"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": "1"}}}]}}},
        "status": {"currentRevision": "1", "updateRevision": "2"}});
    let table = [
        (
            with_priority("ReplicaSet"),
            Some((CLASS, class("high"))),
            "Recreated",
            true,
            "immediately",
        ),
        (with_priority("ReplicaSet"), None, "Rejected", false, "high"),
        (
            privileged,
            Some((NAMESPACE, baseline)),
            "Rejected",
            false,
            "Pod Security",
        ),
        (
            revised,
            Some((STATEFUL_SET, updating)),
            "Updated",
            true,
            "requests more",
        ),
        (task, None, "NotRecreated", false, "task"),
        (detached, None, "AlreadyReplaced", false, "detached"),
        (finished, None, "NotRecreated", false, "finished"),
    ];
    for (pod, related, reason, elsewhere, expected) in table {
        let responses = Vec::from_iter(
            related
                .clone()
                .map(|(request, object)| (request, Reply::Json(object))),
        );
        let report = live(&pod, &responses).await;
        let recreation = &report["recreation"];
        assert_eq!(
            (&recreation["reason"], &recreation["elsewhere"]),
            (&json!(reason), &json!(elsewhere)),
            "{pod}"
        );
        assert!(
            recreation["message"].as_str().unwrap().contains(expected),
            "{recreation}"
        );
        assert_eq!(report.get("unread"), None);
        // Another class shows that the dump includes the kind.
        let objects: Vec<Value> = [pod, class("other")]
            .into_iter()
            .chain(related.map(|(_, object)| object))
            .collect();
        assert_eq!(&from_dump(&objects).await["recreation"], recreation);
    }
}

#[tokio::test]
async fn denied_read_makes_the_replacement_unknown() {
    for (request, what) in [
        (CLASS, "PriorityClass high"),
        (QUOTAS, "ResourceQuotas"),
        (RANGES, "LimitRanges"),
        (NAMESPACE, "namespace ci"),
        (STATEFUL_SET, "StatefulSet db"),
    ] {
        let responses = [
            (CLASS, Reply::Json(class("high"))),
            (request, Reply::Status(403, "forbidden")),
        ];
        let report = live(&with_priority("StatefulSet"), &responses).await;
        assert_eq!(report["recreation"]["reason"], "Unknown", "{what}");
        assert_eq!(report["unread"], json!([format!("{what}: forbidden")]));
    }
}

#[tokio::test]
async fn dump_without_classes_does_not_show_that_one_was_deleted() {
    let report = from_dump(&[with_priority("ReplicaSet")]).await;
    assert_eq!(report["recreation"]["reason"], "Unknown");
    let unread = report["unread"].to_string();
    assert!(
        unread.contains("PriorityClass") && unread.contains("ResourceQuota"),
        "{unread}"
    );
}
