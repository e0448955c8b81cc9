//! Small clusters for tests.

#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    clippy::return_self_not_must_use,
    reason = "only tests use it"
)]

pub mod devices;

use std::collections::BTreeMap;

use belay_objects::{FitQuery, InstanceType, Kind, Object, Offering, Options};
use jiff::Timestamp;
use serde::de::DeserializeSeed as _;
use serde_json::{Value, json};

use crate::builder::Builder;
use crate::fit::{FitReport, fit};
use crate::model::Cluster;
use crate::template::{TemplateReport, templates};

#[cfg(test)]
pub(crate) use belay_testing::runner;

/// The current time in tests.
pub const NOW: &str = "2026-12-24T12:00:00Z";

/// Returns [`NOW`] as a timestamp.
pub fn now() -> Timestamp {
    NOW.parse().unwrap()
}

/// A test cluster. By default, its nodes are four-core Karpenter nodes in one zone.
#[derive(Clone, Debug, Default)]
pub struct Scene {
    pub objects: Vec<Value>,
    pub options: Options,
    pub metrics: belay_objects::KarpenterMetrics,
    pub types: Vec<InstanceType>,
}

/// Recursively merges `overrides` into `base`.
pub fn merge(base: &mut Value, overrides: &Value) {
    match (base, overrides) {
        (Value::Object(base), Value::Object(override_fields)) => {
            for (key, value) in override_fields {
                merge(base.entry(key.clone()).or_insert(Value::Null), value);
            }
        }
        (base, replacement) => *base = replacement.clone(),
    }
}

impl Scene {
    /// Adds an object.
    pub fn with(mut self, object: Value) -> Self {
        self.objects.push(object);
        self
    }

    /// Removes all objects of these kinds.
    pub fn without(mut self, kinds: &[&str]) -> Self {
        self.objects
            .retain(|object| !kinds.iter().any(|kind| object["kind"] == *kind));
        self
    }

    /// Merges `overrides` into the last object with this name.
    pub fn change(mut self, name: &str, overrides: &Value) -> Self {
        merge(
            self.objects
                .iter_mut()
                .rfind(|object| object["metadata"]["name"] == name)
                .unwrap(),
            overrides,
        );
        self
    }

    /// Adds a NodePool with a disruption budget of 100%.
    pub fn pool(self, name: &str, overrides: &Value) -> Self {
        let mut pool = json!({
            "kind": "NodePool", "metadata": {"name": name},
            "spec": {"disruption": {"consolidateAfter": "0s", "budgets": [{"nodes": "100%"}]},
                "template": {"spec": {"nodeClassRef": {"group": "x", "kind": "Class", "name": "default"}}}},
        });
        merge(&mut pool, overrides);
        self.with(pool)
    }

    /// Adds a Karpenter node and its NodeClaim.
    pub fn node(self, name: &str, pool: &str, overrides: &Value) -> Self {
        let mut node = json!({
            "kind": "Node",
            "metadata": {"name": name, "labels": {
                "kubernetes.io/hostname": name, "karpenter.sh/nodepool": pool, "karpenter.sh/initialized": "true",
                "karpenter.sh/registered": "true", "karpenter.sh/capacity-type": "on-demand",
                "node.kubernetes.io/instance-type": "m4", "topology.kubernetes.io/zone": "a",
                "eks-node-viewer/instance-price": "0.1",
            }},
            "spec": {"providerID": format!("x://{name}")},
            "status": {
                "capacity": {"cpu": "4", "memory": "16Gi", "pods": "110"},
                "allocatable": {"cpu": "4", "memory": "16Gi", "pods": "110"},
                "conditions": [{"type": "Ready", "status": "True"}],
            },
        });
        merge(&mut node, overrides);
        let claim = json!({
            "kind": "NodeClaim", "metadata": {"name": format!("claim-{name}")},
            "status": {"providerID": format!("x://{name}"), "nodeName": name, "conditions": [
                {"type": "Initialized", "status": "True", "lastTransitionTime": "2026-12-24T00:00:00Z"},
                {"type": "Consolidatable", "status": "True"},
            ]},
        });
        self.with(node).with(claim)
    }

    /// Adds a node in a node group.
    pub fn group_node(self, name: &str, group: &str, overrides: &Value) -> Self {
        let mut scene = self.node(name, "", overrides);
        scene.objects.pop();
        let labels = scene.objects.last_mut().unwrap()["metadata"]["labels"]
            .as_object_mut()
            .unwrap();
        labels.retain(|key, _| !key.starts_with("karpenter.sh/"));
        labels.insert("eks.amazonaws.com/nodegroup".to_owned(), group.into());
        scene
    }

    /// Adds a running ReplicaSet pod.
    pub fn pod(self, name: &str, node: &str, cpu: &str, overrides: &Value) -> Self {
        let mut pod = json!({
            "kind": "Pod",
            "metadata": {"name": name, "namespace": "shop", "uid": name, "creationTimestamp": "2026-12-24T00:00:00Z",
                "labels": {"app": name.split('-').next()},
                "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "controller": true}]},
            "spec": {"nodeName": node, "containers": [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]},
            "status": {"phase": "Running", "startTime": "2026-12-24T00:00:00Z",
                "conditions": [{"type": "Ready", "status": "True"}]},
        });
        merge(&mut pod, overrides);
        self.with(pod)
    }

    /// Adds `count` pending pods, named `NAME-1` and so on.
    pub fn pending(self, name: &str, count: usize, cpu: &str, overrides: &Value) -> Self {
        let unscheduled = json!({"status": {"phase": "Pending", "startTime": null,
            "conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}});
        (1..=count).fold(self, |scene, number| {
            let name = format!("{name}-{number}");
            scene
                .pod(&name, "", cpu, overrides)
                .change(&name, &unscheduled)
        })
    }

    /// Adds a DaemonSet, and merges `overrides` into its pod spec.
    pub fn daemon_set(self, name: &str, cpu: &str, overrides: &Value) -> Self {
        let mut spec =
            json!({"containers": [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]});
        merge(&mut spec, overrides);
        self.with(
            json!({"kind": "DaemonSet", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"template": {"metadata": {"labels": {"app": name}}, "spec": spec}}}),
        )
    }

    /// Adds a running DaemonSet pod named `SET-NODE`.
    pub fn daemon_pod(self, set: &str, node: &str, cpu: &str, overrides: &Value) -> Self {
        let (name, owner) = (
            format!("{set}-{node}"),
            json!([{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": set}]),
        );
        self.pod(&name, node, cpu, overrides)
            .change(&name, &json!({"metadata": {"ownerReferences": owner}}))
    }

    /// Adds an instance type with on-demand offerings in these zones.
    pub fn offer(mut self, name: &str, cpu: i64, price: f64, zones: &[&str]) -> Self {
        let requirement_in = |key: &str, values: &[&str]| {
            belay_objects::Requirement::one_of(key, values.iter().copied())
        };
        let amounts = |cpu: i64| {
            BTreeMap::from([
                ("cpu".to_owned(), belay_objects::Quantity::from_units(cpu)),
                (
                    "memory".to_owned(),
                    belay_objects::Quantity::from_units(cpu * (4 << 30)),
                ),
                ("pods".to_owned(), belay_objects::Quantity::from_units(110)),
            ])
        };
        self.types.push(InstanceType {
            name: name.to_owned(),
            requirements: vec![
                requirement_in("node.kubernetes.io/instance-type", &[name]),
                requirement_in("topology.kubernetes.io/zone", zones),
                requirement_in("karpenter.sh/capacity-type", &["on-demand"]),
            ],
            capacity: amounts(cpu),
            allocatable: Some(amounts(cpu)),
            offerings: zones
                .iter()
                .map(|zone| Offering {
                    requirements: vec![
                        requirement_in("topology.kubernetes.io/zone", &[zone]),
                        requirement_in("karpenter.sh/capacity-type", &["on-demand"]),
                    ],
                    price: Some(price),
                    is_available: true,
                })
                .collect(),
            resource_slices: Vec::new(),
        });
        self
    }

    /// Returns the same objects in another order.
    pub fn shuffled(&self, mut seed: u64) -> Self {
        let mut shuffled = self.clone();
        for index in (1..shuffled.objects.len()).rev() {
            seed = seed
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            shuffled
                .objects
                .swap(index, (seed >> 33) as usize % (index + 1));
        }
        shuffled
    }

    pub fn builder(&self) -> Builder {
        let mut builder = Builder::for_evictions();
        builder.set_instance_types(self.types.clone());
        builder.set_karpenter_metrics(self.metrics.clone());
        for object in &self.objects {
            builder.add_object(object_of(object));
        }
        builder
    }

    pub fn cluster(&self) -> Cluster {
        self.builder().finish(now(), self.options.clone())
    }

    /// Runs `fit` for all pending pods.
    pub fn fit(&self) -> FitReport {
        self.fit_query(FitQuery::default())
    }

    pub fn fit_query(&self, query: FitQuery) -> FitReport {
        fit(self.builder(), now(), self.options.clone(), query).unwrap()
    }

    /// Returns the node templates of all pools.
    pub fn templates(&self) -> TemplateReport {
        templates(self.builder(), now(), self.options.clone(), &[]).unwrap()
    }
}

/// Deserializes an object according to its `kind`.
pub fn object_of(value: &Value) -> Object {
    let kind = Kind::ALL
        .iter()
        .find(|kind| value["kind"] == kind.name())
        .unwrap();
    kind.deserialize(value).unwrap()
}
