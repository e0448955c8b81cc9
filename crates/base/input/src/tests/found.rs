//! Tests which objects are extracted from the input.

use belay_objects::{Object, PodDisruptionBudget};
use serde_json::json;

use super::*;

fn node(name: &str, extra_metadata: &str) -> String {
    format!(
        "{{\"apiVersion\": \"v1\", \"kind\": \"Node\", \"metadata\": {{\"name\": \"{name}\"{extra_metadata}}}}}\n"
    )
}

#[test]
fn newest_version_of_duplicate_object_wins() {
    let old = r#", "labels": {"state": "old"}, "uid": "1", "creationTimestamp": "2026-12-01T00:00:00Z", "resourceVersion": "99""#;
    let new = old.replace("\"old\"", "\"new\"");
    let table = [
        (
            "later creationTimestamp",
            new.replace("12-01T", "12-02T").replace("99", "1"),
            false,
        ),
        ("higher resourceVersion", new.replace("99", "100"), false),
        (
            "no resourceVersion, so the last one read wins",
            new.replace(r#", "resourceVersion": "99""#, ""),
            true,
        ),
    ];
    for (case, new, is_conflict) in table {
        let orders = [
            (node("a", old), node("a", &new)),
            (node("a", &new), node("a", old)),
        ];
        for (order_index, (first, second)) in orders.into_iter().enumerate() {
            let (objects, info) = read_bytes("nodes.json", (first + &second).as_bytes()).unwrap();
            let expected = if is_conflict && order_index == 1 {
                "old"
            } else {
                "new"
            };
            assert_eq!(objects.len(), 1, "{case}");
            assert_eq!(
                objects[0].metadata().label("state"),
                Some(expected),
                "{case}"
            );
            let conflict = VersionConflict {
                objects: 1,
                first: "Node a".into(),
            };
            assert_eq!(
                info.conflict,
                Some(conflict).filter(|_| is_conflict),
                "{case}"
            );
        }
    }
    let (_, info) = read_bytes("nodes.json", node("a", old).repeat(2).as_bytes()).unwrap();
    assert_eq!(
        info.conflict, None,
        "identical duplicates are not a conflict"
    );
}

#[test]
fn directory_is_read_recursively_and_other_files_are_ignored() {
    let dir = TempDir::new();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    };
    let pods = r#"{"kind": "PodList", "apiVersion": "v1", "items": [{"metadata": {"name": "web-1", "namespace": "shop"}}]}"#;
    file("nodes.json", &node("b", ""));
    file("shop/pods.json", pods);
    file("shop/web-1/logs.txt", "no object");
    file(
        "shop/web-1/web-1.YAML",
        "apiVersion: v1\nkind: Pod\nmetadata:\n  name: web-1\n  namespace: shop\n",
    );
    file("cluster-scoped-resources/core/nodes/a.yml", &node("a", ""));
    file("etcd/health.json", r#"[{"endpoint": "a"}]"#);
    file("etcd/empty.json", "");
    file(".hidden/nodes.json", &node("hidden", ""));
    let (objects, info) = read_paths(&[dir.path()]).unwrap();
    assert_eq!(names(&objects), ["Node a", "Node b", "Pod shop/web-1"]);
    assert_eq!(info.conflict, None);

    let subdirectory_names =
        read_paths(&[&dir.path().join("shop/web-1")]).map(|(objects, _)| names(&objects));
    assert_eq!(subdirectory_names.unwrap(), ["Pod shop/web-1"]);
    std::fs::remove_file(dir.path().join("shop/web-1/web-1.YAML")).unwrap();
    let error = read_paths(&[&dir.path().join("shop/web-1")]).unwrap_err();
    assert!(
        error.ends_with(
            "directory contains no .yaml, .yml or .json files (optionally .gz); pass an archive, a .txt dump or a \
             linked directory directly"
        ),
        "{error}"
    );
    let error = read_paths(&[&dir.path().join("nowhere")]).unwrap_err();
    assert!(error.ends_with("check the path"), "{error}");
}

#[test]
fn only_belay_config_maps_and_nominated_events_are_kept() {
    let config_map = |name: &str, labels: &str, key: &str| {
        format!(
            "---\napiVersion: v1\ndata:\n  {key}: |\n    a: b\n\n    c: d\nkind: ConfigMap\nmetadata:\n  labels: {labels}\n  name: {name}\n  namespace: belay-system\n"
        )
    };
    let event = |name: &str, reason: &str| {
        format!(
            "---\napiVersion: v1\ninvolvedObject:\n  kind: Pod\n  name: web-1\n  namespace: shop\nkind: Event\nmetadata:\n  name: {name}\n  namespace: shop\nreason: {reason}\n"
        )
    };
    let belay_labels = "{app.kubernetes.io/part-of: belay}";
    let text = config_map("belay", belay_labels, "config.yaml")
        + &config_map("dashboard", belay_labels, "other.json")
        + &config_map("secret", "{}", "config.yaml")
        + &event("a", "Nominated")
        + &event("b", "Scheduled");
    let (objects, info) = read_bytes("all.yaml", text.as_bytes()).unwrap();
    assert_eq!(names(&objects), ["Event shop/a"]);
    let expected = Configuration {
        namespace: "belay-system".into(),
        name: "belay".into(),
        text: "a: b\n\nc: d\n".into(),
    };
    assert_eq!(info.configurations, [expected]);
}

#[test]
fn older_api_versions_keep_their_semantics() {
    let budget = |version: &str| {
        json!({"apiVersion": version, "kind": "PodDisruptionBudget",
        "metadata": {"name": version.replace('/', "-"), "namespace": "a"}, "spec": {"selector": {}}})
    };
    let pool = json!({"apiVersion": "karpenter.sh/v1beta1", "kind": "NodePool", "metadata": {"name": "general"},
        "spec": {"disruption": {"consolidationPolicy": "WhenUnderutilized"}}});
    let set = json!({"apiVersion": "extensions/v1beta1", "kind": "DaemonSet", "metadata": {"name": "old", "namespace": "a"}});
    let all = json!([budget("policy/v1"), budget("policy/v1beta1"), pool, set]).to_string();
    let (objects, _) = read_bytes("all.json", all.as_bytes()).unwrap();
    let selects = |budget: &PodDisruptionBudget| budget.spec.selector.is_some();
    let [
        Object::NodePool(pool),
        Object::PodDisruptionBudget(new),
        Object::PodDisruptionBudget(old),
        Object::DaemonSet(_),
    ] = objects.as_slice()
    else {
        panic!("{objects:?}")
    };
    assert_eq!((selects(new), selects(old)), (true, false));
    let disruption = &pool.spec.disruption;
    assert_eq!(
        (
            &*disruption.consolidation_policy,
            &*disruption.consolidate_after
        ),
        ("WhenEmptyOrUnderutilized", "0s")
    );
}

#[test]
fn aliases_across_items_fall_back_to_full_parser() {
    let node = |name: &str, labels: &str| {
        format!(
            "- apiVersion: v1\n  kind: Node\n  metadata:\n    name: {name}\n    labels: {labels}\n"
        )
    };
    let table = [
        format!("apiVersion: v1\nitems:\n{}{}kind: List\n", node("a", "&all\n      x: y"), node("b", "*all")),
        format!("{}{}", node("a", "&all {x: y}"), node("b", "*all")),
        "{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: Node, metadata: {name: a, labels: &l {x: 'y'}}},\n\
         {apiVersion: v1, kind: Node, metadata: {name: b, labels: *l}}]}"
            .to_owned(),
    ];
    for text in table {
        let (objects, _) = read_bytes("nodes.yaml", text.as_bytes())
            .unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(names(&objects), ["Node a", "Node b"], "{text}");
        assert!(
            objects
                .iter()
                .all(|node| node.metadata().label("x") == Some("y")),
            "{text}"
        );
    }
}
