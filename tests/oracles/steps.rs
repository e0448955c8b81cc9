//! Replays the steps of a plan's target against kube-scheduler's filters, on generated clusters.

mod gpus;

use std::collections::{BTreeMap, BTreeSet};

use belay_messages::WarningReason;
use belay_oracles::planned;
use belay_oracles::snapshots::{FEATURES, Recipe, Snapshot, name};
use belay_plan::{NewNodeReport, PlanOptions, Savings, Step};
use belay_planner::savings;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use crate::chance::chance;
use crate::referee::path;
use crate::scheduler::{self, Scheduler};

/// Limited to keep the test short. `BELAY_ORACLE_SNAPSHOTS` overrides it.
const SNAPSHOTS: usize = 50;

/// The features of the clusters. Each is used in one of this many clusters.
const FREQUENCIES: [(&str, usize); 13] = [
    ("taints", 6),
    ("host ports", 6),
    ("zonal volumes", 2),
    ("local volumes", 8),
    ("volumes of one pod", 8),
    ("volume limits", 5),
    ("hard spread", 2),
    ("details of spread", 5),
    ("pod affinity", 8),
    ("pod anti-affinity", 2),
    ("spot", 8),
    ("budgets", 6),
    ("daemon sets", 2),
];

/// A kind of moved pod that the clusters must cover, and the JSON pointer that identifies it.
const POD_KINDS: [(&str, &str); 4] = [
    ("moves with volumes", "/spec/volumes"),
    (
        "moves with spread constraints",
        "/spec/topologySpreadConstraints",
    ),
    ("moves with anti-affinity", "/spec/affinity/podAntiAffinity"),
    ("moves with devices", "/spec/resourceClaims"),
];

fn generate(chance: &mut SeededRng) -> (Recipe, Snapshot) {
    let drawn: Vec<&str> = FREQUENCIES
        .iter()
        .filter(|(_, one_in)| chance.one_in(*one_in))
        .map(|(feature, _)| *feature)
        .collect();
    let features = FEATURES
        .iter()
        .filter(|feature| drawn.contains(&feature.name))
        .collect();
    let recipe = Recipe {
        seed: chance.next_u64(),
        features,
    };
    let mut snapshot = recipe.snapshot();
    // Several features set limits that prevent new nodes. Together they would do so in most clusters.
    if !chance.one_in(4) {
        for pool in snapshot.of_kind_mut("NodePool") {
            pool["spec"]
                .as_object_mut()
                .expect("a spec")
                .remove("limits");
        }
    }
    if chance.one_in(3) {
        gpus::add(&mut snapshot, chance);
    }
    (recipe, snapshot)
}

/// Returns whether one of the generated DaemonSets, with this pod spec, runs on a node.
fn daemon_runs_on(spec: &Value, node: &Value) -> bool {
    let mut selector = spec["nodeSelector"].as_object().into_iter().flatten();
    let mut taints = node["spec"]["taints"].as_array().into_iter().flatten();
    let tolerates_all = spec["tolerations"][0]["key"].is_null();
    selector.all(|(key, value)| node["metadata"]["labels"][key] == *value)
        && (tolerates_all || taints.all(|taint| taint["effect"] == "PreferNoSchedule"))
}

/// Adds a new node and its DaemonSet pods.
fn launch(snapshot: &mut Snapshot, new: &NewNodeReport) {
    let node = snapshot.new_node(&new.name, &new.node_pool, &new.instance_types, &new.zones);
    let mut node = node.expect("the NodePool and the instance type exist, and a zone is listed");
    node["metadata"]["labels"]["karpenter.sh/capacity-type"] =
        new.capacity_types[0].as_str().into();
    let daemon_pod = |set: &Value| {
        let (template, pod_name) = (
            &set["spec"]["template"],
            format!("{}-{}", name(set), new.name),
        );
        let owner = json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "name": name(set), "controller": true});
        let mut pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": pod_name, "uid": pod_name, "namespace": "shop", "ownerReferences": [owner]},
            "spec": template["spec"],
            "status": {"phase": "Running"},
        });
        pod["metadata"]["labels"] = template["metadata"]["labels"].clone();
        pod["spec"]["nodeName"] = new.name.as_str().into();
        pod
    };
    let sets = snapshot
        .of_kind("DaemonSet")
        .filter(|set| daemon_runs_on(&set["spec"]["template"]["spec"], &node));
    let pods: Vec<Value> = sets.map(daemon_pod).collect();
    snapshot.objects.extend(pods);
    snapshot.add(node);
}

/// Checks that a step moves exactly the pods of its removed nodes, and only to nodes that remain.
fn check_moves(snapshot: &Snapshot, step: &Step) -> Result<(), String> {
    let nodes = snapshot.names("Node");
    let mut mentioned = step
        .nodes
        .iter()
        .chain(step.moves.iter().map(|one| &one.to));
    if let Some(missing) = mentioned.find(|node| !nodes.contains(node)) {
        return Err(format!("node {missing} does not exist"));
    }
    if let Some(one) = step.moves.iter().find(|one| step.nodes.contains(&one.to)) {
        return Err(format!("{one:?} ends on a removed node"));
    }
    let evicted: BTreeSet<(String, &str)> = snapshot
        .of_kind("Pod")
        .filter(|pod| pod["metadata"]["ownerReferences"][0]["kind"] != "DaemonSet")
        .filter_map(|pod| Some((path(pod), pod["spec"]["nodeName"].as_str()?)))
        .filter(|(_, node)| step.nodes.iter().any(|removed| removed == node))
        .collect();
    let moved: BTreeSet<(String, &str)> = step
        .moves
        .iter()
        .map(|one| (one.pod.clone(), one.from.as_str()))
        .collect();
    if evicted == moved {
        Ok(())
    } else {
        Err(format!("the removed nodes run these pods: {evicted:?}"))
    }
}

/// Applies a step to the snapshot, or returns why the step is invalid.
fn replay(snapshot: &mut Snapshot, step: &Step, scheduler: &mut Scheduler) -> Result<(), String> {
    for new in &step.new_nodes {
        launch(snapshot, new);
    }
    check_moves(snapshot, step)?;
    gpus::allocate(snapshot, &step.nodes);
    let placements: Vec<scheduler::Step> = step
        .moves
        .iter()
        .map(|one| scheduler::Step {
            pod: one.pod.clone(),
            to: Some(one.to.clone()),
        })
        .collect();
    scheduler.place_in_any_order(&snapshot.objects, &step.nodes, placements)?;
    for pod in snapshot.of_kind_mut("Pod") {
        let pod_path = path(pod);
        if let Some(one) = step.moves.iter().find(|one| one.pod == pod_path) {
            pod["spec"]["nodeName"] = one.to.as_str().into();
        }
    }
    for node in &step.nodes {
        snapshot.remove_node(node);
    }
    Ok(())
}

/// Returns the workloads that have ready pods on several nodes.
fn redundant_workloads(snapshot: &Snapshot) -> BTreeSet<String> {
    let mut nodes: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for pod in snapshot.of_kind("Pod") {
        let (meta, mut conditions) = (
            &pod["metadata"],
            pod["status"]["conditions"].as_array().into_iter().flatten(),
        );
        let [namespace, kind, owner] = [
            "/namespace",
            "/ownerReferences/0/kind",
            "/ownerReferences/0/name",
        ]
        .map(|field| {
            meta.pointer(field)
                .and_then(Value::as_str)
                .unwrap_or_default()
        });
        if matches!(kind, "ReplicaSet" | "StatefulSet")
            && conditions.any(|one| one["type"] == "Ready" && one["status"] == "True")
        {
            let suffix = format!(
                "-{}",
                meta["labels"]["pod-template-hash"]
                    .as_str()
                    .unwrap_or_default()
            );
            let owner = owner.strip_suffix(&suffix).unwrap_or(owner);
            nodes
                .entry(format!("{namespace}/{owner}"))
                .or_default()
                .extend(pod["spec"]["nodeName"].as_str());
        }
    }
    nodes
        .into_iter()
        .filter(|(_, nodes)| nodes.len() > 1)
        .map(|(workload, _)| workload)
        .collect()
}

/// Counts the kinds of steps and moves that the clusters must cover.
fn count_coverage(snapshot: &Snapshot, step: &Step, counts: &mut BTreeMap<&'static str, usize>) {
    let mut add = |kind: &'static str, count: usize| *counts.entry(kind).or_default() += count;
    let drained: BTreeSet<&str> = step.moves.iter().map(|one| one.from.as_str()).collect();
    add(
        "steps that drain several nodes",
        usize::from(drained.len() > 1),
    );
    add(
        "steps with several new nodes",
        usize::from(step.new_nodes.len() > 1),
    );
    let moved: BTreeSet<&str> = step.moves.iter().map(|one| one.pod.as_str()).collect();
    let pods: Vec<&Value> = snapshot
        .of_kind("Pod")
        .filter(|pod| moved.contains(path(pod).as_str()))
        .collect();
    for (kind, pointer) in POD_KINDS {
        add(
            kind,
            pods.iter()
                .filter(|pod| pod.pointer(pointer).is_some())
                .count(),
        );
    }
}

#[test]
fn scheduler_accepts_every_step_of_the_target() {
    let snapshots = std::env::var("BELAY_ORACLE_SNAPSHOTS")
        .map_or(SNAPSHOTS, |count| count.parse().expect("a number"));
    let (mut chance, mut scheduler, mut counts) = (chance(), Scheduler::start(), BTreeMap::new());
    for number in 0..snapshots {
        let (recipe, mut snapshot) = generate(&mut chance);
        let (builder, now) = (
            planned::populated_builder(&snapshot),
            snapshot.now.parse().expect("a time"),
        );
        let Savings {
            target, warnings, ..
        } = savings(
            builder,
            now,
            &planned::options(&snapshot),
            &PlanOptions::default(),
            &mut || true,
        );
        let before = redundant_workloads(&snapshot);
        for (index, step) in target.steps.iter().enumerate() {
            count_coverage(&snapshot, step, &mut counts);
            let result = replay(&mut snapshot, step, &mut scheduler);
            assert_eq!(
                result,
                Ok(()),
                "step {index} of cluster {number}: {step:#?}\n{recipe:?}\n{snapshot}"
            );
        }
        let named = warnings
            .iter()
            .filter(|warning| warning.reason == WarningReason::ReducedRedundancy);
        let named: BTreeSet<String> = named.flat_map(|warning| warning.objects.clone()).collect();
        let lost = &before - &redundant_workloads(&snapshot);
        assert!(
            lost.is_subset(&named),
            "cluster {number} names {named:?} instead of {lost:?}\n{recipe:?}"
        );
        *counts.entry("workloads that end on one node").or_default() += lost.len();
    }
    println!("{counts:#?}");
    assert!(
        !counts.is_empty() && counts.values().all(|count| *count > 0),
        "the coverage has gaps: {counts:?}"
    );
}

#[test]
fn scheduler_rejects_more_claims_than_a_node_has_gpus() {
    let mut snapshot = Snapshot::empty();
    snapshot.add_node("large", "general", "m.4", "zone-a");
    snapshot.add_node("small", "general", "m.2", "zone-a");
    gpus::add(&mut snapshot, &mut chance());
    let mut placements = Vec::new();
    for number in 0..2 {
        let pod = snapshot.add_pod("train", number, "large", 100);
        gpus::request(pod);
        placements.push(scheduler::Step {
            pod: path(pod),
            to: Some("small".to_owned()),
        });
    }
    let removed = ["large".to_owned()];
    gpus::allocate(&mut snapshot, &removed);
    let mut scheduler = Scheduler::start();
    assert_eq!(
        scheduler.place_in_any_order(&snapshot.objects, &removed, placements[..1].to_vec()),
        Ok(())
    );
    let result = scheduler.place_in_any_order(&snapshot.objects, &removed, placements);
    assert!(
        result
            .as_ref()
            .is_err_and(|why| why.contains("DynamicResources")),
        "{result:?}"
    );
}
