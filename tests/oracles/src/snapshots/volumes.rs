//! Volumes: where they are, how many a node takes, who may have them.

use belay_testing::chance::Chance;
use serde_json::{Value, json};

use super::Snapshot;
use super::draw::push;
use super::objects::{HOSTNAME, ZONE, metadata};

const DRIVER: &str = "disk.example.com";

fn storage_class(snapshot: &mut Snapshot, name: &str, provisioner: &str) {
    if !snapshot.names("StorageClass").iter().any(|there| there == name) {
        snapshot.add(json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": metadata("StorageClass", None, name),
            "provisioner": provisioner,
            "volumeBindingMode": "WaitForFirstConsumer",
        }));
    }
}

/// Gives a pod a claim and, where it is bound, its volume.
fn claim(snapshot: &mut Snapshot, pod: &str, class: &str, mode: &str, volume: Option<Value>) {
    let name = format!("{class}-{pod}");
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata("PersistentVolumeClaim", Some("shop"), &name),
        "spec": {
            "accessModes": [mode],
            "storageClassName": class,
            "resources": {"requests": {"storage": "10Gi"}},
        },
        "status": {"phase": "Pending"},
    });
    if let Some(mut spec) = volume {
        claim["metadata"]["annotations"] = json!({"pv.kubernetes.io/bind-completed": "yes"});
        claim["spec"]["volumeName"] = name.as_str().into();
        claim["status"]["phase"] = "Bound".into();
        spec["accessModes"] = json!([mode]);
        spec["capacity"] = json!({"storage": "10Gi"});
        spec["storageClassName"] = class.into();
        spec["claimRef"] = json!({
            "kind": "PersistentVolumeClaim",
            "namespace": "shop",
            "name": name,
            "uid": claim["metadata"]["uid"],
        });
        snapshot.add(json!({
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": metadata("PersistentVolume", None, &name),
            "spec": spec,
            "status": {"phase": "Bound"},
        }));
    }
    snapshot.add(claim);
    let volume = json!({"name": class, "persistentVolumeClaim": {"claimName": name}});
    push(&mut snapshot.the("Pod", pod)["spec"]["volumes"], volume);
}

/// That a volume is on nodes with this label.
fn reachable(key: &str, value: &Value) -> Value {
    json!({"required": {"nodeSelectorTerms": [
        {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]},
    ]}})
}

/// The pods of some Deployment, and the labels of their nodes.
fn pods(snapshot: &mut Snapshot, chance: &mut Chance) -> Vec<(String, Value)> {
    let app = snapshot.some_app(chance);
    let there = snapshot.pods_of(&app).map(|pod| (pod["metadata"]["name"].clone(), pod["spec"]["nodeName"].clone()));
    let there: Vec<(Value, Value)> = there.collect();
    let mut found = Vec::new();
    for (pod, node) in there {
        if let (Some(pod), Some(node)) = (pod.as_str(), node.as_str().filter(|node| !node.is_empty())) {
            found.push((pod.to_owned(), snapshot.the("Node", node)["metadata"]["labels"].clone()));
        }
    }
    found
}

/// A Deployment each of whose pods has a disk in its zone.
pub(super) fn zonal(snapshot: &mut Snapshot, chance: &mut Chance) {
    storage_class(snapshot, "disk", DRIVER);
    for (pod, labels) in pods(snapshot, chance) {
        let volume = json!({
            "csi": {"driver": DRIVER, "volumeHandle": pod},
            "nodeAffinity": reachable(ZONE, &labels[ZONE]),
        });
        claim(snapshot, &pod, "disk", "ReadWriteOnce", Some(volume));
    }
}

/// A pod with its data on its node.
pub(super) fn local(snapshot: &mut Snapshot, chance: &mut Chance) {
    storage_class(snapshot, "local", "kubernetes.io/no-provisioner");
    for (pod, labels) in pods(snapshot, chance).into_iter().take(1) {
        let volume = json!({
            "local": {"path": "/mnt/data"},
            "nodeAffinity": reachable(HOSTNAME, &labels[HOSTNAME]),
        });
        claim(snapshot, &pod, "local", "ReadWriteOnce", Some(volume));
    }
}

/// Pods that have run on since somebody deleted the claims of their volumes.
pub(super) fn missing(snapshot: &mut Snapshot, chance: &mut Chance) {
    for (pod, _) in pods(snapshot, chance) {
        let volume = json!({"name": "missing", "persistentVolumeClaim": {"claimName": "missing"}});
        push(&mut snapshot.the("Pod", &pod)["spec"]["volumes"], volume);
    }
}

/// Disks that only one pod may have, one of which a waiting pod wants as well.
pub(super) fn of_one_pod(snapshot: &mut Snapshot, chance: &mut Chance) {
    storage_class(snapshot, "single", DRIVER);
    let owners = pods(snapshot, chance);
    for (pod, _) in &owners {
        claim(
            snapshot,
            pod,
            "single",
            "ReadWriteOncePod",
            Some(json!({"csi": {"driver": DRIVER, "volumeHandle": pod}})),
        );
    }
}

/// Nodes that take few disks, and pods that have some.
pub(super) fn limits(snapshot: &mut Snapshot, chance: &mut Chance) {
    if chance.one_in(2) {
        super::pools::full(snapshot, chance);
    }
    storage_class(snapshot, "many", DRIVER);
    for _ in 0..3 {
        for (pod, _) in pods(snapshot, chance) {
            let name = format!("many-{pod}");
            if !snapshot.names("PersistentVolumeClaim").contains(&name) {
                let volume = json!({"csi": {"driver": DRIVER, "volumeHandle": pod}});
                claim(snapshot, &pod, "many", "ReadWriteOnce", Some(volume));
            }
        }
    }
    for node in snapshot.names("Node") {
        snapshot.add(json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "CSINode",
            "metadata": metadata("CSINode", None, &node),
            "spec": {"drivers": [
                {"name": DRIVER, "nodeID": node, "topologyKeys": [ZONE], "allocatable": {"count": 1 + chance.below(4)}},
            ]},
        }));
    }
}

/// A pod that waits for a node to get its disk there.
pub(super) fn unbound(snapshot: &mut Snapshot, chance: &mut Chance) {
    storage_class(snapshot, "late", DRIVER);
    let cpu = chance.of(&[100, 500, 1_000]);
    let waiting = snapshot.add_pod("late", 0, "", cpu);
    waiting["spec"].as_object_mut().expect("a spec").remove("nodeName");
    waiting["status"] = json!({"phase": "Pending", "conditions": [
        {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"},
    ]});
    claim(snapshot, "late-0", "late", "ReadWriteOnce", None);
}
