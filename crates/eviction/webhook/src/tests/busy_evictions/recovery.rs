//! Tests the presets `statefulsets` and `longhorn`, and the rule in the guide for StatefulSets.

use belay_cache::index::RelatedSink;
use belay_client::watch::discovery::{Resources, ServedKind};
use belay_config::Config;
use belay_holds::view::GroupKind;

use super::*;

const STATEFUL_SETS: &str =
    include_str!("../../../../../../charts/belay/files/presets/statefulsets.yaml");
const LONGHORN: &str = include_str!("../../../../../../charts/belay/files/presets/longhorn.yaml");

/// `src/tests/docs/busy.rs` checks that the guide shows these values.
const ELASTICSEARCH: &str = include_str!("elasticsearch.yaml");

fn stateful_set() -> Value {
    json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"namespace": "default", "name": "db", "uid": "s"},
        "spec": {"replicas": 2, "minReadySeconds": 600, "selector": {"matchLabels": {"app": "db"}}},
        "status": {"replicas": 2, "availableReplicas": 2}})
}

/// Returns an available member, after applying a merge patch.
fn member(name: &str, patch: &Value) -> Value {
    let mut member = pod(
        name,
        &controller("apps/v1", "StatefulSet", "db", "s"),
        &json!({}),
    );
    member["metadata"]["name"] = json!(name);
    json_patch::merge(&mut member, patch);
    member
}

/// Starts an API server on which `db-1` has this patch, and its claim is bound to a volume on `volume_host`.
async fn cluster(patch: &Value, volume_host: &str) -> ApiServer {
    let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [volume_host]}]});
    let volume = json!({"metadata": {}, "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}});
    let claim = json!({"metadata": {}, "spec": {"volumeName": "v"}});
    api(&[
        (
            "GET /apis/apps/v1/namespaces/default/statefulsets/db",
            Reply::Json(stateful_set()),
        ),
        (
            LINKED,
            list(&[member("db-0", &json!({})), member("db-1", patch)]),
        ),
        (
            "GET /api/v1/namespaces/default/pods/db-1",
            Reply::Json(member("db-1", patch)),
        ),
        (
            "GET /api/v1/namespaces/default/persistentvolumeclaims/data",
            Reply::Json(claim),
        ),
        ("GET /api/v1/persistentvolumes/v", Reply::Json(volume)),
        (
            "GET /api/v1/nodes",
            list(&[json!({"metadata": {"name": volume_host}})]),
        ),
    ])
    .await
}

/// Returns a webhook in whose cache `db-1` has this patch.
fn start(config: &Config, api: &ApiServer, patch: &Value) -> Webhook {
    let (resources, kind) = (Resources::default(), GroupKind::new("apps", "StatefulSet"));
    resources.set(&kind, Some(ServedKind::new(&kind, "v1", "statefulsets")));
    let live = LiveReader::new(api.client.clone(), resources).with_long_timeout();
    let webhook = Webhook::with_setup(config, |handlers| handlers.live = Some(live));
    webhook.cache_owner(stateful_set());
    for pod in [member("db-0", &json!({})), member("db-1", patch)] {
        let subset: PodSubset = serde_json::from_value(pod.clone()).unwrap();
        IndexSink(webhook.handlers.index.clone()).apply(project::pod(&subset, false));
        webhook.cache_pod(0, pod);
    }
    webhook
}

async fn assert_eviction(webhook: &Webhook, name: &str, expected: &str) {
    let (decision, response) = webhook.evict(&EVICTION.replace(NAME, name)).await;
    let actual = format!("{decision}: {}", message(&response));
    assert!(actual.contains(expected), "expected {expected:?}: {actual}");
}

/// Returns the sink for the first rule's related objects, and a function that projects an object.
fn related(
    webhook: &Webhook,
) -> (
    RelatedSink,
    impl Fn(&str, &str, &Value) -> Option<project::busy::RelatedObject>,
) {
    let index = webhook.handlers.index.clone();
    let kind = index.rules()[0].spec.related.clone().unwrap().kind;
    let sink = RelatedSink {
        index,
        kind,
        resources: Resources::default(),
    };
    let projection = sink.projection();
    (sink, move |namespace: &str, name: &str, status: &Value| {
        let object = json!({"metadata": {"namespace": namespace, "name": name}, "spec": {"numberOfReplicas": 3}, "status": status});
        projection(&serde_json::from_value(object).unwrap())
    })
}

#[tokio::test]
async fn member_is_awaited_even_if_the_cache_and_the_status_lag() {
    let ready = |status, age| json!({"status": {"conditions": [{"type": "Ready", "status": status, "lastTransitionTime": ago(age)}]}});
    let pending = json!({"metadata": {"creationTimestamp": ago(1)}, "status": {"phase": "Pending", "conditions": []},
        "spec": {"nodeName": null, "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
    let table = [
        (json!({}), "", "Allow Idle"),
        (
            json!({"metadata": {"deletionTimestamp": ago(0)}}),
            "",
            "db-1, which is terminating",
        ),
        (
            json!({"metadata": {"ownerReferences": []}}),
            "",
            "db-1, which is missing",
        ),
        (
            ready("True", 0),
            "",
            "db-1, which has not been ready for minReadySeconds (600s)",
        ),
        (ready("False", 1), "", "db-1, which is not ready"),
        (ready("False", 31), "", "Allow Idle"),
        (
            pending.clone(),
            "node-2",
            "db-1, which is not ready and has no node",
        ),
        (pending, "node-1", "Allow Idle"),
    ];
    let config = testing::config_with_rules(STATEFUL_SETS);
    for (patch, volume_host, expected) in table {
        let api = cluster(&patch, volume_host).await;
        for cached in [json!({}), patch] {
            let webhook = start(&config, &api, &cached);
            assert_eviction(&webhook, "db-0", expected).await;
            assert_eviction(&webhook, "db-1", "Allow").await;
        }
    }
}

#[tokio::test]
async fn one_degraded_volume_among_thousands_holds_an_instance_manager() {
    let api = api(&[]).await;
    let webhook = start(
        &testing::config_with_rules(LONGHORN),
        &api,
        &json!({"status": {"conditions": []}}),
    );
    let (mut sink, volume) = related(&webhook);
    sink.replace(Vec::new());
    assert_eviction(&webhook, "db-0", "check that their CRD is installed").await;
    assert_eviction(&webhook, "db-1", "Allow NotReady").await;
    let healthy = json!({"state": "attached", "robustness": "healthy", "lastDegradedAt": ""});
    let degraded = |state, since: Value| json!({"state": state, "robustness": "degraded", "lastDegradedAt": since});
    let moving = |state: &str, node: &str, unused_since: Value| {
        json!({"state": state, "robustness": "unknown", "ownerID": node,
            "kubernetesStatus": {"workloadsStatus": [{"podStatus": "Pending"}], "lastPodRefAt": unused_since}})
    };
    let mut never_used = moving("detached", "node-1", json!(""));
    never_used["kubernetesStatus"]["workloadsStatus"] = Value::Null;
    let used_by = |phases: [&str; 2]| {
        let mut status = moving("detached", "node-1", json!(""));
        status["kubernetesStatus"]["workloadsStatus"] =
            phases.map(|phase| json!({"podStatus": phase})).into();
        status
    };
    let table = [
        ("default", never_used, "Allow Idle"),
        ("default", used_by(["Succeeded", "Failed"]), "Allow Idle"),
        ("default", used_by(["Succeeded", "Running"]), "Hold PodBusy"),
        (
            "default",
            moving("detached", "node-1", json!("")),
            "waiting for a Longhorn volume to attach",
        ),
        (
            "default",
            moving("detaching", "node-1", json!(ago(0))),
            "Hold PodBusy",
        ),
        (
            "default",
            moving("attaching", "node-2", json!("")),
            "Hold PodBusy",
        ),
        (
            "default",
            moving("detached", "node-2", json!("")),
            "Allow Idle",
        ),
        (
            "default",
            moving("detached", "node-1", json!(ago(2))),
            "Allow Idle",
        ),
        (
            "default",
            degraded("attached", json!(ago(1))),
            "waiting for Longhorn to rebuild a degraded volume",
        ),
        ("default", degraded("attached", json!("")), "Hold PodBusy"),
        (
            "default",
            degraded("attached", json!(ago(31))),
            "Allow Idle",
        ),
        ("default", degraded("detached", json!(ago(1))), "Allow Idle"),
        ("default", json!({}), "Allow Idle"),
        ("other", degraded("attached", json!(ago(1))), "Allow Idle"),
    ];
    for (namespace, status, expected) in table {
        let webhook = start(&testing::config_with_rules(LONGHORN), &api, &json!({}));
        let (mut sink, _) = related(&webhook);
        sink.replace(
            (0..2000)
                .map(|name| volume("default", &name.to_string(), &healthy))
                .collect(),
        );
        sink.apply(volume(namespace, "last", &status));
        assert_eviction(&webhook, "db-0", expected).await;
        sink.delete(volume(namespace, "last", &status));
        assert_eviction(&webhook, "db-0", "Allow Idle").await;
    }
}

#[tokio::test]
async fn rule_in_the_guide_waits_for_the_operators_health_field() {
    let api = cluster(&json!({}), "").await;
    for status in [json!({}), json!({"health": "yellow"})] {
        let webhook = start(&testing::config(ELASTICSEARCH), &api, &json!({}));
        let (mut sink, object) = related(&webhook);
        sink.apply(object("default", "logs", &status));
        assert_eviction(
            &webhook,
            "db-0",
            "waiting for Elasticsearch to become green",
        )
        .await;
        sink.apply(object("default", "logs", &json!({"health": "green"})));
        assert_eviction(&webhook, "db-0", "Allow Idle").await;
    }
}
