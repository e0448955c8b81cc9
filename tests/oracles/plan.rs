//! Converts between a ConsolidationPlan's status and the Karpenter oracle's commands. A command is a set of nodes to
//! remove, plus at most one replacement node.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use belay_oracles::karpenter::{Answer, Command, NEW};
use belay_oracles::snapshots::{Snapshot, name};

/// Returns the strings in a JSON array.
fn strings(list: &Value) -> Vec<String> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(|text| Some(text.as_str()?.to_owned()))
        .collect()
}

/// Returns a plan's command. `savings` is NaN if a price is unknown.
pub(crate) fn command(status: &Value) -> Option<Command> {
    let command = status.get("command").filter(|command| !command.is_null())?;
    let replacement = &command["replacement"];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let to = |to: &str| {
        if to.contains(" (new ") {
            NEW.to_owned()
        } else {
            to.to_owned()
        }
    };
    let moves = command["moves"].as_array().into_iter().flatten();
    let nodes = strings(&command["nodes"]);
    Some(Command {
        method: if nodes.len() > 1 { "multi" } else { "single" }.to_owned(),
        decision: text(&command["decision"]).to_lowercase(),
        nodes,
        node_pool: text(&replacement["nodePool"]),
        instance_types: strings(&replacement["instanceTypes"]),
        zones: strings(&replacement["zones"]),
        capacity_types: strings(&replacement["capacityTypes"]),
        savings: text(&command["savingsPerHour"]).parse().unwrap_or(f64::NAN),
        moves: moves
            .map(|pod_move| (text(&pod_move["pod"]), to(&text(&pod_move["to"]))))
            .collect(),
    })
}

/// Describes the first difference between two commands. The order of instance types is ignored.
pub(crate) fn difference(ours: Option<&Command>, theirs: Option<&Command>) -> Option<String> {
    let (ours, theirs) = match (ours, theirs) {
        (None, None) => return None,
        (Some(ours), Some(theirs)) => (ours, theirs),
        _ => return Some("only one side has a command".to_owned()),
    };
    let set = |list: &[String]| list.iter().cloned().collect::<BTreeSet<String>>();
    let comparable = |command: &Command| {
        json!({
            "decision": command.decision,
            "nodes": set(&command.nodes),
            "nodePool": command.node_pool,
            "instanceTypes": set(&command.instance_types),
            "zones": set(&command.zones),
            "capacityTypes": set(&command.capacity_types),
            "moves": command.moves,
        })
    };
    let (our_fields, their_fields) = (comparable(ours), comparable(theirs));
    for (field, value) in our_fields.as_object().into_iter().flatten() {
        if *value != their_fields[field] {
            return Some(format!("{field}: {value}, not {}", their_fields[field]));
        }
    }
    // A plan rounds savings to four decimals.
    let savings_differ = (ours.savings - theirs.savings).abs() > 0.000_051;
    savings_differ.then(|| format!("savings: {}, not {}", ours.savings, theirs.savings))
}

/// Returns the Karpenter-managed nodes that a plan does not exclude.
pub(crate) fn candidates(snapshot: &Snapshot, status: &Value) -> BTreeSet<String> {
    let excluded: BTreeSet<&str> = entries(status, "excluded")
        .filter_map(|entry| entry["node"].as_str())
        .collect();
    let managed: BTreeSet<&str> = snapshot
        .of_kind("NodeClaim")
        .filter_map(|claim| claim["status"]["nodeName"].as_str())
        .collect();
    let nodes = snapshot.of_kind("Node").map(name);
    nodes
        .filter(|node| managed.contains(node) && !excluded.contains(node))
        .map(str::to_owned)
        .collect()
}

/// Returns the entries of a list field.
fn entries<'a>(status: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> {
    status[list].as_array().into_iter().flatten()
}

/// Counts the reasons that a plan reports.
pub(crate) fn count_reasons(status: &Value, counts: &mut BTreeMap<String, usize>) {
    let obstacles = entries(status, "lanes").flat_map(|lane| entries(lane, "obstacles"));
    for reason in entries(status, "excluded")
        .chain(obstacles)
        .filter_map(|entry| entry["reason"].as_str())
    {
        *counts.entry(reason.to_owned()).or_default() += 1;
    }
}

/// Converts Karpenter's decision to a plan status.
pub(crate) fn from_karpenter(snapshot: &Snapshot, answer: &Answer) -> Value {
    let is_candidate = |node: &str| {
        answer
            .candidates
            .iter()
            .any(|candidate| candidate.name == node)
    };
    let excluded: Vec<Value> = snapshot
        .of_kind("Node")
        .map(name)
        .filter(|node| !is_candidate(node))
        .map(|node| json!({"node": node, "reason": "Karpenter", "message": answer.notes.get(node)}))
        .collect();
    let mut status = json!({"excluded": excluded});
    if let Some(command) = &answer.command {
        let to = |to: &String| {
            if to == NEW {
                format!("{} (new 1)", command.node_pool)
            } else {
                to.clone()
            }
        };
        let moves = command
            .moves
            .iter()
            .map(|(pod, node)| json!({"pod": pod, "to": to(node)}));
        status["command"] = json!({
            "decision": if command.decision == "delete" { "Delete" } else { "Replace" },
            "nodes": command.nodes,
            "savingsPerHour": format!("{:.4}", command.savings),
            "moves": moves.collect::<Vec<Value>>(),
        });
        if command.decision == "replace" {
            status["command"]["replacement"] = json!({
                "nodePool": command.node_pool,
                "instanceTypes": command.instance_types,
                "zones": command.zones,
                "capacityTypes": command.capacity_types,
            });
        }
    }
    status
}
