//! Builds individual objects, with the fields that the API server, the kubelet and Karpenter set.

use serde_json::{Value, json};

/// The current time in all snapshots.
pub(crate) const NOW: &str = "2026-12-24T12:00:00Z";

/// The creation time of all objects.
pub(crate) const EARLIER: &str = "2026-12-24T02:00:00Z";

pub(crate) const NODE_POOL: &str = "karpenter.sh/nodepool";
pub(crate) const CAPACITY_TYPE: &str = "karpenter.sh/capacity-type";
pub(crate) const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";
pub const ZONE: &str = "topology.kubernetes.io/zone";
pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";

/// The zones of all clusters.
pub(crate) const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];

/// An instance type.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) name: String,
    /// Cores.
    pub(crate) cpu: usize,
    /// GiB.
    pub(crate) memory: usize,
    /// The hourly on-demand price, in hundredths of a cent.
    pub(crate) price: usize,
}

impl Machine {
    /// Returns the instance type in the kwok provider's format. Spot is about a third cheaper, and varies by zone.
    pub(crate) fn instance_type(&self) -> Value {
        let offering = |zone: usize, capacity: &str, price: usize| {
            json!({
                "Price": price as f64 / 10_000.0,
                "Available": true,
                "Requirements": [
                    {"key": CAPACITY_TYPE, "operator": "In", "values": [capacity]},
                    {"key": ZONE, "operator": "In", "values": [ZONES[zone]]},
                ],
            })
        };
        let offerings = (0..ZONES.len()).flat_map(|zone| {
            let spot = self.price * 2 / 3 + zone;
            [
                offering(zone, "on-demand", self.price),
                offering(zone, "spot", spot),
            ]
        });
        json!({
            "name": self.name,
            "architecture": "amd64",
            "operatingSystems": ["linux"],
            "resources": self.capacity(),
            "offerings": offerings.collect::<Vec<Value>>(),
        })
    }

    fn capacity(&self) -> Value {
        json!({
            "cpu": self.cpu.to_string(),
            "memory": format!("{}Gi", self.memory),
            "ephemeral-storage": "100Gi",
            "pods": "110",
        })
    }

    /// Returns the allocatable millicores and MiB, as the kwok provider computes them.
    pub(crate) fn allocatable_amounts(&self) -> (usize, usize) {
        (self.cpu * 1_000 - 100, self.memory * 1_024 - 10)
    }

    fn allocatable(&self) -> Value {
        let (cpu, memory) = self.allocatable_amounts();
        let mut allocatable = self.capacity();
        allocatable["cpu"] = format!("{cpu}m").into();
        allocatable["memory"] = format!("{memory}Mi").into();
        allocatable
    }
}

pub fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Returns a condition that last changed at [`EARLIER`].
pub(crate) fn condition(kind: &str, status: &str) -> Value {
    json!({"type": kind, "status": status, "reason": kind, "message": "", "lastTransitionTime": EARLIER})
}

/// Returns metadata with a unique UID.
pub(crate) fn metadata(kind: &str, namespace: Option<&str>, name: &str) -> Value {
    let mut object_meta = json!({
        "name": name,
        "uid": format!("{}-{}-{name}", kind.to_lowercase(), namespace.unwrap_or("cluster")),
        "creationTimestamp": EARLIER,
        "generation": 1,
    });
    if let Some(namespace) = namespace {
        object_meta["namespace"] = namespace.into();
    }
    object_meta
}

fn node_class() -> Value {
    json!({"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": "default"})
}

/// Returns a NodePool with a disruption budget of 100%.
pub(crate) fn node_pool(name: &str) -> Value {
    let ready = ["ValidationSucceeded", "NodeClassReady", "Ready"].map(|kind| {
        let mut condition = condition(kind, "True");
        condition["observedGeneration"] = 1.into();
        condition
    });
    json!({
        "apiVersion": "karpenter.sh/v1",
        "kind": "NodePool",
        "metadata": metadata("NodePool", None, name),
        "spec": {
            "disruption": {
                "consolidationPolicy": "WhenEmptyOrUnderutilized",
                "consolidateAfter": "0s",
                "budgets": [{"nodes": "100%"}],
            },
            "template": {
                "metadata": {},
                "spec": {
                    "nodeClassRef": node_class(),
                    "expireAfter": "Never",
                    "requirements": [
                        {"key": CAPACITY_TYPE, "operator": "In", "values": ["on-demand"]},
                        {"key": "kubernetes.io/arch", "operator": "In", "values": ["amd64"]},
                    ],
                },
            },
        },
        "status": {"conditions": ready},
    })
}

/// Returns a Karpenter-managed Node and its NodeClaim.
pub(crate) fn node(name: &str, pool: &str, machine: &Machine, zone: &str) -> [Value; 2] {
    let labels = json!({
        NODE_POOL: pool,
        CAPACITY_TYPE: "on-demand",
        INSTANCE_TYPE: machine.name,
        ZONE: zone,
        HOSTNAME: name,
        "karpenter.sh/registered": "true",
        "karpenter.sh/initialized": "true",
        "kubernetes.io/arch": "amd64",
        "kubernetes.io/os": "linux",
    });
    let provider_id = format!("kwok://{name}");
    let claim = format!("{pool}-{name}");
    let mut node = json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": metadata("Node", None, name),
        "spec": {"providerID": provider_id},
        "status": {
            "capacity": machine.capacity(),
            "allocatable": machine.allocatable(),
            "conditions": [condition("Ready", "True")],
        },
    });
    node["metadata"]["labels"] = labels.clone();
    let conditions = [
        "Launched",
        "Registered",
        "Initialized",
        "Consolidatable",
        "Ready",
    ];
    let mut node_claim = json!({
        "apiVersion": "karpenter.sh/v1",
        "kind": "NodeClaim",
        "metadata": metadata("NodeClaim", None, &claim),
        "spec": {"nodeClassRef": node_class(), "expireAfter": "Never", "requirements": []},
        "status": {
            "nodeName": name,
            "providerID": provider_id,
            "capacity": machine.capacity(),
            "allocatable": machine.allocatable(),
            "conditions": conditions.map(|kind| condition(kind, "True")),
            "lastPodEventTime": EARLIER,
        },
    });
    node_claim["metadata"]["labels"] = labels;
    [node, node_claim]
}

/// Returns a running pod of a Deployment.
pub(crate) fn pod(app: &str, number: usize, node: &str, cpu: usize, memory: usize) -> Value {
    // The API server's admission adds these tolerations.
    let tolerations = ["not-ready", "unreachable"].map(|taint| {
        let key = format!("node.kubernetes.io/{taint}");
        json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300})
    });
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata("Pod", Some("shop"), &format!("{app}-{number}")),
        "spec": {
            "nodeName": node,
            "priority": 0,
            "schedulerName": "default-scheduler",
            "containers": [{
                "name": "main",
                "image": "registry.example.com/app",
                "resources": {"requests": {"cpu": format!("{cpu}m"), "memory": format!("{memory}Mi")}},
            }],
            "tolerations": tolerations,
        },
        "status": {
            "phase": "Running",
            "startTime": EARLIER,
            "conditions": [condition("PodScheduled", "True"), condition("Ready", "True")],
        },
    });
    pod["metadata"]["labels"] = json!({"app": app, "pod-template-hash": "5d8f"});
    pod["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "name": format!("{app}-5d8f"),
        "uid": format!("replicaset-shop-{app}-5d8f"),
        "controller": true,
        "blockOwnerDeletion": true,
    }]);
    pod
}
