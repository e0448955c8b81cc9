//! Features that add volumes: topology, attach limits and access modes.

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::Snapshot;
use super::draw::push;
use super::objects::{HOSTNAME, ZONE, metadata};

const DRIVER: &str = "disk.example.com";

fn storage_class(snapshot: &mut Snapshot, name: &str, provisioner: &str) {
    if !snapshot
        .names("StorageClass")
        .iter()
        .any(|existing| existing == name)
    {
        snapshot.add(json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": metadata("StorageClass", None, name),
            "provisioner": provisioner,
            "volumeBindingMode": "WaitForFirstConsumer",
        }));
    }
}

/// Adds a PersistentVolumeClaim to a pod. If `volume` is set, also adds a bound PersistentVolume with that spec.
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
    push(
        &mut snapshot.object_mut("Pod", pod)["spec"]["volumes"],
        volume,
    );
}

/// Returns a volume node affinity for nodes with this label.
fn volume_node_affinity(key: &str, value: &Value) -> Value {
    json!({"required": {"nodeSelectorTerms": [
        {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]},
    ]}})
}

/// Returns the names of a random Deployment's scheduled pods, with the labels of their nodes.
fn random_app_pods(snapshot: &mut Snapshot, chance: &mut SeededRng) -> Vec<(String, Value)> {
    let app = snapshot.random_app(chance);
    let placements = snapshot.pods_of(&app).map(|pod| {
        (
            pod["metadata"]["name"].clone(),
            pod["spec"]["nodeName"].clone(),
        )
    });
    let placements: Vec<(Value, Value)> = placements.collect();
    let mut pods_with_labels = Vec::new();
    for (pod, node) in placements {
        if let (Some(pod), Some(node)) =
            (pod.as_str(), node.as_str().filter(|node| !node.is_empty()))
        {
            pods_with_labels.push((
                pod.to_owned(),
                snapshot.object_mut("Node", node)["metadata"]["labels"].clone(),
            ));
        }
    }
    pods_with_labels
}

/// Gives each pod of a Deployment a volume in its zone.
pub(super) fn zonal(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    storage_class(snapshot, "disk", DRIVER);
    for (pod, labels) in random_app_pods(snapshot, chance) {
        let volume = json!({
            "csi": {"driver": DRIVER, "volumeHandle": pod},
            "nodeAffinity": volume_node_affinity(ZONE, &labels[ZONE]),
        });
        claim(snapshot, &pod, "disk", "ReadWriteOnce", Some(volume));
    }
}

/// Gives one pod a local volume.
pub(super) fn local(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    storage_class(snapshot, "local", "kubernetes.io/no-provisioner");
    for (pod, labels) in random_app_pods(snapshot, chance).into_iter().take(1) {
        let volume = json!({
            "local": {"path": "/mnt/data"},
            "nodeAffinity": volume_node_affinity(HOSTNAME, &labels[HOSTNAME]),
        });
        claim(snapshot, &pod, "local", "ReadWriteOnce", Some(volume));
    }
}

/// Makes running pods refer to a deleted PersistentVolumeClaim.
pub(super) fn missing(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for (pod, _) in random_app_pods(snapshot, chance) {
        let volume = json!({"name": "missing", "persistentVolumeClaim": {"claimName": "missing"}});
        push(
            &mut snapshot.object_mut("Pod", &pod)["spec"]["volumes"],
            volume,
        );
    }
}

/// Gives each pod of a Deployment a ReadWriteOncePod volume.
pub(super) fn read_write_once_pod(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    storage_class(snapshot, "single", DRIVER);
    let owners = random_app_pods(snapshot, chance);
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

/// Sets low volume limits on all nodes, and gives some pods volumes.
pub(super) fn limits(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    if chance.one_in(2) {
        super::pools::full(snapshot, chance);
    }
    storage_class(snapshot, "many", DRIVER);
    for _ in 0..3 {
        for (pod, _) in random_app_pods(snapshot, chance) {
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

/// Adds a pending pod with an unbound `WaitForFirstConsumer` claim.
pub(super) fn unbound(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    storage_class(snapshot, "late", DRIVER);
    let cpu = chance.choose(&[100, 500, 1_000]);
    let pending_pod = snapshot.add_pod("late", 0, "", cpu);
    pending_pod["spec"]
        .as_object_mut()
        .expect("a spec")
        .remove("nodeName");
    pending_pod["status"] = json!({"phase": "Pending", "conditions": [
        {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"},
    ]});
    claim(snapshot, "late-0", "late", "ReadWriteOnce", None);
}
