//! Features that add other workload kinds, other pod settings, and pods that are not running.

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::Snapshot;
use super::draw::push;
use super::objects::{NODE_POOL, condition, metadata, pod};

fn owner(api_version: &str, kind: &str, name: &str, uid: &str) -> Value {
    json!([{"apiVersion": api_version, "kind": kind, "name": name, "uid": uid, "controller": true}])
}

/// Adds DaemonSets for all nodes or for one NodePool. Their pods are missing on some nodes.
pub(super) fn daemon_sets(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for number in 0..=chance.below(2) {
        let name = format!("agent-{number}");
        let pool = chance
            .one_in(3)
            .then(|| snapshot.random_name("NodePool", chance));
        let mut prototype = pod(&name, 0, "", chance.choose(&[50, 100, 200]), 128);
        let spec = &mut prototype["spec"];
        if let Some(pool) = &pool {
            spec["nodeSelector"] = json!({NODE_POOL: pool});
        }
        // The DaemonSet controller adds more tolerations, but only these matter here.
        spec["tolerations"] = if chance.one_in(3) {
            json!([{"operator": "Exists"}])
        } else {
            json!([{"key": "node.kubernetes.io/unschedulable", "operator": "Exists", "effect": "NoSchedule"}])
        };
        let mut template = spec.clone();
        template.as_object_mut().expect("a spec").remove("nodeName");
        let mut set = json!({
            "apiVersion": "apps/v1",
            "kind": "DaemonSet",
            "metadata": metadata("DaemonSet", Some("shop"), &name),
            "spec": {"selector": {"matchLabels": {"app": name}}, "template": {"spec": template}},
            "status": {},
        });
        set["spec"]["template"]["metadata"]["labels"] = json!({"app": name});
        prototype["metadata"]["ownerReferences"] = owner(
            "apps/v1",
            "DaemonSet",
            &name,
            set["metadata"]["uid"].as_str().expect("a UID"),
        );
        snapshot.add(set);
        for (number, node) in snapshot.names("Node").into_iter().enumerate() {
            let is_selected = pool.as_ref().is_none_or(|pool| {
                snapshot.object_mut("Node", &node)["metadata"]["labels"][NODE_POOL] == **pool
            });
            if !is_selected || chance.one_in(8) {
                continue;
            }
            let mut daemon_pod = prototype.clone();
            daemon_pod["metadata"]["name"] = format!("{name}-{number}").into();
            daemon_pod["metadata"]["uid"] = format!("pod-shop-{name}-{number}").into();
            daemon_pod["spec"]["nodeName"] = node.as_str().into();
            let pinned = json!({"key": "metadata.name", "operator": "In", "values": [node]});
            daemon_pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!({"nodeSelectorTerms": [{"matchFields": [pinned]}]});
            snapshot.add(daemon_pod);
        }
    }
}

/// Adds mirror pods of static pods.
pub(super) fn static_pods(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for node in snapshot.names("Node") {
        if chance.one_in(2) {
            let mut mirror = pod("proxy", 0, &node, 100, 64);
            mirror["metadata"] = metadata("Pod", Some("kube-system"), &format!("proxy-{node}"));
            mirror["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "4f2a"});
            mirror["metadata"]["ownerReferences"] =
                owner("v1", "Node", &node, &format!("node-cluster-{node}"));
            mirror["spec"]["tolerations"] = json!([{"operator": "Exists", "effect": "NoExecute"}]);
            snapshot.add(mirror);
        }
    }
}

/// Turns a Deployment into a StatefulSet. Some of its pods are terminating.
pub(super) fn stateful_sets(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let app = snapshot.random_app(chance);
    let owner = owner(
        "apps/v1",
        "StatefulSet",
        &app,
        &format!("statefulset-shop-{app}"),
    );
    for pod in snapshot.pods_of(&app) {
        pod["metadata"]["ownerReferences"] = owner.clone();
        if chance.one_in(4) {
            pod["metadata"]["deletionTimestamp"] = "2026-12-24T12:00:10Z".into();
            pod["metadata"]["deletionGracePeriodSeconds"] = 30.into();
        }
    }
}

/// Adds pending pods: small ones, ones that fit on no node, and ones with scheduling gates.
pub(super) fn pending(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for number in 0..=chance.below(4) {
        let cpu = chance.choose(&[100, 1_000, 5_000, 100_000]);
        let pending_pod = snapshot.add_pod("waiting", number, "", cpu);
        let spec = pending_pod["spec"].as_object_mut().expect("a spec");
        spec.remove("nodeName");
        let mut scheduled = condition("PodScheduled", "False");
        scheduled["reason"] = chance
            .choose(&[
                "Unschedulable",
                "Unschedulable",
                "Unschedulable",
                "SchedulingGated",
            ])
            .into();
        if scheduled["reason"] == "SchedulingGated" {
            spec.insert(
                "schedulingGates".into(),
                json!([{"name": "example.com/quota"}]),
            );
        }
        pending_pod["status"] = json!({"phase": "Pending", "conditions": [scheduled]});
    }
}

/// Makes some pods terminated, terminating or ownerless.
pub(super) fn ended(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for pod in snapshot.of_kind_mut("Pod") {
        match chance.below(12) {
            0 => pod["status"]["phase"] = chance.choose(&["Succeeded", "Failed"]).into(),
            1 => {
                pod["metadata"]["deletionTimestamp"] = "2026-12-24T12:00:10Z".into();
                pod["metadata"]["deletionGracePeriodSeconds"] = 30.into();
            }
            2 => {
                pod["metadata"]
                    .as_object_mut()
                    .expect("metadata")
                    .remove("ownerReferences");
            }
            _ => {}
        }
    }
}

/// Adds requests outside the regular containers: init containers, sidecars, overhead or pod-level resources.
pub(super) fn containers(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..3 {
        let app = snapshot.random_app(chance);
        let requests = json!({"requests": {"cpu": chance.choose(&["50m", "0.2", "1", "2500m"]), "memory": chance.choose(&["64Mi", "100M", "1Gi"])}});
        let kind = chance.below(4);
        for pod in snapshot.pods_of(&app) {
            let spec = &mut pod["spec"];
            match kind {
                0 => push(
                    &mut spec["initContainers"],
                    json!({"name": "setup", "resources": requests}),
                ),
                1 => {
                    let sidecar =
                        json!({"name": "proxy", "restartPolicy": "Always", "resources": requests});
                    push(&mut spec["initContainers"], sidecar);
                }
                2 => {
                    spec["runtimeClassName"] = "sandbox".into();
                    spec["overhead"] = json!({"cpu": "250m", "memory": "120Mi"});
                }
                _ => spec["resources"] = json!({"requests": {"cpu": "3", "memory": "4Gi"}}),
            }
        }
    }
}

/// Adds host ports to some Deployments.
pub(super) fn host_ports(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..2 {
        let app = snapshot.random_app(chance);
        let mut port =
            json!({"containerPort": 80, "hostPort": chance.choose(&[8_080, 8_080, 9_090])});
        port["protocol"] = chance.choose(&["TCP", "TCP", "UDP"]).into();
        if chance.one_in(3) {
            port["hostIP"] = chance.choose(&["127.0.0.1", "10.0.0.1", "0.0.0.0"]).into();
        }
        let mut occupied_nodes: Vec<Value> = Vec::new();
        for pod in snapshot.pods_of(&app) {
            // Two pods with the same host port cannot share a node.
            if !occupied_nodes.contains(&pod["spec"]["nodeName"]) {
                occupied_nodes.push(pod["spec"]["nodeName"].clone());
                push(&mut pod["spec"]["containers"][0]["ports"], port.clone());
            }
        }
    }
}

/// Adds a ResourceClaimTemplate reference to a Deployment's pods.
pub(super) fn devices(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let app = snapshot.random_app(chance);
    for pod in snapshot
        .of_kind_mut("Pod")
        .filter(|pod| pod["metadata"]["labels"]["app"] == *app)
    {
        pod["spec"]["resourceClaims"] =
            json!([{"name": "gpu", "resourceClaimTemplateName": "gpu"}]);
    }
}
