//! What befalls nodes.

use belay_testing::chance::Chance;
use serde_json::{Value, json};

use super::Snapshot;
use super::draw::push;
use super::objects::{EARLIER, HOSTNAME, INSTANCE_TYPE, NODE_POOL, ZONE, metadata, name};

/// The NodeClaim of a node.
fn claim<'a>(snapshot: &'a mut Snapshot, node: &str) -> &'a mut Value {
    snapshot.of_mut("NodeClaim").find(|claim| claim["status"]["nodeName"] == *node).expect("each node has one")
}

/// A node that is not cheaper than none yet: it has just come.
pub(super) fn uninitialized(snapshot: &mut Snapshot, chance: &mut Chance) {
    let node = snapshot.some("Node", chance);
    for object in &mut snapshot.objects {
        if object["metadata"]["labels"]["kubernetes.io/hostname"] == *node {
            object["metadata"]["labels"].as_object_mut().expect("labels").remove("karpenter.sh/initialized");
        }
    }
    let startup = json!({"key": "example.com/agent", "value": "starting", "effect": "NoSchedule"});
    let claim = claim(snapshot, &node);
    claim["spec"]["startupTaints"] = json!([startup]);
    for condition in claim["status"]["conditions"].as_array_mut().expect("a list") {
        if condition["type"] == "Initialized" || condition["type"] == "Ready" {
            condition["status"] = "Unknown".into();
        }
    }
    push(&mut snapshot.the("Node", &node)["spec"]["taints"], startup);
}

/// A node that is on its way out: Karpenter deletes its NodeClaim and has cordoned it.
pub(super) fn deleting(snapshot: &mut Snapshot, chance: &mut Chance) {
    let node = snapshot.some("Node", chance);
    let claim = claim(snapshot, &node);
    claim["metadata"]["deletionTimestamp"] = "2026-12-24T11:59:00Z".into();
    claim["metadata"]["finalizers"] = json!(["karpenter.sh/termination"]);
    let taint = json!({"key": "karpenter.sh/disrupted", "effect": "NoSchedule"});
    push(&mut snapshot.the("Node", &node)["spec"]["taints"], taint);
}

/// Pods of one node that can be on no other, for one reason or another, while no new nodes come.
pub(super) fn lonely(snapshot: &mut Snapshot, chance: &mut Chance) {
    super::pools::full(snapshot, chance);
    let home = snapshot.some("Node", chance);
    let how = chance.below(3);
    if how == 0 {
        let hostname = snapshot.the("Node", &home)["metadata"]["labels"][HOSTNAME].clone();
        for pod in snapshot.of_mut("Pod").filter(|pod| pod["spec"]["nodeName"] == *home) {
            pod["spec"]["nodeSelector"][HOSTNAME] = hostname.clone();
        }
        return;
    }
    for node in snapshot.of_mut("Node").filter(|node| name(node) != home) {
        if how == 1 {
            push(&mut node["spec"]["taints"], json!({"key": "being-repaired", "effect": "NoSchedule"}));
        } else if node["spec"]["unschedulable"] != true {
            node["spec"]["unschedulable"] = true.into();
            push(
                &mut node["spec"]["taints"],
                json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}),
            );
        }
    }
}

/// Nodes to which somebody lets no new pods come.
pub(super) fn cordoned(snapshot: &mut Snapshot, chance: &mut Chance) {
    for _ in 0..=chance.below(2) {
        let node = snapshot.some("Node", chance);
        let spec = &mut snapshot.the("Node", &node)["spec"];
        if spec["unschedulable"] != true {
            spec["unschedulable"] = true.into();
            // The node lifecycle controller adds it.
            push(&mut spec["taints"], json!({"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}));
        }
    }
}

/// A node whose kubelet is silent.
pub(super) fn not_ready(snapshot: &mut Snapshot, chance: &mut Chance) {
    let node = snapshot.some("Node", chance);
    let node = snapshot.the("Node", &node);
    node["status"]["conditions"][0]["status"] = "Unknown".into();
    for effect in ["NoSchedule", "NoExecute"] {
        push(
            &mut node["spec"]["taints"],
            json!({"key": "node.kubernetes.io/unreachable", "effect": effect, "timeAdded": EARLIER}),
        );
    }
}

/// A node for which Karpenter means a pending pod, since a moment ago or for so long that it no longer counts.
pub(super) fn nominated(snapshot: &mut Snapshot, chance: &mut Chance) {
    let node = snapshot.some("Node", chance);
    let waiting = snapshot.add_pod("meant", 0, "", 100);
    waiting["spec"].as_object_mut().expect("a spec").remove("nodeName");
    waiting["status"] = json!({"phase": "Pending", "conditions": [
        {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"},
    ]});
    let pod = waiting["metadata"].clone();
    let at = chance.of(&["2026-12-24T11:59:59Z", "2026-12-24T11:59:41Z", "2026-12-24T11:59:39Z"]);
    snapshot.add(json!({
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": metadata("Event", Some("shop"), "meant-0.18a2"),
        "involvedObject": {"apiVersion": "v1", "kind": "Pod", "namespace": "shop", "name": pod["name"], "uid": pod["uid"]},
        "type": "Normal",
        "reason": "Nominated",
        "message": format!("Pod should schedule on: nodeclaim/general-{node}, node/{node}"),
        "source": {"component": "karpenter"},
        "firstTimestamp": at,
        "lastTimestamp": at,
        "count": 1,
    }));
}

/// Nodes that Karpenter did not make: of a node group, or of nothing at all.
pub(super) fn foreign(snapshot: &mut Snapshot, chance: &mut Chance) {
    for _ in 0..=chance.below(3) {
        if snapshot.of("NodeClaim").count() < 3 {
            return;
        }
        let claim = snapshot.some("NodeClaim", chance);
        let node = snapshot.the("NodeClaim", &claim)["status"]["nodeName"].as_str().expect("a name").to_owned();
        snapshot.objects.retain(|object| object["kind"] != "NodeClaim" || name(object) != claim);
        let node = snapshot.the("Node", &node);
        let labels = node["metadata"]["labels"].as_object_mut().expect("labels");
        labels.retain(|key, _| !key.starts_with("karpenter.sh/"));
        if chance.one_in(2) {
            labels.insert("eks.amazonaws.com/nodegroup".into(), "system".into());
        }
        // Karpenter taints only its own.
        if let Some(taints) = node["spec"].get_mut("taints").and_then(|taints| taints.as_array_mut()) {
            taints.retain(|taint| taint["key"] != "karpenter.sh/disrupted");
        }
        node["spec"]["providerID"] = format!("example:///{}", name(node)).into();
    }
}

/// Nodes that must stay.
pub(super) fn do_not_disrupt(snapshot: &mut Snapshot, chance: &mut Chance) {
    for _ in 0..=chance.below(3) {
        let node = snapshot.some("Node", chance);
        let value = chance.of(&["true", "true", "true", "false"]);
        snapshot.the("Node", &node)["metadata"]["annotations"]["karpenter.sh/do-not-disrupt"] = value.into();
    }
}

/// A node of a type that is no longer offered, one without a zone, and one whose pool is gone.
pub(super) fn unknown(snapshot: &mut Snapshot, chance: &mut Chance) {
    let node = snapshot.some("Node", chance);
    match chance.below(3) {
        0 => snapshot.label(&node, INSTANCE_TYPE, "x.4"),
        1 => snapshot.label(&node, NODE_POOL, "gone"),
        _ => {
            for object in &mut snapshot.objects {
                if object["metadata"]["labels"]["kubernetes.io/hostname"] == *node {
                    object["metadata"]["labels"].as_object_mut().expect("labels").remove(ZONE);
                }
            }
        }
    }
}
