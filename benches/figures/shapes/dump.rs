//! Generates half-empty clusters with 20 pods on each node, and their price tables.

use std::fs::File;
use std::io::{BufWriter, Write as _};

use belay_kube_rules::labels::{CAPACITY_TYPE, HOSTNAME, INSTANCE_TYPE, TEMPLATE_HASH_LABEL, ZONE};
use belay_testing::TempDir;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

const PODS_PER_NODE: usize = 20;
const CREATED: &str = "2026-01-05T09:00:00Z";
const REVISION: &str = "5b8f7c6d94";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// Three node groups, and large Deployments.
    Plain,
    /// One NodePool that can launch about as many instance types as AWS has.
    Types,
    /// Small Deployments, each with zone spread and anti-affinity between its pods.
    Spread,
}

/// Writes `dump.json` and `prices.csv`.
pub(super) fn write(directory: &TempDir, shape: Shape, nodes: usize) -> anyhow::Result<()> {
    let mut chance = SeededRng::from_seed(1);
    directory.write("prices.csv", &prices(shape, &mut chance));
    let replicas = match shape {
        Shape::Plain | Shape::Types => 33,
        Shape::Spread => 6,
    };
    let workloads = (0..nodes * PODS_PER_NODE / replicas).flat_map(|index| {
        let hosts: Vec<usize> = (index * replicas..)
            .take(replicas)
            .map(|pod| pod % nodes)
            .collect();
        workload(shape, index, &hosts, &mut chance)
    });
    let mut file = BufWriter::new(File::create(directory.path().join("dump.json"))?);
    for object in (0..nodes)
        .flat_map(|index| node(shape, index))
        .chain(workloads)
        .chain((shape == Shape::Types).then(node_pool))
    {
        writeln!(file, "{object}")?;
    }
    Ok(file.flush()?)
}

fn prices(shape: Shape, chance: &mut SeededRng) -> String {
    let mut rows = vec![
        "instance_type,vcpu,memory_gib,price_per_hour".to_owned(),
        "m6i.2xlarge,8,32,0.384".to_owned(),
    ];
    for family in (0..100).filter(|_| shape == Shape::Types) {
        let (memory, list_price) = chance.choose(&[(2, 0.04), (4, 0.048), (8, 0.064)]);
        let per_cpu = list_price * (0.9 + chance.below(400) as f64 / 1000.0);
        let row = |cpu: u32| {
            format!(
                "f{family}.c{cpu},{cpu},{},{:.4}",
                cpu * memory,
                per_cpu * f64::from(cpu)
            )
        };
        rows.extend([2, 4, 8, 16, 32, 48, 64, 96, 128].map(row));
    }
    rows.join("\n")
}

/// Adds the type, the name and the fields that the API server sets.
fn object(api_version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"]) = (api_version.into(), kind.into());
    for (key, value) in [
        ("name", name),
        ("uid", &format!("{name}.{kind}")),
        ("creationTimestamp", CREATED),
    ] {
        fields["metadata"][key] = value.into();
    }
    fields
}

fn conditions(types: &[&str]) -> Value {
    types
        .iter()
        .map(|name| json!({"type": name, "status": "True", "lastTransitionTime": CREATED}))
        .collect()
}

fn node_pool() -> Value {
    let class = json!({"group": "karpenter.k8s.aws", "kind": "EC2NodeClass", "name": "general"});
    let requirement = json!({"key": CAPACITY_TYPE, "operator": "In", "values": ["on-demand"]});
    let spec = json!({
        "disruption": {"consolidateAfter": "0s", "budgets": [{"nodes": "10%"}]},
        "template": {"spec": {"nodeClassRef": class, "requirements": [requirement]}},
    });
    object(
        "karpenter.sh/v1",
        "NodePool",
        "general",
        json!({"spec": spec}),
    )
}

/// Returns a Node, and its NodeClaim if it has one.
fn node(shape: Shape, index: usize) -> Vec<Value> {
    let (name, zone) = (
        format!("worker-{index:04}"),
        ["us-east-1a", "us-east-1b", "us-east-1c"][index % 3],
    );
    let id = format!("aws:///{zone}/i-{index:017}");
    let mut labels = json!({
        HOSTNAME: name, ZONE: zone, INSTANCE_TYPE: "m6i.2xlarge",
        "kubernetes.io/arch": "amd64", "kubernetes.io/os": "linux",
    });
    let mut objects = Vec::new();
    if shape == Shape::Types {
        for (key, value) in [
            ("nodepool", "general"),
            ("capacity-type", "on-demand"),
            ("registered", "true"),
            ("initialized", "true"),
        ] {
            labels[format!("karpenter.sh/{key}")] = value.into();
        }
        let conditions = conditions(&["Launched", "Registered", "Initialized", "Consolidatable"]);
        let status = json!({"nodeName": name, "providerID": id, "conditions": conditions});
        objects.push(object(
            "karpenter.sh/v1",
            "NodeClaim",
            &name,
            json!({"metadata": {"labels": labels}, "status": status}),
        ));
    } else {
        labels["eks.amazonaws.com/nodegroup"] = zone.into();
    }
    let status = json!({
        "capacity": {"cpu": "8", "memory": "32Gi", "pods": "110"},
        "allocatable": {"cpu": "7900m", "memory": "29Gi", "pods": "110"},
        "conditions": conditions(&["Ready"]),
    });
    objects.push(object(
        "v1",
        "Node",
        &name,
        json!({"metadata": {"labels": labels}, "spec": {"providerID": id}, "status": status}),
    ));
    objects
}

/// Returns a Deployment with its ReplicaSet, its PodDisruptionBudget, and a pod on each of the `hosts`.
fn workload(shape: Shape, index: usize, hosts: &[usize], chance: &mut SeededRng) -> Vec<Value> {
    let (name, set) = (
        format!("service{index}"),
        format!("service{index}-{REVISION}"),
    );
    let namespace = format!("team{}", index % 10);
    let (selector, labels) = (
        json!({"matchLabels": {"app": name}}),
        json!({"app": name, TEMPLATE_HASH_LABEL: REVISION}),
    );
    let (cpu, memory) = (50 + chance.below(300), 100 + chance.below(1300));
    let requests = json!({"cpu": format!("{cpu}m"), "memory": format!("{memory}Mi")});
    let mut pod = json!({"containers": [{"name": "server", "image": "server", "resources": {"requests": requests}}]});
    if shape == Shape::Spread {
        pod["topologySpreadConstraints"] = json!([{"labelSelector": selector, "topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]);
        pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!([{"labelSelector": selector, "topologyKey": HOSTNAME}]);
    }
    let owned_by = |kind: &str, name: &str| {
        let uid = format!("{name}.{kind}");
        let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": uid, "controller": true});
        json!({"namespace": namespace, "labels": labels, "ownerReferences": [owner]})
    };
    let mut spec = json!({"replicas": hosts.len(), "selector": selector});
    let replica_set = json!({"metadata": owned_by("Deployment", &name), "spec": spec});
    spec["template"] = json!({"metadata": {"labels": {"app": name}}, "spec": pod});
    let budget = json!({
        "metadata": {"namespace": namespace},
        "spec": {"maxUnavailable": 1, "selector": selector},
        "status": {"disruptionsAllowed": 1},
    });
    let mut objects = vec![
        object(
            "apps/v1",
            "Deployment",
            &name,
            json!({"metadata": {"namespace": namespace}, "spec": spec}),
        ),
        object("apps/v1", "ReplicaSet", &set, replica_set),
        object("policy/v1", "PodDisruptionBudget", &name, budget),
    ];
    let status = json!({"phase": "Running", "conditions": conditions(&["Ready"])});
    for (number, host) in hosts.iter().enumerate() {
        pod["nodeName"] = format!("worker-{host:04}").into();
        let fields =
            json!({"metadata": owned_by("ReplicaSet", &set), "spec": pod, "status": status});
        objects.push(object("v1", "Pod", &format!("{set}-{number}"), fields));
    }
    objects
}
