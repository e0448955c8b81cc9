use serde_json::{Value, json};

use super::*;

const BEFORE: &str = "2026-01-05T08:00:00Z";
const AFTER: &str = "2026-01-05T09:00:00Z";

/// `ready_since` is `None` for a pod that is not ready.
fn pod(kind: &str, name: &str, ready_since: Option<&str>) -> Pod {
    let (version, owner) = if kind == "Node" {
        ("v1", "n1")
    } else {
        ("apps/v1", "agent")
    };
    let annotations = if kind == "Node" {
        json!({"kubernetes.io/config.mirror": "x"})
    } else {
        Value::Null
    };
    let status = if ready_since.is_some() {
        "True"
    } else {
        "False"
    };
    serde_json::from_value(json!({
        "metadata": {"namespace": "system", "name": name, "uid": name, "annotations": annotations,
            "ownerReferences": [{"apiVersion": version, "kind": kind, "name": owner, "controller": true}]},
        "spec": {},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": status, "lastTransitionTime": ready_since}]},
    }))
    .unwrap()
}

fn node(ready: &str) -> Node {
    let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
    serde_json::from_value(json!({"metadata": {"name": "n1"}, "status": status})).unwrap()
}

fn describe(absence: Option<Absence>) -> String {
    match absence {
        None => "back".to_owned(),
        Some(Absence::Node(why)) => why.rsplit(' ').next().unwrap().to_owned(),
        Some(Absence::Pods(pods)) => pods
            .iter()
            .map(|(workload, _)| workload.path())
            .collect::<Vec<_>>()
            .join(" "),
    }
}

#[test]
fn node_is_back_only_with_evidence_for_each_pod() {
    let agent = |since| pod("DaemonSet", "agent-a", since);
    let etcd = |since| pod("Node", "etcd-n1", since);
    let mut residents = Residents::default();
    let left = pod("StatefulSet", "agent-0", Some(BEFORE));
    residents.add(
        Some("old".into()),
        &[
            agent(Some(BEFORE)),
            etcd(Some(BEFORE)),
            pod("Node", "broken-n1", None),
            left,
        ],
    );
    let unchanged = || vec![agent(Some(BEFORE)), etcd(Some(BEFORE))];
    let restarted = || vec![agent(Some(AFTER)), etcd(Some(AFTER))];
    let table = [
        (
            "no sign of the kubelet",
            "old",
            false,
            "True",
            unchanged(),
            "yet",
        ),
        (
            "a renewed Lease without a reboot",
            "old",
            true,
            "True",
            unchanged(),
            "back",
        ),
        (
            "a node that is not Ready",
            "new",
            true,
            "False",
            restarted(),
            "Ready",
        ),
        (
            "statuses from before the reboot",
            "new",
            true,
            "True",
            unchanged(),
            "system/agent system/etcd-n1",
        ),
        (
            "a reboot needs no Lease",
            "new",
            false,
            "True",
            restarted(),
            "back",
        ),
        (
            "a recreated pod",
            "new",
            false,
            "True",
            vec![pod("DaemonSet", "agent-b", Some(BEFORE)), etcd(Some(AFTER))],
            "back",
        ),
        (
            "an unready static pod",
            "old",
            true,
            "True",
            vec![agent(Some(BEFORE)), etcd(None)],
            "system/etcd-n1",
        ),
        (
            "missing pods",
            "old",
            true,
            "True",
            vec![],
            "system/agent system/etcd-n1",
        ),
        (
            "a pod that was not evicted",
            "old",
            true,
            "True",
            [unchanged(), vec![pod("StatefulSet", "agent-0", None)]].concat(),
            "system/agent",
        ),
    ];
    for (name, boot_id, has_renewed, ready, pods, expected) in table {
        assert_eq!(
            describe(residents.absence(&node(ready), Some(boot_id), has_renewed, &pods)),
            expected,
            "{name}"
        );
    }

    residents.update_stamps(&restarted());
    let absence = residents.absence(&node("True"), Some("new"), true, &restarted());
    assert_eq!(
        describe(absence),
        "system/agent system/etcd-n1",
        "the script restarted the pods before the reboot"
    );
}
