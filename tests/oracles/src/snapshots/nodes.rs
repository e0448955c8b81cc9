//! Features that change nodes.

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::Snapshot;
use super::draw::push;
use super::objects::{EARLIER, HOSTNAME, INSTANCE_TYPE, NODE_POOL, ZONE, metadata, name};

/// Returns a node's NodeClaim.
fn claim<'a>(snapshot: &'a mut Snapshot, node: &str) -> &'a mut Value {
    snapshot
        .of_kind_mut("NodeClaim")
        .find(|claim| claim["status"]["nodeName"] == *node)
        .expect("a NodeClaim exists")
}

/// Makes a node uninitialized, as if it had just started.
pub(super) fn uninitialized(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let node = snapshot.random_name("Node", chance);
    for object in &mut snapshot.objects {
        if object["metadata"]["labels"]["kubernetes.io/hostname"] == *node {
            object["metadata"]["labels"]
                .as_object_mut()
                .expect("labels")
                .remove("karpenter.sh/initialized");
        }
    }
    let startup = json!({"key": "example.com/agent", "value": "starting", "effect": "NoSchedule"});
    let claim = claim(snapshot, &node);
    claim["spec"]["startupTaints"] = json!([startup]);
    for condition in claim["status"]["conditions"]
        .as_array_mut()
        .expect("a list")
    {
        if condition["type"] == "Initialized" || condition["type"] == "Ready" {
            condition["status"] = "Unknown".into();
        }
    }
    push(
        &mut snapshot.object_mut("Node", &node)["spec"]["taints"],
        startup,
    );
}

/// Marks a node as being removed: Karpenter is deleting its NodeClaim and has tainted it.
pub(super) fn deleting(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let node = snapshot.random_name("Node", chance);
    let claim = claim(snapshot, &node);
    claim["metadata"]["deletionTimestamp"] = "2026-12-24T11:59:00Z".into();
    claim["metadata"]["finalizers"] = json!(["karpenter.sh/termination"]);
    let taint = json!({"key": "karpenter.sh/disrupted", "effect": "NoSchedule"});
    push(
        &mut snapshot.object_mut("Node", &node)["spec"]["taints"],
        taint,
    );
}

/// Pins one node's pods to it with a node selector, taints or cordons, and prevents new nodes.
pub(super) fn pinned_pods(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    super::pools::full(snapshot, chance);
    let pinned_node = snapshot.random_name("Node", chance);
    let method = chance.below(3);
    if method == 0 {
        let hostname =
            snapshot.object_mut("Node", &pinned_node)["metadata"]["labels"][HOSTNAME].clone();
        for pod in snapshot
            .of_kind_mut("Pod")
            .filter(|pod| pod["spec"]["nodeName"] == *pinned_node)
        {
            pod["spec"]["nodeSelector"][HOSTNAME] = hostname.clone();
        }
        return;
    }
    for node in snapshot
        .of_kind_mut("Node")
        .filter(|node| name(node) != pinned_node)
    {
        if method == 1 {
            push(
                &mut node["spec"]["taints"],
                json!({"key": "being-repaired", "effect": "NoSchedule"}),
            );
        } else if node["spec"]["unschedulable"] != true {
            node["spec"]["unschedulable"] = true.into();
            push(
                &mut node["spec"]["taints"],
                json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}),
            );
        }
    }
}

/// Cordons some nodes.
pub(super) fn cordoned(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..=chance.below(2) {
        let node = snapshot.random_name("Node", chance);
        let spec = &mut snapshot.object_mut("Node", &node)["spec"];
        if spec["unschedulable"] != true {
            spec["unschedulable"] = true.into();
            // In a real cluster, the node lifecycle controller adds this taint.
            push(
                &mut spec["taints"],
                json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}),
            );
        }
    }
}

/// Makes a node unreachable.
pub(super) fn not_ready(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let node = snapshot.random_name("Node", chance);
    let node = snapshot.object_mut("Node", &node);
    node["status"]["conditions"][0]["status"] = "Unknown".into();
    for effect in ["NoSchedule", "NoExecute"] {
        push(
            &mut node["spec"]["taints"],
            json!({"key": "node.kubernetes.io/unreachable", "effect": effect, "timeAdded": EARLIER}),
        );
    }
}

/// Nominates a node for a pending pod. The nomination is either recent or just expired.
pub(super) fn nominated(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let node = snapshot.random_name("Node", chance);
    let pending_pod = snapshot.add_pod("meant", 0, "", 100);
    pending_pod["spec"]
        .as_object_mut()
        .expect("a spec")
        .remove("nodeName");
    pending_pod["status"] = json!({"phase": "Pending", "conditions": [
        {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"},
    ]});
    let pod = pending_pod["metadata"].clone();
    let nominated_at = chance.choose(&[
        "2026-12-24T11:59:59Z",
        "2026-12-24T11:59:41Z",
        "2026-12-24T11:59:39Z",
    ]);
    snapshot.add(json!({
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": metadata("Event", Some("shop"), "meant-0.18a2"),
        "involvedObject": {"apiVersion": "v1", "kind": "Pod", "namespace": "shop", "name": pod["name"], "uid": pod["uid"]},
        "type": "Normal",
        "reason": "Nominated",
        "message": format!("Pod should schedule on: nodeclaim/general-{node}, node/{node}"),
        "source": {"component": "karpenter"},
        "firstTimestamp": nominated_at,
        "lastTimestamp": nominated_at,
        "count": 1,
    }));
}

/// Turns some nodes into nodes that Karpenter does not manage. Some of those belong to a node group.
pub(super) fn foreign(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..=chance.below(3) {
        if snapshot.of_kind("NodeClaim").count() < 3 {
            return;
        }
        let claim = snapshot.random_name("NodeClaim", chance);
        let node = snapshot.object_mut("NodeClaim", &claim)["status"]["nodeName"]
            .as_str()
            .expect("a name")
            .to_owned();
        snapshot
            .objects
            .retain(|object| object["kind"] != "NodeClaim" || name(object) != claim);
        let node = snapshot.object_mut("Node", &node);
        let labels = node["metadata"]["labels"].as_object_mut().expect("labels");
        labels.retain(|key, _| !key.starts_with("karpenter.sh/"));
        if chance.one_in(2) {
            labels.insert("eks.amazonaws.com/nodegroup".into(), "system".into());
        }
        // Karpenter taints only the nodes that it manages.
        if let Some(taints) = node["spec"]
            .get_mut("taints")
            .and_then(|taints| taints.as_array_mut())
        {
            taints.retain(|taint| taint["key"] != "karpenter.sh/disrupted");
        }
        node["spec"]["providerID"] = format!("example:///{}", name(node)).into();
    }
}

/// Annotates some nodes with do-not-disrupt.
pub(super) fn do_not_disrupt(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..=chance.below(3) {
        let node = snapshot.random_name("Node", chance);
        let value = chance.choose(&["true", "true", "true", "false"]);
        snapshot.object_mut("Node", &node)["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] =
            value.into();
    }
}

/// Gives a node an unknown instance type, a deleted NodePool, or no zone.
pub(super) fn unknown(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let node = snapshot.random_name("Node", chance);
    match chance.below(3) {
        0 => snapshot.label(&node, INSTANCE_TYPE, "x.4"),
        1 => snapshot.label(&node, NODE_POOL, "gone"),
        _ => {
            for object in &mut snapshot.objects {
                if object["metadata"]["labels"]["kubernetes.io/hostname"] == *node {
                    object["metadata"]["labels"]
                        .as_object_mut()
                        .expect("labels")
                        .remove(ZONE);
                }
            }
        }
    }
}
