//! Checks that generated clusters keep their plans when they pass through `belay snapshot`.

use belay_input::Cluster;
use belay_oracles::planned;
use belay_oracles::snapshots::{Recipe, Snapshot};
use belay_plan::{Coverage, PlanOptions};
use belay_planner::plan;
use serde_json::{Value, json};

use crate::chance::chance;

fn plan_status(cluster: &belay_scheduler::Cluster) -> Value {
    json!(plan(
        cluster,
        &PlanOptions {
            coverage: Coverage::NodePool,
            ..PlanOptions::default()
        },
        &mut || true
    ))
}

/// Writes a cluster as a snapshot, reads it back, and returns its plan.
fn plan_after_round_trip(cluster: &Cluster, snapshot: &Snapshot) -> Value {
    let mut file = Vec::new();
    cluster
        .write(&mut file)
        .expect("writing to memory succeeds");
    let mut builder = planned::builder(snapshot);
    let parsed = Cluster::from_reader("snapshot", &*file).expect("a snapshot");
    parsed
        .for_each_object(&mut |object| builder.add_object(object))
        .expect("objects");
    plan_status(&planned::finish(builder, snapshot))
}

/// Removes messages, and replaces each name with the index of its first appearance.
fn normalize_names(value: &mut Value, key: &str, seen: &mut Vec<String>) {
    match (key, value) {
        ("message" | "because" | "diagnosis", value) => *value = Value::Null,
        (
            "nodes" | "node" | "from" | "to" | "pod" | "nodePool" | "nodePools" | "lane" | "name",
            Value::String(name),
        ) => {
            if !seen.contains(name) {
                seen.push(name.clone());
            }
            *name = format!("{:?}", seen.iter().position(|other| other == name));
        }
        (_, Value::Array(items)) => items
            .iter_mut()
            .for_each(|item| normalize_names(item, key, seen)),
        (_, Value::Object(fields)) => fields
            .iter_mut()
            .for_each(|(key, value)| normalize_names(value, key, seen)),
        _ => {}
    }
}

#[test]
fn snapshot_and_anonymization_preserve_plan() {
    let mut chance = chance();
    for recipe in std::iter::repeat_with(|| Recipe::draw(&mut chance)).take(150) {
        let snapshot = recipe.snapshot();
        let mut expected = plan_status(&planned::cluster(&snapshot));
        let dump =
            json!({"apiVersion": "v1", "kind": "List", "items": snapshot.objects}).to_string();
        let cluster = Cluster::from_reader("dump", dump.as_bytes()).expect("a list");
        assert_eq!(
            plan_after_round_trip(&cluster, &snapshot),
            expected,
            "{recipe:?}"
        );
        let mut anonymous =
            plan_after_round_trip(&cluster.anonymised().expect("no configuration"), &snapshot);
        normalize_names(&mut anonymous, "", &mut Vec::new());
        normalize_names(&mut expected, "", &mut Vec::new());
        assert!(anonymous == expected, "{recipe:?}\n{anonymous}\n{expected}");
    }
}
