//! Tests the objects that only a forecast reads.

use serde_json::{Value, json};

use super::written::written;
use super::*;

fn read_with_related(text: &str) -> Cluster {
    let dir = TempDir::new();
    Cluster::read_with_related(
        &[Source::from(dir.write("cluster.json", text))],
        &Progress::default(),
    )
    .unwrap()
}

fn object(kind: RelatedKind, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": kind.api_version(), "kind": kind.name(), "metadata": {"name": name, "namespace": "shop"},
        "spec": spec})
}

fn dump() -> String {
    let container = json!({"name": "web", "env": [{"name": "TOKEN", "value": "hunter2"}],
        "lifecycle": {"preStop": {"exec": {"command": ["hunter2"]}}}});
    let spec = json!({"replicas": 2, "template": {"spec": {"containers": [container]}}});
    let mut deployment = object(RelatedKind::Deployment, "web", &spec);
    deployment["metadata"]["annotations"] =
        json!({"belay.dev/handover": "Auto", "note": "hunter2"});
    let webhook = |name: &str| {
        json!({"name": name, "failurePolicy": "Fail", "matchConditions": [{"name": "hunter2", "expression": "hunter2"}],
            "namespaceSelector": {"matchExpressions": [{"key": "acme.example/team", "operator": "In", "values": ["payments"]}]},
            "clientConfig": {"caBundle": "hunter2", "service": {"namespace": "shop", "name": "web"}}})
    };
    json!([
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web-1", "namespace": "shop"},
            "spec": {"containers": [container]}},
        deployment,
        object(RelatedKind::ReplicaSet, "web-new", &json!({"replicas": 2})),
        object(RelatedKind::ReplicaSet, "web-old", &json!({"replicas": 0})),
        object(RelatedKind::HandoverPolicy, "web", &json!({"ignoreEvictors": ["admin@acme.example"]})),
        object(RelatedKind::EvictionHold, "web-1-hold", &json!({"evictor": "hunter2"})),
        object(RelatedKind::Service, "web", &json!({"selector": {"acme.example/team": "payments"}})),
        {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": "payments"}, "webhooks": [webhook("eviction.hold.belay.dev"), webhook("a.acme.example")]},
    ])
    .to_string()
}

#[test]
fn snapshot_has_only_the_retained_fields_and_round_trips() {
    let text = written(&read_with_related(&dump()));
    for (part, is_retained) in [
        ("hunter2", false),
        ("web-old", false),
        ("web-new", true),
        ("web-1-hold", true),
        ("admin@acme.example", true),
        (r#""matchConditions":[{}]"#, true),
        (r#""belay.dev/handover":"Auto""#, true),
        (
            r#""name":"web","lifecycle":{"preStop":{"sleeps":false}}"#,
            true,
        ),
        (
            r#""containers":[{"lifecycle":{"preStop":{"sleeps":false}}}]"#,
            true,
        ),
    ] {
        assert_eq!(text.contains(part), is_retained, "{part}: {text}");
    }
    let reread = read_with_related(&text);
    assert!(
        reread.related.has_read(RelatedKind::Service)
            && !reread.related.has_read(RelatedKind::Rollout)
    );
    assert_eq!(written(&reread), text);
}

#[test]
fn reader_without_related_kinds_drops_the_objects_and_the_claim() {
    let text = written(&read_with_related(&dump()));
    let rewritten = written(&Cluster::from_reader("snapshot", text.as_bytes()).unwrap());
    assert!(
        !rewritten.contains("Deployment") && !rewritten.contains("forecast"),
        "{rewritten}"
    );
    let old = read_with_related(&rewritten);
    assert!(old.related.has_old_snapshot && !read_with_related(&text).related.has_old_snapshot);
    assert!(
        !written(&old).contains("forecast"),
        "rewriting cannot restore what the old snapshot lacks"
    );
}

#[test]
fn shared_list_of_all_services_does_not_make_a_snapshot_quadratic() {
    let count = limits::MAX_CONFIG_MAP_DEPENDENCIES.isqrt() + 1;
    let names: Vec<String> = (0..count).map(|number| format!("s{number}")).collect();
    let core = |kind: &str, name: &str, field: &str, value: Value| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "shop"}, field: value});
    let mut objects = vec![
        core(
            "ConfigMap",
            "all",
            "data",
            json!({"HOSTS": names.join(",")}),
        ),
        core("ConfigMap", "one", "data", json!({"HOST": "s0"})),
    ];
    let sources = ["all", "one"].map(|name| json!({"configMapRef": {"name": name}}));
    for name in &names {
        let spec = json!({"containers": [{"name": "main", "envFrom": sources}]});
        objects.push(core("Pod", name, "spec", spec));
        objects.push(core("Service", name, "spec", json!({})));
    }

    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    let header = read_with_related(&list.to_string()).related.header;
    let pairs = header.used_services["shop"].values().flatten();
    assert_eq!((pairs.count(), header.has_config_maps), (count, false));
}

#[test]
fn newest_copy_of_a_related_object_wins() {
    let copy = |version: &str, replicas: u32| {
        let mut set = object(
            RelatedKind::StatefulSet,
            "db",
            &json!({"replicas": replicas}),
        );
        set["metadata"]["resourceVersion"] = version.into();
        set
    };
    let cluster = read_with_related(&json!([copy("10", 3), copy("9", 1)]).to_string());
    assert_eq!(
        cluster
            .related
            .workloads(RelatedKind::StatefulSet)
            .map(|set| set.replicas())
            .collect::<Vec<_>>(),
        [3]
    );
}

#[test]
fn every_command_reads_stateful_sets_or_reports_why_not() {
    let spec = json!({"replicas": 3});
    let both = json!([
        object(RelatedKind::StatefulSet, "db", &spec),
        object(RelatedKind::Deployment, "web", &spec)
    ]);
    let header = |kind: &str| {
        json!([{"apiVersion": "belay.dev/v1alpha1", "kind": "ClusterSnapshot", "format": 1,
            "forecast": {"unread": [{"kind": kind, "message": "forbidden"}]}}])
    };
    for (input, sets, warnings) in [
        (both, 1, 0),
        (header("StatefulSet"), 0, 1),
        (header("Service"), 0, 0),
    ] {
        let Cluster { related, info, .. } =
            Cluster::from_reader("input", input.to_string().as_bytes()).unwrap();
        assert_eq!(
            related.workloads(RelatedKind::StatefulSet).count(),
            sets,
            "{input}"
        );
        assert_eq!(related.workloads(RelatedKind::Deployment).count(), 0);
        assert_eq!(info.input_warnings().len(), warnings, "{input}");
        assert_eq!(info.context().lacks_security_contexts, sets == 0, "{input}");
    }
}

#[test]
fn related_object_with_an_invalid_field_is_reported() {
    let table = [
        (RelatedKind::Deployment, json!({"replicas": -1})),
        (
            RelatedKind::StatefulSet,
            json!({"template": {"spec": {"containers": 1}}}),
        ),
        (RelatedKind::ScaledObject, json!({"minReplicaCount": "two"})),
        (RelatedKind::Service, json!({"selector": ["app"]})),
        (RelatedKind::HandoverPolicy, json!({"surgeReplicas": "two"})),
    ];
    for (kind, spec) in table {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}});
        let cluster = read_with_related(&json!([node, object(kind, "web", &spec)]).to_string());
        let [warning] = cluster.info.input_warnings().try_into().unwrap();
        assert_eq!(
            warning.reason,
            belay_messages::WarningReason::UnreadableObject
        );
        assert_eq!(warning.objects, [format!("{} shop/web", kind.name())]);
    }
}

#[test]
fn anonymization_replaces_names_but_keeps_keywords() {
    let mut cluster = read_with_related(&dump());
    let verdict = BusyVerdict {
        namespace: "shop".into(),
        name: "web-1".into(),
        rule: "acme-jobs".into(),
        limit_seconds: 60,
        has_foreign_do_not_disrupt: false,
        has_foreign_safe_to_evict: false,
    };
    cluster.related.header.busy_pods = Some(vec![verdict]);
    cluster.related.header.unread.push(UnreadKind {
        kind: "Rollout".into(),
        message: "user acme is forbidden".into(),
    });
    let text = written(&cluster.anonymised().unwrap());
    for name in ["shop", "acme", "payments", "\"web\"", "web-"] {
        assert!(!text.contains(name), "{name}: {text}");
    }
    for keyword in [
        "eviction.hold.belay.dev",
        r#""belay.dev/handover":"Auto""#,
        r#""failurePolicy":"Fail""#,
    ] {
        assert!(text.contains(keyword), "{keyword}: {text}");
    }
}

#[test]
fn anonymized_configuration_always_has_a_consolidation_section() {
    let table = [
        ("evictionHold: {defaultPolicy: {handover: Auto}}", json!({})),
        ("consolidation: {mode: Advise}", json!({"mode": "Advise"})),
    ];
    for (text, expected) in table {
        let labels = json!({"app.kubernetes.io/part-of": "belay"});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"config.yaml": text},
            "metadata": {"name": "belay", "namespace": "belay-system", "labels": labels}});
        let cluster = read_with_related(&json!([map]).to_string())
            .anonymised()
            .unwrap();
        let sections: Value = serde_json::from_str(&cluster.info.configurations[0].text).unwrap();
        assert_eq!(sections["consolidation"], expected, "{text}");
    }
}
