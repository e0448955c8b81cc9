//! Compares utilization, the size of a scale-up and the choice of group with Cluster Autoscaler's packages.

use std::collections::BTreeMap;

use belay_oracles::upstream::Upstream;
use belay_plan::PlanOptions;
use belay_scheduler::testing::devices::{own, spec};
use belay_scheduler::testing::{Scene, now};
use belay_test_programs as programs;
use belay_testing::chance::SeededRng;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::chance::chance;

const CLUSTERS: usize = 200;

/// With more workloads, the autoscaler's own result depends on the order of a Go map.
const WORKLOADS: [&str; 2] = ["api", "batch"];

#[derive(Deserialize)]
struct Answer {
    utilization: BTreeMap<String, f64>,
    best: BTreeMap<String, Expansion>,
}

#[derive(Deserialize)]
struct Expansion {
    nodes: usize,
    pods: Vec<String>,
}

fn start() -> Upstream {
    Upstream::start(&programs::AUTOSCALER)
}

/// Sends a cluster to the oracle, without the pending pods that are already `placed`.
fn ask(oracle: &mut Upstream, scene: &Scene, expanders: &str, placed: &[String]) -> Answer {
    let all = |kind: &str| -> Vec<&Value> {
        scene
            .objects
            .iter()
            .filter(|object| object["kind"] == kind)
            .collect()
    };
    let (mut waiting, pods): (Vec<_>, Vec<_>) = all("Pod")
        .into_iter()
        .partition(|pod| pod["spec"]["nodeName"] == "");
    waiting.retain(|pod| placed.iter().all(|name| pod["metadata"]["name"] != *name));
    let pending: Vec<_> = waiting
        .chunk_by(|one, other| one["metadata"]["labels"] == other["metadata"]["labels"])
        .collect();
    oracle.ask(&json!({
        "nodes": all("Node"), "pods": pods, "pending": pending, "expanders": expanders.split(',').collect::<Vec<_>>(),
        "classes": all("DeviceClass"), "slices": all("ResourceSlice"), "claims": all("ResourceClaim"),
    }))
}

fn requests(chance: &mut SeededRng, max_millicores: usize) -> Value {
    let (cpu, memory) = (
        50 + chance.below(max_millicores),
        50 + chance.below(4 * max_millicores),
    );
    let requests = json!({"cpu": format!("{cpu}m"), "memory": format!("{memory}Mi")});
    spec(json!({"containers": [{"name": "main", "resources": {"requests": requests}}]}))
}

/// Gives a pod a ResourceClaim with the fields that the API server sets. `device` is a node and the number of a GPU.
fn with_claim(scene: Scene, pod: &str, device: Option<(&str, usize)>) -> Scene {
    let claim = format!("{pod}-claim");
    let scene = match device {
        Some((node, number)) => {
            let reserved =
                json!({"status": {"reservedFor": [{"resource": "pods", "name": pod, "uid": pod}]}});
            scene
                .holding(pod, node, &format!("gpu-{number}"))
                .change(&claim, &reserved)
        }
        None => {
            let status =
                json!({"resourceClaimStatuses": [{"name": "one", "resourceClaimName": claim}]});
            scene
                .change(pod, &json!({"spec": own("one"), "status": status}))
                .claim(&claim, "gpu")
        }
    };
    let owner =
        json!({"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": pod, "controller": true});
    let request = json!({"name": "gpu", "exactly": {"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": 1}});
    let metadata = json!({"uid": claim, "ownerReferences": [owner]});
    scene.change(
        &claim,
        &json!({"metadata": metadata, "spec": {"devices": {"requests": [request]}}}),
    )
}

/// Adds a group with one node of the same name, and a DaemonSet that can claim the first GPU.
fn with_group(mut scene: Scene, name: &str, gpus: usize, chance: &mut SeededRng) -> Scene {
    let cpu = chance.choose(&[2, 4, 8, 16, 32]);
    let memory = cpu * chance.choose(&[2048, 4096, 8192]) - chance.below(100);
    let status = json!({
        "capacity": {"cpu": cpu.to_string(), "memory": format!("{memory}Mi")},
        "allocatable": {"cpu": format!("{}m", cpu * 1000 - 90), "memory": format!("{}Mi", memory - 700)},
    });
    let labels = json!({"node.kubernetes.io/instance-type": format!("type-{name}")});
    scene = scene.group_node(
        name,
        name,
        &json!({"metadata": {"labels": labels}, "status": status}),
    );
    let (set, pod, mut agent) = (
        format!("agent-{name}"),
        format!("agent-{name}-1"),
        requests(chance, 300),
    );
    agent["spec"]["nodeSelector"] = labels;
    agent["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": set, "controller": true}]);
    scene = scene
        .daemon_set(&set, "0", &agent["spec"])
        .pod(&pod, name, "0", &agent);
    if gpus == 0 {
        return scene;
    }
    scene = scene.gpus(name, gpus);
    if chance.one_in(2) {
        scene = with_claim(scene, &pod, Some((name, 0)))
            .change(&set, &json!({"spec": {"template": spec(own("one"))}}));
    }
    scene
}

fn with_flags(scene: Scene, node: &str, flags: &[String]) -> Scene {
    scene.pod(
        "autoscaler-1",
        node,
        "0",
        &spec(json!({"containers": [{"name": "cluster-autoscaler", "args": flags}]})),
    )
}

#[test]
fn scale_ups_match() {
    let (mut chance, mut oracle) = (chance(), start());
    let (mut compared, mut with_several_groups, mut with_devices) = (0, 0, 0);
    'clusters: for number in 0..CLUSTERS {
        let expanders = chance.choose(&[
            "least-waste",
            "least-nodes,least-waste",
            "most-pods,least-waste",
        ]);
        let mut scene = with_flags(
            Scene::with_classes(),
            "a",
            &[format!("--expander={expanders}")],
        );
        for name in ["a", "b", "c"] {
            let gpus = chance.choose(&[0, 2, 4]);
            scene = with_group(scene, name, gpus, &mut chance).pod(
                &format!("filler-{name}"),
                name,
                "32",
                &json!({}),
            );
        }
        for workload in &WORKLOADS[..=chance.below(2)] {
            let count = 1 + chance.below(15);
            scene = scene.pending(workload, count, "0", &requests(&mut chance, 3000));
            if chance.one_in(3) {
                scene = (1..=count).fold(scene, |scene, pod| {
                    with_claim(scene, &format!("{workload}-{pod}"), None)
                });
            }
        }
        let (mut expected, mut placed) = (BTreeMap::new(), Vec::new());
        loop {
            let mut best = ask(&mut oracle, &scene, expanders, &placed).best;
            let Some((group, expansion)) = best.pop_first() else {
                break;
            };
            if !best.is_empty() {
                continue 'clusters;
            }
            *expected.entry(group).or_default() += expansion.nodes;
            placed.extend(expansion.pods);
        }
        let report = scene.fit();
        let found: BTreeMap<String, usize> = report
            .fresh_nodes
            .iter()
            .map(|pool| (pool.node_pool.clone(), pool.count))
            .collect();
        assert_eq!(
            found,
            expected,
            "cluster {number}: {}",
            Value::from(scene.objects)
        );
        assert_eq!(
            report.pods.iter().filter(|pod| pod.fits).count(),
            placed.len(),
            "cluster {number}"
        );
        compared += 1;
        with_several_groups += usize::from(found.len() > 1);
        with_devices += usize::from(report.pods.iter().any(|pod| !pod.devices.is_empty()));
    }
    println!(
        "{compared} clusters: {with_several_groups} grow several groups, {with_devices} allocate devices"
    );
    assert!(compared > CLUSTERS * 9 / 10 && with_several_groups > 0 && with_devices > 0);
}

/// Returns the fields of a ResourceSlice whose devices are partitions of two GPUs.
fn partitions(count: usize, chance: &mut SeededRng) -> Value {
    let counters = |memory: usize, cores: usize| json!({"memory": {"value": format!("{memory}Gi")}, "cores": {"value": cores.to_string()}});
    let devices = (0..count).map(|number| {
        let used = counters(1 + chance.below(10), 1 + chance.below(7));
        json!({"name": format!("gpu-{number}"), "consumesCounters": [{"counterSet": format!("set-{}", number % 2), "counters": used}]})
    });
    let sets = ["set-0", "set-1"].map(|name| json!({"name": name, "counters": counters(40, 28)}));
    spec(json!({"devices": devices.collect::<Vec<_>>(), "sharedCounters": sets}))
}

#[test]
fn verdict_changes_at_the_autoscalers_utilization() {
    let (mut chance, mut oracle) = (chance(), start());
    for number in 0..CLUSTERS {
        let gpus = chance.choose(&[0, 4, 7]);
        let mut scene = with_group(Scene::with_classes(), "a", gpus, &mut chance);
        if gpus > 0 && chance.one_in(2) {
            scene = scene.change("a-gpus", &partitions(gpus, &mut chance));
        }
        for index in 1..=chance.below(4) {
            let pod = format!("web-{index}");
            scene = scene.pod(&pod, "a", "0", &requests(&mut chance, 400));
            if gpus > 0 && chance.one_in(2) {
                scene = with_claim(scene, &pod, Some(("a", index)));
            }
        }
        let utilization = ask(&mut oracle, &scene, "least-waste", &[]).utilization["a"];
        for (threshold, is_kept) in [(utilization - 1e-6, true), (utilization + 1e-6, false)] {
            let scene = with_flags(
                scene.clone(),
                "a",
                &[format!("--scale-down-utilization-threshold={threshold}")],
            );
            let savings = belay_planner::savings(
                scene.builder(),
                now(),
                &scene.options,
                &PlanOptions::default(),
                &mut || false,
            );
            let verdict = savings.nodes[0]
                .autoscaler
                .as_ref()
                .expect("the group is autoscaled");
            assert_eq!(
                verdict.reason == Some("NotUnderutilized"),
                is_kept,
                "cluster {number} at {threshold}: {verdict:?}"
            );
        }
    }
}
