//! Features that change NodePools.

use belay_testing::chance::SeededRng;
use serde_json::json;

use super::Snapshot;
use super::draw::push;
use super::objects::{CAPACITY_TYPE, INSTANCE_TYPE, NODE_POOL, ZONE, ZONES, name};

/// Sets disruption budgets, as counts or percentages. Some have reasons or schedules.
pub(super) fn budgets(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for pool in snapshot.of_kind_mut("NodePool") {
        let mut budgets = Vec::new();
        for _ in 0..=chance.below(2) {
            let mut budget = json!({"nodes": chance.choose(&["0", "1", "2", "3", "5", "10%", "34%", "50%", "100%"])});
            match chance.below(6) {
                0 => budget["reasons"] = json!(["Underutilized"]),
                1 => budget["reasons"] = json!(["Drifted", "Empty"]),
                2 => {
                    // The current time is Thursday at noon, so some schedules have just ended or just started.
                    let schedules = [
                        "0 9 * * *",
                        "0 10 * * *",
                        "0 12 * * *",
                        "@daily",
                        "0 9 * * 5",
                        "1 12 * * *",
                    ];
                    budget["schedule"] = chance.choose(&schedules).into();
                    budget["duration"] = chance.choose(&["2h", "3h", "12h", "1m"]).into();
                }
                _ => {}
            }
            budgets.push(budget);
        }
        pool["spec"]["disruption"]["budgets"] = budgets.into();
    }
}

/// Sets weights, which decide which NodePools get new nodes first.
pub(super) fn weights(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for pool in snapshot.of_kind_mut("NodePool") {
        pool["spec"]["weight"] = chance.choose(&[1, 10, 10, 50, 100]).into();
    }
}

/// Sets a NodePool's limits to about its current size.
pub(super) fn limits(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let pool = snapshot.random_name("NodePool", chance);
    let nodes = snapshot
        .of_kind("Node")
        .filter(|node| node["metadata"]["labels"][NODE_POOL] == *pool);
    let cores = nodes.filter_map(|node| {
        node["status"]["capacity"]["cpu"]
            .as_str()?
            .parse::<usize>()
            .ok()
    });
    let cores: usize = cores.sum();
    let limits = match chance.below(4) {
        0 => json!({"nodes": "3"}),
        1 => json!({"memory": format!("{}Gi", cores * 4)}),
        _ => json!({"cpu": (cores + chance.below(4)).saturating_sub(chance.below(8)).to_string()}),
    };
    snapshot.object_mut("NodePool", &pool)["spec"]["limits"] = limits;
}

/// Sets limits that prevent new nodes in all NodePools.
pub(super) fn full(snapshot: &mut Snapshot, _: &mut SeededRng) {
    for pool in snapshot.of_kind_mut("NodePool") {
        pool["spec"]["limits"] = json!({"cpu": "1"});
    }
}

/// Sets consolidation policies.
pub(super) fn policies(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    for pool in snapshot.of_kind_mut("NodePool") {
        let policies = [
            "WhenEmpty",
            "WhenEmptyOrUnderutilized",
            "Balanced",
            "Balanced",
            "Balanced",
        ];
        pool["spec"]["disruption"]["consolidationPolicy"] = chance.choose(&policies).into();
    }
}

/// Sets `consolidateAfter` on a NodePool, and gives some of its nodes a recent pod event.
pub(super) fn consolidate_after(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let pool = snapshot.random_name("NodePool", chance);
    let after = chance.choose(&["5m", "5m", "1h", "Never"]);
    snapshot.object_mut("NodePool", &pool)["spec"]["disruption"]["consolidateAfter"] = after.into();
    for claim in snapshot
        .of_kind_mut("NodeClaim")
        .filter(|claim| claim["metadata"]["labels"][NODE_POOL] == *pool)
    {
        let recent = chance.one_in(3);
        if recent {
            claim["status"]["lastPodEventTime"] = "2026-12-24T11:58:00Z".into();
        }
        if recent || after == "Never" {
            // Karpenter removes the condition (pkg/controllers/nodeclaim/disruption/consolidation.go in 1.15).
            let conditions = claim["status"]["conditions"]
                .as_array_mut()
                .expect("a list");
            conditions.retain(|condition| condition["type"] != "Consolidatable");
        }
    }
}

/// Gives a NodePool a fixed number of nodes.
pub(super) fn static_pool(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let pool = snapshot.random_name("NodePool", chance);
    let nodes = snapshot
        .of_kind("Node")
        .filter(|node| node["metadata"]["labels"][NODE_POOL] == *pool)
        .count();
    snapshot.object_mut("NodePool", &pool)["spec"]["replicas"] = nodes.into();
}

/// Adds a requirement that restricts a NodePool's new nodes.
pub(super) fn requirements(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let pool = snapshot.random_name("NodePool", chance);
    let types: Vec<String> = snapshot
        .instance_types
        .iter()
        .filter_map(|instance_type| Some(instance_type["name"].as_str()?.into()))
        .collect();
    let requirement = match chance.below(6) {
        0 => json!({"key": ZONE, "operator": "In", "values": [chance.choose(&ZONES)]}),
        1 => json!({"key": ZONE, "operator": "NotIn", "values": [chance.choose(&ZONES)]}),
        2 => json!({"key": INSTANCE_TYPE, "operator": "NotIn", "values": types[..3]}),
        3 => {
            json!({"key": "karpenter.kwok.sh/instance-family", "operator": "In", "values": ["m", "r"]})
        }
        4 => json!({"key": "karpenter.kwok.sh/instance-cpu", "operator": "Gt", "values": ["2"]}),
        _ => json!({"key": INSTANCE_TYPE, "operator": "In", "values": types[chance.below(5)..]}),
    };
    push(
        &mut snapshot.object_mut("NodePool", &pool)["spec"]["template"]["spec"]["requirements"],
        requirement,
    );
}

/// Allows spot instances in some NodePools, and makes some of their nodes spot nodes.
pub(super) fn spot(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    snapshot.spot_to_spot = chance.one_in(2);
    for pool in snapshot.names("NodePool") {
        if chance.one_in(3) {
            continue;
        }
        let values = chance.choose(&[&["spot"][..], &["on-demand", "spot"]]);
        let template = &mut snapshot.object_mut("NodePool", &pool)["spec"]["template"]["spec"];
        template["requirements"][0] =
            json!({"key": CAPACITY_TYPE, "operator": "In", "values": values});
        let nodes = snapshot
            .of_kind("Node")
            .filter(|node| node["metadata"]["labels"][NODE_POOL] == *pool);
        let nodes: Vec<String> = nodes.map(|node| name(node).to_owned()).collect();
        for node in nodes {
            snapshot.label(&node, CAPACITY_TYPE, values[chance.below(values.len())]);
        }
    }
}

/// Marks a NodePool as not ready.
pub(super) fn not_ready(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    let pool = snapshot.random_name("NodePool", chance);
    for condition in snapshot.object_mut("NodePool", &pool)["status"]["conditions"]
        .as_array_mut()
        .expect("a list")
    {
        if condition["type"] != "ValidationSucceeded" {
            condition["status"] = "False".into();
        }
    }
}
