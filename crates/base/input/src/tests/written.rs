//! Tests writing snapshots and reading them back.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;

pub(super) fn cluster(text: &str) -> (TempDir, Cluster) {
    let dir = TempDir::new();
    let file = dir.write("cluster.yaml", text);
    let cluster = Cluster::read(&[Source::from(file)]).unwrap();
    (dir, cluster)
}

pub(super) fn written(cluster: &Cluster) -> String {
    let mut text = Vec::new();
    cluster.write(&mut text).unwrap();
    String::from_utf8(text).unwrap()
}

pub(super) fn objects(cluster: Cluster) -> Vec<Object> {
    let mut objects = Vec::new();
    cluster
        .for_each_object(&mut |object| objects.push(object))
        .unwrap();
    objects
}

/// Returns two nodes in a pool, two pods with ephemeral and persistent volumes, and Belay's configuration.
fn shop() -> String {
    let pod = |name: &str, node: &str| {
        json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "namespace": "shop", "uid": format!("uid-of-{name}"),
            "labels": {"app": "web", "acme.example/team": "payments", "blue": "true"},
            "ownerReferences": [{"apiVersion": "acme.example/v1", "kind": "Set", "name": "web", "uid": "uid-of-web"}]},
        "spec": {"nodeName": node, "containers": [{"name": "web", "resources": {"requests": {"cpu": "1", "acme.example/fpga": "1"}}}],
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [{
                "matchExpressions": [{"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["eu-west-1a"]}],
                "matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]}}},
            "tolerations": [{"key": "acme.example/team", "value": "payments"}],
            "volumes": [{"name": "scratch", "ephemeral": {}}, {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}})
    };
    let node = |name: &str, zone: &str| {
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": {
            "topology.kubernetes.io/zone": zone, "kubernetes.io/hostname": name, "karpenter.sh/nodepool": "payments-pool"}},
        "spec": {"providerID": format!("aws:///{zone}/i-{name}"), "taints": [{"key": "acme.example/team", "value": "payments", "effect": "NoSchedule"}]}})
    };
    let claim = |name: &str| {
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": "shop"}, "spec": {"volumeName": format!("pv-{name}"), "storageClassName": "fast"}})
    };
    let items = json!([
        pod("web-1", "node-b"), pod("web-2", "node-a"), node("node-a", "eu-west-1a"), node("node-b", "eu-west-1b"),
        claim("data"), claim("web-1-scratch"),
        {"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "payments-pool"},
            "spec": {"disruption": {"consolidateAfter": "30s", "budgets": [{"nodes": "10%", "reasons": ["Empty"]}]}}},
        {"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": "ebs.csi.aws.com"}},
        {"apiVersion": "v1", "kind": "Event", "reason": "Nominated", "metadata": {"name": "e", "namespace": "shop"},
            "message": "Pod should schedule on: nodeclaim/payments-x, node/node-a"},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "belay", "namespace": "belay-system",
                "labels": {"app.kubernetes.io/part-of": "belay"}},
            "data": {"config.yaml": "evictionHold: {excludedNamespaces: [shop]}\nconsolidation: {mode: Advise, executeNodePools: [payments-pool]}\n"}},
    ]);
    items.to_string()
}

#[test]
fn snapshot_round_trips() {
    let (dir, cluster) = cluster(&shop());
    let text = written(&cluster);
    let info = cluster.info.clone();
    let expected = objects(cluster);
    let reread = Cluster::read(&[Source::from(dir.write("snapshot.json", &text))]).unwrap();
    assert_eq!(reread.info.configurations, info.configurations);
    assert_eq!(
        written(&reread),
        text,
        "rewriting a snapshot gives the same text"
    );
    assert_eq!(objects(reread), expected);

    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(
        lines.len(),
        2 + 1 + 1 + expected.len(),
        "one object per line"
    );
    let snapshot: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(snapshot["items"][0]["kind"], "ClusterSnapshot");
    assert_eq!(snapshot["items"][0]["format"], 1);
    assert!(
        snapshot["items"]
            .as_array()
            .unwrap()
            .iter()
            .all(|item| item["apiVersion"].is_string())
    );
}

#[test]
fn empty_list_marks_only_its_kind_as_read() {
    let (_dir, cluster) = cluster("apiVersion: v1\nitems: []\nkind: PodList\n");
    assert!(cluster.info.has_read(Kind::Pod) && !cluster.info.has_read(Kind::PodDisruptionBudget));
}

/// Collects all strings in a value by path. Keys that anonymization replaces appear in paths as `renamed-<parts>`.
fn collect_strings(value: &Value, path: &str, strings: &mut BTreeMap<String, String>) {
    match value {
        Value::String(text) => drop(strings.insert(path.to_owned(), text.clone())),
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(index, item)| {
                collect_strings(item, &format!("{path}/{index}"), strings);
            });
        }
        Value::Object(map) => {
            for (key, item) in map {
                let is_renamed = ["acme.example", "blue"]
                    .iter()
                    .any(|name| key.starts_with(name))
                    || key
                        .strip_prefix('n')
                        .is_some_and(|rest| rest.starts_with(char::is_numeric));
                let key = if is_renamed {
                    format!("renamed-{}", key.split('/').count())
                } else {
                    key.clone()
                };
                collect_strings(item, &format!("{path}/{key}"), strings);
            }
        }
        _ => {}
    }
}

#[test]
fn anonymization_hides_names_and_preserves_their_order() {
    let (_dir, cluster) = cluster(&shop());
    let before = written(&cluster);
    let after = written(&cluster.anonymised().unwrap());
    for secret in [
        "acme",
        "payments",
        "shop",
        "web",
        "node-a",
        "node-b",
        "uid-of",
        "belay-system",
        "\"data\"}",
        "fast",
        "blue",
    ] {
        assert!(
            before.contains(secret) && !after.contains(secret),
            "{secret}: {after}"
        );
    }
    for word in [
        "eu-west-1a",
        "10%",
        "ebs.csi.aws.com",
        "Advise",
        "NoSchedule",
        "karpenter.sh/nodepool",
        ":\"true\"",
    ] {
        assert!(
            before.contains(word) && after.contains(word),
            "{word}: {after}"
        );
    }

    let values = |text: &str| {
        let mut strings = BTreeMap::new();
        let snapshot: Value = serde_json::from_str(text).unwrap();
        // Skip the header and the configuration, whose structure changes.
        snapshot["items"].as_array().unwrap()[2..]
            .iter()
            .enumerate()
            .for_each(|(index, item)| collect_strings(item, &index.to_string(), &mut strings));
        strings
    };
    let (before, after) = (values(&before), values(&after));
    assert_eq!(
        before.keys().collect::<Vec<_>>(),
        after.keys().collect::<Vec<_>>()
    );
    let renamed: Vec<(&String, &String)> = before
        .values()
        .zip(after.values())
        .filter(|(old, new)| old != new)
        .collect();
    assert!(renamed.len() > 40, "{}", renamed.len());
    for (old, new) in &renamed {
        for (other, other_new) in &renamed {
            // Ephemeral claim names, keys and messages are built from several names.
            if [new, other_new]
                .iter()
                .all(|name| !name.contains(['-', ' ', '/']))
            {
                assert_eq!(
                    old.cmp(other),
                    new.cmp(other_new),
                    "{old} {other}: {new} {other_new}"
                );
            }
        }
    }
}

#[test]
fn anonymized_ephemeral_claim_matches_its_pod_and_volume() {
    let (_dir, cluster) = cluster(&shop());
    let objects = objects(cluster.anonymised().unwrap());
    let pod = objects.iter().find_map(|object| match object {
        Object::Pod(pod) => Some(pod),
        _ => None,
    });
    let pod = pod.unwrap();
    let volume = pod
        .spec
        .volumes
        .iter()
        .find(|volume| volume.ephemeral.is_some())
        .unwrap();
    let claim = format!(
        "PersistentVolumeClaim {}/{}-{}",
        pod.metadata.namespace, pod.metadata.name, volume.name
    );
    assert!(
        names(&objects).contains(&claim),
        "{claim}: {:?}",
        names(&objects)
    );
}

#[test]
fn anonymization_replaces_hosts_and_pools_but_keeps_zones() {
    let table = [
        ("topology.topolvm.io/node", "ip-10-1-2-3", false),
        ("node.kubernetes.io/instancegroup", "payments", false),
        ("karpenter.sh/nodepool", "2024", false),
        ("topology.ebs.csi.aws.com/zone", "eu-west-1a", true),
        ("topology.gke.io/zone", "europe-west1-b", true),
    ];
    for (key, value, is_preserved) in table {
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a", "labels": {key: value}}});
        let text = written(&cluster(&node.to_string()).1.anonymised().unwrap());
        assert_eq!(
            (
                text.contains(value),
                text.contains(&format!("{key:?}:{value:?}"))
            ),
            (is_preserved, is_preserved),
            "{text}"
        );
    }
}
