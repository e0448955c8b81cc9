//! Adds GPUs that pods request through ResourceClaims. Every instance type has one GPU per two cores.

use std::collections::BTreeMap;

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use belay_oracles::snapshots::{Snapshot, name};

const API_VERSION: &str = "resource.k8s.io/v1";
const DRIVER: &str = "gpu.example.com";

/// Returns the number of GPUs of a node or instance type with this capacity.
fn count(capacity: &Value) -> usize {
    capacity["cpu"]
        .as_str()
        .and_then(|cores| cores.parse::<usize>().ok())
        .expect("whole cores")
        / 2
}

fn slice_spec(capacity: &Value) -> Value {
    let devices: Vec<Value> = (0..count(capacity))
        .map(|number| json!({"name": format!("gpu-{number}")}))
        .collect();
    json!({"driver": DRIVER, "devices": devices})
}

fn claim_spec() -> Value {
    let exactly = json!({"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": 1});
    json!({"devices": {"requests": [{"name": "gpu", "exactly": exactly}]}})
}

fn node_of(pod: &Value) -> &str {
    pod["spec"]["nodeName"].as_str().unwrap_or_default()
}

/// Makes a pod request one GPU.
pub(super) fn request(pod: &mut Value) {
    let claim = format!("{}-gpu", name(pod));
    pod["spec"]["resourceClaims"] = json!([{"name": "gpu", "resourceClaimTemplateName": "gpu"}]);
    pod["status"]["resourceClaimStatuses"] = json!([{"name": "gpu", "resourceClaimName": claim}]);
}

/// Adds GPUs to all nodes and instance types, and allocates some of them to running pods.
pub(super) fn add(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    snapshot.add(json!({"apiVersion": API_VERSION, "kind": "DeviceClass", "metadata": {"name": "gpu"}, "spec": {}}));
    snapshot.add(json!({
        "apiVersion": API_VERSION,
        "kind": "ResourceClaimTemplate",
        "metadata": {"name": "gpu", "namespace": "shop"},
        "spec": {"spec": claim_spec()},
    }));
    for instance_type in &mut snapshot.instance_types {
        let spec = slice_spec(&instance_type["resources"]);
        instance_type["resourceSlices"] = json!([spec]);
    }
    let mut free: BTreeMap<String, usize> = snapshot
        .of_kind("Node")
        .map(|node| (name(node).to_owned(), count(&node["status"]["capacity"])))
        .collect();
    for pod in snapshot
        .of_kind_mut("Pod")
        .filter(|pod| pod["metadata"]["ownerReferences"][0]["kind"] == "ReplicaSet")
    {
        let free = free.get_mut(node_of(pod)).expect("the pod's node exists");
        if *free > 0 && chance.one_in(3) {
            *free -= 1;
            request(pod);
        }
    }
    allocate(snapshot, &[]);
}

/// Recreates the ResourceSlices and ResourceClaims for the current nodes and pods, if the cluster has GPUs. The claims
/// of pods on `drained` nodes are unallocated, like those of their replacement pods.
pub(super) fn allocate(snapshot: &mut Snapshot, drained: &[String]) {
    if snapshot.of_kind("DeviceClass").next().is_none() {
        return;
    }
    snapshot
        .objects
        .retain(|object| object["kind"] != "ResourceSlice" && object["kind"] != "ResourceClaim");
    let mut objects = Vec::new();
    for node in snapshot.of_kind("Node") {
        let (node_name, mut spec) = (name(node), slice_spec(&node["status"]["capacity"]));
        spec["nodeName"] = node_name.into();
        spec["pool"] = json!({"name": node_name, "generation": 1, "resourceSliceCount": 1});
        let metadata = json!({"name": node_name});
        objects.push(json!({"apiVersion": API_VERSION, "kind": "ResourceSlice", "metadata": metadata, "spec": spec}));
        let pods = snapshot
            .of_kind("Pod")
            .filter(|pod| node_of(pod) == node_name);
        let is_drained = drained.iter().any(|other| other == node_name);
        for (number, pod) in pods
            .filter(|pod| pod["spec"]["resourceClaims"].is_array())
            .enumerate()
        {
            objects.push(claim(pod, (!is_drained).then_some(number)));
        }
    }
    snapshot.objects.extend(objects);
}

/// Returns a pod's ResourceClaim. If `gpu` is set, the claim is allocated to that GPU of the pod's node.
fn claim(pod: &Value, gpu: Option<usize>) -> Value {
    let (claim_name, uid) = (format!("{}-gpu", name(pod)), &pod["metadata"]["uid"]);
    let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": name(pod), "uid": uid, "controller": true});
    let mut claim = json!({
        "apiVersion": API_VERSION,
        "kind": "ResourceClaim",
        "metadata": {"name": claim_name, "namespace": "shop", "uid": claim_name, "ownerReferences": [owner]},
        "spec": claim_spec(),
    });
    if let Some(number) = gpu {
        let result = json!({"request": "gpu", "driver": DRIVER, "pool": node_of(pod), "device": format!("gpu-{number}")});
        let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node_of(pod)]}]});
        claim["status"] = json!({
            "allocation": {"devices": {"results": [result]}, "nodeSelector": {"nodeSelectorTerms": [term]}},
            "reservedFor": [{"resource": "pods", "name": name(pod), "uid": uid}],
        });
    }
    claim
}
