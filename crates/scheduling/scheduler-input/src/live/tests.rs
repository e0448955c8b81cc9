use serde_json::json;

use super::*;
use belay_client::testing::{ApiServer, Kind as Served, RecordedRequest, Reply};

const NOW: Timestamp = Timestamp::UNIX_EPOCH;

/// The kinds that the fake API server serves in addition to the core group. Karpenter is not installed.
const SERVED: [Served; 2] = [
    Served::namespaced([
        "policy",
        "v1",
        "PodDisruptionBudget",
        "poddisruptionbudgets",
    ]),
    Served::cluster_scoped(["storage.k8s.io", "v1", "StorageClass", "storageclasses"]),
];

fn version() -> Reply {
    let text = [
        "gitCommit",
        "gitTreeState",
        "goVersion",
        "compiler",
        "platform",
        "buildDate",
    ]
    .map(|key| (key, json!("")));
    let mut version: serde_json::Map<_, _> = text
        .map(|(key, value)| (key.to_owned(), value))
        .into_iter()
        .collect();
    version.extend(
        [("major", "1"), ("minor", "36"), ("gitVersion", "v1.36.1")]
            .map(|(key, value)| (key.to_owned(), value.into())),
    );
    Reply::Json(version.into())
}

/// Returns one page of a list, with `next` as the continue token.
fn page(kind: &str, names: &[&str], next: &str) -> Reply {
    let items: Vec<_> = names
        .iter()
        .map(|name| json!({"metadata": {"name": name, "namespace": "shop"}}))
        .collect();
    Reply::Json(
        json!({"kind": format!("{kind}List"), "apiVersion": "v1", "metadata": {"continue": next}, "items": items}),
    )
}

fn empty() -> Reply {
    Reply::Json(json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": null}))
}

async fn read(
    respond: impl Fn(&RecordedRequest) -> Reply + Send + Sync + 'static,
) -> (kube::Result<Cluster>, Vec<RecordedRequest>) {
    let api = ApiServer::serving(&SERVED, respond).await;
    let cluster = super::read(&api.client, "belay-system", NOW, &Progress::default()).await;
    (cluster, api.take_requests())
}

fn names(cluster: Cluster) -> Vec<String> {
    let mut names = Vec::new();
    cluster
        .for_each_object(&mut |object| names.push(object.metadata().name.clone()))
        .unwrap();
    names
}

#[tokio::test]
async fn lists_are_paginated_and_forbidden_kinds_are_recorded() {
    let (cluster, asked) = read(|asked| match (&*asked.method_and_path, asked.query.get("continue").map(String::as_str)) {
        ("GET /version", _) => version(),
        ("GET /api/v1/pods", None) => page("Pod", &["a", "b"], "2"),
        ("GET /api/v1/pods", Some("2")) => page("Pod", &["c"], ""),
        ("GET /api/v1/events", _) => Reply::Status(403, "events is forbidden"),
        ("GET /api/v1/namespaces/belay-system/configmaps", _) => Reply::Json(json!({
            "kind": "ConfigMapList", "apiVersion": "v1", "metadata": {}, "items": [{"data": {"config.yaml": "a: b"},
                "metadata": {"name": "belay", "namespace": "belay-system", "labels": {PART_OF_LABEL.0: PART_OF_LABEL.1}}}]})),
        _ => empty(),
    })
    .await;
    let cluster = cluster.unwrap();
    let header = cluster.info.header.clone().unwrap();
    assert_eq!(
        (header.taken_at, header.server_version.as_deref()),
        (Some(NOW), Some("v1.36.1"))
    );
    assert_eq!(
        header.unread,
        [UnreadKind {
            kind: "Event".into(),
            message: "events is forbidden".into()
        }]
    );
    assert!(
        cluster.info.has_read(Kind::NodePool),
        "a kind that is not served has no objects"
    );
    assert!(cluster.info.has_read(Kind::Pod) && !cluster.info.has_read(Kind::Event));
    assert_eq!(
        cluster.info.why_unread("Event"),
        Some("events is forbidden")
    );
    assert_eq!(cluster.info.configurations[0].text, "a: b");
    assert_eq!(names(cluster), ["a", "b", "c"]);

    assert!(
        asked
            .iter()
            .all(|asked| asked.method_and_path.starts_with("GET ")),
        "{asked:?}"
    );
    let query_for = |path: &str| {
        asked
            .iter()
            .find(|asked| asked.method_and_path == format!("GET {path}"))
            .unwrap()
            .query
            .clone()
    };
    assert_eq!(query_for("/api/v1/pods")["limit"], "500");
    assert_eq!(
        query_for("/api/v1/events")["fieldSelector"],
        "reason=Nominated"
    );
    assert_eq!(
        query_for("/apis/policy/v1/poddisruptionbudgets")["limit"],
        "500"
    );
    assert_eq!(
        query_for("/api/v1/namespaces/belay-system/configmaps")["labelSelector"],
        "app.kubernetes.io/part-of=belay"
    );
}

#[tokio::test]
async fn expired_list_falls_back_to_one_unpaged_list() {
    let expired = || Reply::Status(410, "too old");
    for (unpaged, error, pods) in [
        (page("Pod", &["a", "b"], ""), None, &["a", "b"][..]),
        (expired(), Some("too old"), &[]),
    ] {
        let (cluster, _) = read(move |request| match &*request.method_and_path {
            "GET /version" => version(),
            "GET /api/v1/pods" if request.query.contains_key("continue") => expired(),
            "GET /api/v1/pods" if request.query.contains_key("limit") => {
                page("Pod", &["deleted"], "2")
            }
            "GET /api/v1/pods" => unpaged.clone(),
            _ => empty(),
        })
        .await;
        let cluster = cluster.unwrap();
        assert_eq!(cluster.info.why_unread("Pod"), error);
        assert_eq!(names(cluster), pods);
    }
}

#[tokio::test]
async fn missing_permissions_are_reported() {
    let (cluster, _) = read(|request| match &*request.method_and_path {
        "GET /version" => version(),
        _ => Reply::Status(403, "it is forbidden"),
    })
    .await;
    // Kinds that are not served are treated as read, so the read does not fail.
    let header = cluster.unwrap().info.header.unwrap();
    assert!(
        header
            .unread
            .iter()
            .any(|unread| unread.kind == "Node" && unread.message == "it is forbidden")
    );
    let (cluster, _) = read(|_| Reply::Status(401, "Unauthorized")).await;
    assert_eq!(describe(&cluster.unwrap_err()), "Unauthorized");
}

#[tokio::test]
async fn device_kinds_are_read_in_their_served_version() {
    const DEVICES: [Served; 3] = [
        Served::cluster_scoped([
            "resource.k8s.io",
            "v1beta1",
            "ResourceSlice",
            "resourceslices",
        ]),
        Served::namespaced([
            "resource.k8s.io",
            "v1beta1",
            "ResourceClaim",
            "resourceclaims",
        ]),
        Served::cluster_scoped([
            "resource.k8s.io",
            "v1alpha3",
            "DeviceTaintRule",
            "devicetaintrules",
        ]),
    ];
    let single_item_list = |version: &str, kind: &str, name: &str| {
        Reply::Json(
            json!({"kind": format!("{kind}List"), "apiVersion": format!("resource.k8s.io/{version}"),
            "items": [{"metadata": {"name": name}}]}),
        )
    };
    let api = ApiServer::serving(&DEVICES, move |request: &RecordedRequest| {
        match &*request.method_and_path {
            "GET /version" => version(),
            "GET /apis/resource.k8s.io/v1beta1/resourceslices" => {
                single_item_list("v1beta1", "ResourceSlice", "slice")
            }
            "GET /apis/resource.k8s.io/v1alpha3/devicetaintrules" => {
                single_item_list("v1alpha3", "DeviceTaintRule", "rule")
            }
            "GET /apis/resource.k8s.io/v1beta1/resourceclaims" => {
                Reply::Status(403, "resourceclaims is forbidden")
            }
            _ => empty(),
        }
    })
    .await;
    let cluster = super::read(&api.client, "belay-system", NOW, &Progress::default())
        .await
        .unwrap();
    assert!(
        cluster.info.has_read(Kind::DeviceClass),
        "a kind that is not served has no objects"
    );
    assert!(!cluster.info.has_read(Kind::ResourceClaim));
    assert_eq!(
        cluster.info.why_unread("ResourceClaim"),
        Some("resourceclaims is forbidden")
    );
    assert_eq!(names(cluster), ["slice", "rule"]);
}

#[tokio::test]
async fn unreadable_item_is_skipped_with_warning() {
    let (cluster, _) = read(|request| match &*request.method_and_path {
        "GET /version" => version(),
        "GET /api/v1/pods" => Reply::Json(json!({"kind": "PodList", "apiVersion": "v1", "items": [
            {"metadata": {"name": "bad", "namespace": "shop"}, "spec": {"containers": 1}},
            {"metadata": {"name": "good", "namespace": "shop"}}]})),
        _ => empty(),
    })
    .await;
    let cluster = cluster.unwrap();
    let [warning] = cluster.info.input_warnings().try_into().unwrap();
    assert_eq!(
        warning.reason,
        belay_messages::WarningReason::UnreadableObject
    );
    assert!(
        warning
            .message
            .contains("Pod shop/bad: spec.containers: invalid type"),
        "{warning:?}"
    );
    assert!(cluster.info.has_read(Kind::Pod));
    assert_eq!(names(cluster), ["good"]);
}

#[tokio::test]
async fn autoscaler_status_is_optional_and_found_by_pod_namespace() {
    // The pod in the namespace `shop`, the only namespace with readable ConfigMaps, and whether the status is found.
    let table = [
        ("web", "kube-system", true),
        ("aws-cluster-autoscaler-1", "shop", true),
        ("aws-cluster-autoscaler-1", "kube-system", true),
        ("web", "shop", false),
    ];
    for (pod, namespace, is_found) in table {
        let readable = format!("GET /api/v1/namespaces/{namespace}/configmaps");
        let (cluster, _) = read(move |request| match &*request.method_and_path {
            "GET /version" => version(),
            "GET /api/v1/pods" => page("Pod", &[pod], ""),
            path if path == readable => Reply::Json(
                json!({"kind": "ConfigMapList", "apiVersion": "v1", "items": [
                {"metadata": {"name": AUTOSCALER_STATUS}, "data": {"status": "healthy"}}]}),
            ),
            _ if request
                .query
                .get("fieldSelector")
                .is_some_and(|fields| fields.ends_with(AUTOSCALER_STATUS)) =>
            {
                Reply::Status(403, "configmaps is forbidden")
            }
            _ => empty(),
        })
        .await;
        let info = cluster.unwrap().info;
        assert_eq!(
            info.autoscaler_status.as_deref(),
            is_found.then_some("healthy"),
            "{pod} {namespace}"
        );
        assert_eq!(info.header.unwrap().unread, []);
    }
}

#[tokio::test]
async fn related_kinds_are_optional_and_only_listed_on_request() {
    let respond = |request: &RecordedRequest| match &*request.method_and_path {
        "GET /version" => version(),
        "GET /api/v1/services" => page("Service", &["web"], ""),
        "GET /api/v1/replicationcontrollers" => Reply::Status(403, "it is forbidden"),
        _ => empty(),
    };
    let (_, requests) = read(respond).await;
    assert!(
        requests
            .iter()
            .all(|request| request.method_and_path != "GET /api/v1/services")
    );

    let api = ApiServer::serving(&SERVED, respond).await;
    let cluster = read_with_related(
        &Documents::new(&api.client),
        "belay-system",
        NOW,
        &Progress::default(),
    )
    .await
    .unwrap();
    assert_eq!(cluster.related.objects(RelatedKind::Service).count(), 1);
    let forbidden = UnreadKind {
        kind: "ReplicationController".into(),
        message: "it is forbidden".into(),
    };
    assert_eq!(cluster.related.header.unread, [forbidden]);
    assert!(
        cluster.related.has_read(RelatedKind::Rollout),
        "a kind that is not served has no objects"
    );
    assert_eq!(
        cluster.info.header.unwrap().unread,
        [],
        "a plan must not report related kinds"
    );
}

#[tokio::test]
async fn second_read_with_the_same_documents_omits_only_the_settings() {
    let api = ApiServer::serving(&SERVED, |request| match &*request.method_and_path {
        "GET /version" => version(),
        _ => empty(),
    })
    .await;
    let documents = Documents::new(&api.client);
    for _ in 0..2 {
        read_with_related(&documents, "belay-system", NOW, &Progress::default())
            .await
            .unwrap();
    }

    let requests = api.take_requests();
    for (resource, expected) in [
        ("/limitranges", 1),
        ("/pods", 2),
        ("/poddisruptionbudgets", 2),
    ] {
        let lists = requests
            .iter()
            .filter(|request| request.method_and_path.ends_with(resource));
        assert_eq!(lists.count(), expected, "{resource}");
    }
}

#[tokio::test]
async fn stateful_sets_are_always_listed_and_a_failure_is_a_warning() {
    const APPS: [Served; 1] = [Served::namespaced([
        "apps",
        "v1",
        "StatefulSet",
        "statefulsets",
    ])];
    for is_allowed in [true, false] {
        let api = ApiServer::serving(&APPS, move |request: &RecordedRequest| match &*request.method_and_path {
            "GET /version" => version(),
            "GET /apis/apps/v1/statefulsets" if is_allowed => Reply::Json(
                json!({"kind": "StatefulSetList", "apiVersion": "apps/v1", "items": [{"metadata": {"name": "db"}}]}),
            ),
            "GET /apis/apps/v1/statefulsets" => Reply::Status(403, "statefulsets is forbidden"),
            _ => empty(),
        })
        .await;
        let cluster = super::read(&api.client, "belay-system", NOW, &Progress::default())
            .await
            .unwrap();
        assert_eq!(
            cluster.related.workloads(RelatedKind::StatefulSet).count(),
            usize::from(is_allowed)
        );
        let warnings = cluster.info.input_warnings();
        assert_eq!(
            warnings
                .iter()
                .any(|one| one.message.contains("statefulsets is forbidden")),
            !is_allowed,
            "{warnings:?}"
        );
    }
}
