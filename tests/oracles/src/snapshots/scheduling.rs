//! Features that restrict pods to certain nodes: taints, node selectors and node affinity.

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::Snapshot;
use super::draw::push;
use super::objects::{INSTANCE_TYPE, NODE_POOL, ZONE};

/// Taints a NodePool. The Deployments that have pods in it tolerate the taint.
pub(super) fn taints(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let pool = snapshot.random_name("NodePool", chance);
    let effect = chance.choose(&["NoSchedule", "NoSchedule", "NoExecute", "PreferNoSchedule"]);
    let taint = json!({"key": "team", "value": "data", "effect": effect});
    push(
        &mut snapshot.object_mut("NodePool", &pool)["spec"]["template"]["spec"]["taints"],
        taint.clone(),
    );
    let mut tainted: Vec<Value> = Vec::new();
    for object in snapshot
        .objects
        .iter_mut()
        .filter(|object| object["metadata"]["labels"][NODE_POOL] == *pool)
    {
        push(&mut object["spec"]["taints"], taint.clone());
        tainted.push(object["metadata"]["name"].clone());
    }
    let pods_in_pool = snapshot
        .of_kind("Pod")
        .filter(|pod| tainted.contains(&pod["spec"]["nodeName"]));
    let apps_in_pool: Vec<Value> = pods_in_pool
        .map(|pod| pod["metadata"]["labels"]["app"].clone())
        .collect();
    let toleration = match chance.below(3) {
        0 => json!({"operator": "Exists"}),
        1 => json!({"key": "team", "operator": "Exists"}),
        _ => json!({"key": "team", "operator": "Equal", "value": "data", "effect": effect}),
    };
    for pod in snapshot
        .of_kind_mut("Pod")
        .filter(|pod| apps_in_pool.contains(&pod["metadata"]["labels"]["app"]))
    {
        push(&mut pod["spec"]["tolerations"], toleration.clone());
    }
}

/// Adds a numeric `tier` label to each NodePool's template and nodes.
fn add_tier_labels(snapshot: &mut Snapshot) {
    for (tier, pool) in snapshot.names("NodePool").into_iter().enumerate() {
        let tier = tier.to_string();
        snapshot.object_mut("NodePool", &pool)["spec"]["template"]["metadata"]["labels"]["tier"] =
            tier.as_str().into();
        for object in snapshot
            .objects
            .iter_mut()
            .filter(|object| object["metadata"]["labels"][NODE_POOL] == *pool)
        {
            object["metadata"]["labels"]["tier"] = tier.as_str().into();
        }
    }
}

/// Returns a node selector requirement that usually matches an existing node.
fn expression(snapshot: &Snapshot, chance: &mut SeededRng) -> Value {
    let key = chance.choose(&[ZONE, ZONE, INSTANCE_TYPE, NODE_POOL, "tier"]);
    let values: Vec<&Value> = snapshot
        .of_kind("Node")
        .map(|node| &node["metadata"]["labels"][key])
        .collect();
    let values: Vec<&Value> = values
        .into_iter()
        .filter(|value| value.is_string())
        .collect();
    let Some(last) = values.len().checked_sub(1) else {
        return json!({"key": key, "operator": "Exists"});
    };
    let (random_value, last_value) = (values[chance.below(last + 1)], values[last]);
    match chance.below(8) {
        0 => json!({"key": key, "operator": "NotIn", "values": [random_value]}),
        1 => json!({"key": key, "operator": "Exists"}),
        2 => json!({"key": "gpu", "operator": "DoesNotExist"}),
        3 => json!({"key": "tier", "operator": "Gt", "values": ["0"]}),
        4 => json!({"key": "tier", "operator": "Lt", "values": ["2"]}),
        5 => json!({"key": key, "operator": "In", "values": [random_value]}),
        _ => json!({"key": key, "operator": "In", "values": [random_value, last_value]}),
    }
}

/// Adds required node affinity with one or two terms to some Deployments.
pub(super) fn node_affinity(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    add_tier_labels(snapshot);
    for _ in 0..2 {
        let app = snapshot.random_app(chance);
        let mut terms = vec![json!({"matchExpressions": [expression(snapshot, chance)]})];
        if chance.one_in(3) {
            terms.push(json!({"matchExpressions": [expression(snapshot, chance), expression(snapshot, chance)]}));
        }
        for pod in snapshot.pods_of(&app) {
            pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!({"nodeSelectorTerms": terms});
        }
    }
}

/// Adds preferred node affinity to some Deployments.
pub(super) fn preferred_node_affinity(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    add_tier_labels(snapshot);
    for _ in 0..2 {
        let app = snapshot.random_app(chance);
        let mut preferred_terms = Vec::new();
        for _ in 0..=chance.below(2) {
            let preference = json!({"matchExpressions": [expression(snapshot, chance)]});
            preferred_terms
                .push(json!({"weight": 1 + chance.below(100), "preference": preference}));
        }
        for pod in snapshot.pods_of(&app) {
            pod["spec"]["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] =
                preferred_terms.clone().into();
        }
    }
}

/// Adds a node selector to some Deployments.
pub(super) fn node_selectors(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for _ in 0..2 {
        let app = snapshot.random_app(chance);
        let key = chance.choose(&[ZONE, INSTANCE_TYPE, NODE_POOL, "kubernetes.io/arch"]);
        let node = snapshot.random_name("Node", chance);
        let value = snapshot.object_mut("Node", &node)["metadata"]["labels"][key].clone();
        if value.is_string() {
            for pod in snapshot.pods_of(&app) {
                pod["spec"]["nodeSelector"][key] = value.clone();
            }
        }
    }
}

/// Makes Karpenter ignore scheduling preferences.
pub(super) fn preferences(snapshot: &mut Snapshot, _: &mut SeededRng) {
    snapshot.preferences = "Ignore";
}
