//! Compares `fit` with kube-scheduler's VolumeBinding plugin, on sequences of pods that compete for static volumes and
//! storage capacity.

use belay_objects::{FitQuery, Options};
use belay_oracles::planned;
use belay_oracles::snapshots::{Snapshot, ZONE};
use belay_scheduler::fit::fit;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use crate::chance::chance;
use crate::scheduler::{Scheduler, Step};

const CLUSTERS: usize = 120;
const PODS: usize = 8;
const DRIVER: &str = "disk.example.com";
const NODES: [(&str, &str); 4] = [
    ("node-a", "zone-a"),
    ("node-b", "zone-a"),
    ("node-c", "zone-b"),
    ("node-d", "zone-c"),
];

/// A class with only static volumes.
const STATIC: &str = "static";
/// A class with only storage capacity.
const DYNAMIC: &str = "dynamic";
/// A class with both.
const MIXED: &str = "mixed";

/// Returns a label that selects one node or one zone.
fn topology(chance: &mut SeededRng) -> (&'static str, &'static str) {
    let (node, zone) = chance.choose(&NODES);
    if chance.one_in(3) {
        (ZONE, zone)
    } else {
        ("kubernetes.io/hostname", node)
    }
}

fn gibibytes(count: usize) -> Value {
    format!("{count}Gi").into()
}

fn add_classes(snapshot: &mut Snapshot, chance: &mut SeededRng) {
    snapshot.add(
        json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": DRIVER},
        "spec": {"storageCapacity": !chance.one_in(6)}}),
    );
    for (name, provisioner) in [
        (STATIC, "kubernetes.io/no-provisioner"),
        (DYNAMIC, DRIVER),
        (MIXED, DRIVER),
    ] {
        let class = snapshot.add(json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": {"name": name}, "provisioner": provisioner, "volumeBindingMode": "WaitForFirstConsumer"}));
        if chance.one_in(4) {
            class["allowedTopologies"] =
                json!([{"matchLabelExpressions": [{"key": ZONE, "values": ["zone-a"]}]}]);
        }
    }
}

fn capacity(number: usize, chance: &mut SeededRng) -> Value {
    let (key, value) = topology(chance);
    let mut capacity = json!({"apiVersion": "storage.k8s.io/v1", "kind": "CSIStorageCapacity",
        "metadata": {"name": format!("capacity-{number}"), "namespace": "kube-system"},
        "storageClassName": chance.choose(&[DYNAMIC, DYNAMIC, MIXED]), "capacity": gibibytes(chance.below(40)),
        "nodeTopology": {"matchLabels": {key: value}}});
    match chance.below(10) {
        0 => capacity["nodeTopology"] = Value::Null,
        1 => capacity["nodeTopology"] = json!({}),
        2 => capacity["capacity"] = Value::Null,
        3 | 4 => capacity["maximumVolumeSize"] = gibibytes(chance.below(40)),
        _ => {}
    }
    capacity
}

/// Returns a volume whose size is unique, because kube-scheduler chooses at random among volumes of the same size.
fn volume(number: usize, chance: &mut SeededRng) -> Value {
    let (key, value) = topology(chance);
    let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
    let mut volume = json!({"apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {"name": format!("volume-{}-{number}", chance.below(10)),
            "labels": {"tier": chance.choose(&["gold", "iron"])}},
        "spec": {"storageClassName": chance.choose(&[STATIC, STATIC, MIXED]), "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": gibibytes(5 + 2 * number)}, "hostPath": {"path": "/data"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}},
        "status": {"phase": "Available"}});
    match chance.below(14) {
        0 => volume["spec"]["nodeAffinity"] = Value::Null,
        1 => volume["spec"]["volumeMode"] = "Block".into(),
        2 => volume["spec"]["accessModes"] = json!(["ReadOnlyMany"]),
        3 => volume["spec"]["accessModes"] = json!(["ReadWriteOnce", "ReadOnlyMany"]),
        4 => volume["spec"]["claimRef"] = json!({"namespace": "shop", "name": "other"}),
        5 => volume["status"]["phase"] = "Failed".into(),
        _ => {}
    }
    volume
}

fn claim(name: &str, class: &str, size: usize, chance: &mut SeededRng) -> Value {
    let mut claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": name, "namespace": "shop", "uid": name},
        "spec": {"storageClassName": class, "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": gibibytes(size)}}},
        "status": {"phase": "Pending"}});
    match chance.below(14) {
        0 => claim["spec"]["volumeMode"] = "Block".into(),
        1 | 2 => claim["spec"]["selector"] = json!({"matchLabels": {"tier": "gold"}}),
        3 => {
            claim["metadata"]["annotations"] =
                json!({"volume.kubernetes.io/selected-node": "node-b"});
        }
        _ => {}
    }
    claim
}

fn cluster(chance: &mut SeededRng) -> Snapshot {
    let mut snapshot = Snapshot::empty();
    for (node, zone) in NODES {
        snapshot.add_node(node, "general", "m.4", zone);
    }
    add_classes(&mut snapshot, chance);
    for number in 0..chance.below(8) {
        snapshot.add(capacity(number, chance));
    }
    for number in 0..chance.below(16) {
        snapshot.add(volume(number, chance));
    }
    // The class is never `MIXED`: until a binding completes, the plugin would provision a second volume for the claim.
    snapshot.add(claim(
        "shared",
        chance.choose(&[STATIC, DYNAMIC]),
        1,
        chance,
    ));
    for number in 0..PODS {
        let mut claims = Vec::new();
        if chance.one_in(4) {
            claims.push("shared".to_owned());
        }
        let count = chance.choose(&[1, 1, 2]);
        for index in 0..count {
            let name = format!("data-{number}-{index}");
            // The claims of one pod differ in size, so that the plugin's order is defined.
            let size = 2 + 2 * chance.below(10) + index;
            snapshot.add(claim(
                &name,
                chance.choose(&[STATIC, STATIC, DYNAMIC, MIXED]),
                size,
                chance,
            ));
            claims.push(name);
        }
        let pod = snapshot.add_pod("db", number, "", chance.choose(&[100, 1_500]));
        let mount =
            |claim: &String| json!({"name": claim, "persistentVolumeClaim": {"claimName": claim}});
        pod["spec"]["volumes"] = claims.iter().map(mount).collect();
        pod["status"] = json!({"phase": "Pending"});
    }
    snapshot
}

#[test]
fn each_pod_gets_the_first_node_that_volume_binding_accepts() {
    let (mut chance, mut scheduler) = (chance(), Scheduler::start());
    let (mut placed, mut without_volume) = (0, 0);
    for _ in 0..CLUSTERS {
        let snapshot = cluster(&mut chance);
        let now = snapshot.now.parse().expect("a time");
        let report = fit(
            planned::populated_builder(&snapshot),
            now,
            Options::default(),
            FitQuery::default(),
        );
        let pods = report.expect("no pod is named").pods;
        let steps: Vec<Step> = pods
            .iter()
            .map(|pod| Step {
                pod: pod.pod.clone(),
                to: pod.on.clone(),
            })
            .collect();
        for (pod, verdict) in pods
            .iter()
            .zip(scheduler.place(&snapshot.objects, &[], &steps))
        {
            let accepts = |node: &&str| {
                verdict.unschedulable.is_none() && !verdict.refused.contains_key(*node)
            };
            let first = NODES.into_iter().map(|(node, _)| node).find(accepts);
            assert_eq!(
                pod.on.as_deref(),
                first,
                "{pod:?}\n{verdict:?}\n{steps:?}\n{}",
                json!(snapshot.objects)
            );
            placed += usize::from(first.is_some());
            without_volume += usize::from(
                verdict
                    .refused
                    .values()
                    .any(|plugin| plugin == "VolumeBinding"),
            );
        }
    }
    assert!(
        placed > CLUSTERS && without_volume > CLUSTERS,
        "{placed} pods placed, {without_volume} lacked a volume"
    );
}
