//! The nodes and workloads of the upgrade. They resemble public Helm charts with their high-availability values.

use belay_e2e::node_agent::{IDLE_IMAGE, READY_AFTER};
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

pub(crate) const NODES: usize = 16;

pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";
pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";

/// The pods select this label. The nodes get it after the pods were bound, so every run starts with the same placement.
pub(crate) const OPEN: &str = "test.belay.dev/open";

/// Each pod requests one CPU, so 106 pods leave 30% of the capacity spare.
pub(crate) fn cpus(node: usize) -> usize {
    [9, 10][node % 2]
}

pub(crate) fn zone(node: usize) -> &'static str {
    ["a", "b", "c"][node % 3]
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Deployment,
    /// A Deployment behind an admission webhook that fails closed.
    Webhook,
    /// A StatefulSet without volumes.
    Stateful,
    /// A StatefulSet whose volumes can be used in their zone.
    Zonal,
    /// A StatefulSet with local volumes.
    Pinned,
    /// One StatefulSet per zone, each with one replica and a zonal volume. One Service selects them all.
    SetPerZone,
}

impl Kind {
    fn is_stateful(self) -> bool {
        !matches!(self, Self::Deployment | Self::Webhook)
    }
}

/// The name, the number of workloads, their kind, their replicas, and whether they have `maxUnavailable: 1`.
const GROUPS: [(&str, usize, Kind, usize, bool); 15] = [
    ("single", 9, Kind::Deployment, 1, false),
    ("pair", 8, Kind::Deployment, 2, false),
    ("guarded-pair", 8, Kind::Deployment, 2, true),
    ("trio", 6, Kind::Deployment, 3, true),
    ("cache", 2, Kind::Stateful, 1, false),
    ("database", 1, Kind::Zonal, 1, false),
    ("local-database", 1, Kind::Pinned, 1, false),
    ("read-replicas", 2, Kind::Zonal, 2, true),
    ("quorum", 2, Kind::Stateful, 3, false),
    ("zonal-quorum", 2, Kind::Zonal, 3, false),
    ("guarded-quorum", 5, Kind::Zonal, 3, true),
    ("local-quorum", 1, Kind::Pinned, 3, false),
    ("guarded-local-quorum", 1, Kind::Pinned, 3, true),
    ("webhook", 3, Kind::Webhook, 1, false),
    ("split-quorum", 1, Kind::SetPerZone, 3, false),
];

pub(crate) struct Workload {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    /// The initial node of each pod.
    pub(crate) nodes: Vec<usize>,
    has_budget: bool,
    startup_seconds: u64,
    pre_stop_seconds: u64,
}

/// Places each pod on one of the emptiest nodes, and the replicas of a workload in different zones.
pub(crate) fn generate() -> Vec<Workload> {
    let mut rng = SeededRng::from_seed(1);
    let mut load = [0_usize; NODES];
    let mut all = Vec::new();
    for (name, count, kind, replicas, has_budget) in GROUPS {
        for number in 1..=count {
            let mut nodes: Vec<usize> = Vec::new();
            for _ in 0..replicas {
                let candidates =
                    (0..NODES).filter(|node| nodes.iter().all(|other| zone(*other) != zone(*node)));
                let node = candidates
                    .min_by_key(|node| load[*node] * 4 + rng.below(6))
                    .unwrap_or_default();
                load[node] += 1;
                nodes.push(node);
            }
            let startup_seconds = if kind.is_stateful() {
                rng.choose(&[8, 12])
            } else {
                rng.choose(&[2, 5, 10])
            };
            let pre_stop_seconds = rng.choose(&[0, 2, 5]);
            all.push(Workload {
                name: format!("{name}-{number}"),
                kind,
                nodes,
                has_budget,
                startup_seconds,
                pre_stop_seconds,
            });
        }
    }
    all
}

fn object(api_version: &str, kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// Returns a DaemonSet, which a drain skips, and which must be ready after each maintenance.
pub(crate) fn agent() -> Value {
    let labels = json!({"app": "agent"});
    let spec = json!({"containers": [{"name": "main", "image": IDLE_IMAGE}], "tolerations": [{"operator": "Exists"}]});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}});
    object("apps/v1", "DaemonSet", "agent", &spec)
}

/// Returns the webhook of an operator. It admits only a custom resource, because a simulated pod cannot respond.
fn webhook_configuration(namespace: &str, name: &str) -> Value {
    let group = format!("{name}.test.belay.dev");
    let rule = json!({"apiGroups": [group], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["widgets"]});
    let webhook = json!({"name": format!("{name}.example.com"), "failurePolicy": "Fail", "sideEffects": "None",
        "admissionReviewVersions": ["v1"], "rules": [rule],
        "clientConfig": {"service": {"namespace": namespace, "name": name, "port": 80}}});
    json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": name}, "webhooks": [webhook]})
}

impl Workload {
    /// Returns whether no handover can prevent an outage.
    pub(crate) fn must_restart(&self) -> bool {
        self.kind.is_stateful() && self.nodes.len() == 1
    }

    /// Returns how many pods must be ready for a quorum, or 0.
    pub(crate) fn majority(&self) -> usize {
        if self.kind.is_stateful() && self.nodes.len() >= 3 {
            self.nodes.len() / 2 + 1
        } else {
            0
        }
    }

    /// Returns the workload's objects. `nodes` has the names of all nodes, and `tolerations` lets a pod use them.
    pub(crate) fn objects(
        &self,
        namespace: &str,
        nodes: &[String],
        tolerations: &Value,
    ) -> Vec<Value> {
        let name = &self.name;
        let labels = json!({"app": name});
        let selector = json!({"matchLabels": labels});
        let apart = json!({"weight": 100, "podAffinityTerm": {"topologyKey": HOSTNAME, "labelSelector": selector}});
        let lifecycle = (self.pre_stop_seconds > 0)
            .then(|| json!({"preStop": {"sleep": {"seconds": self.pre_stop_seconds}}}));
        let container = json!({"name": "main", "image": IDLE_IMAGE, "lifecycle": lifecycle, "resources": {"requests": {"cpu": "1"}}});
        let template = json!({
            "metadata": {"labels": labels, "annotations": {READY_AFTER: format!("{}s", self.startup_seconds)}},
            "spec": {"containers": [container], "nodeSelector": {OPEN: "true"}, "tolerations": tolerations,
                "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [apart]}}},
        });
        let spec =
            json!({"replicas": self.nodes.len(), "selector": selector, "template": template});
        let mut objects = vec![object(
            "v1",
            "Service",
            name,
            &json!({"selector": labels, "ports": [{"port": 80}]}),
        )];
        if self.has_budget {
            objects.push(object(
                "policy/v1",
                "PodDisruptionBudget",
                name,
                &json!({"maxUnavailable": 1, "selector": selector}),
            ));
        }

        match self.kind {
            Kind::Deployment => objects.push(object("apps/v1", "Deployment", name, &spec)),
            Kind::Webhook => {
                objects.push(object("apps/v1", "Deployment", name, &spec));
                objects.push(webhook_configuration(namespace, name));
            }
            Kind::Stateful | Kind::Zonal | Kind::Pinned => {
                objects.extend(self.stateful_set(name, spec, &self.nodes, nodes));
            }
            Kind::SetPerZone => {
                // The pods are bound in the order of their names, so the names have the position and not the zone.
                for (position, node) in self.nodes.iter().enumerate() {
                    let mut spec = spec.clone();
                    spec["replicas"] = json!(1);
                    spec["selector"]["matchLabels"]["zone"] = json!(zone(*node));
                    spec["template"]["metadata"]["labels"]["zone"] = json!(zone(*node));
                    objects.extend(self.stateful_set(
                        &format!("{name}-{position}"),
                        spec,
                        &[*node],
                        nodes,
                    ));
                }
            }
        }
        objects
    }

    /// Returns a StatefulSet and its volumes. `placement` has the initial node of each pod, as an index into `nodes`.
    fn stateful_set(
        &self,
        name: &str,
        mut spec: Value,
        placement: &[usize],
        nodes: &[String],
    ) -> Vec<Value> {
        let mut objects = Vec::new();
        spec["podManagementPolicy"] = json!("Parallel");
        if self.kind != Kind::Stateful {
            let size = json!({"storage": "1Gi"});
            let claim = json!({"accessModes": ["ReadWriteOnce"], "storageClassName": "", "resources": {"requests": size}});
            spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
            for (ordinal, node) in placement.iter().enumerate() {
                let volume = format!("data-{name}-{ordinal}");
                let (key, value) = if self.kind == Kind::Pinned {
                    (HOSTNAME, &*nodes[*node])
                } else {
                    (ZONE, zone(*node))
                };
                let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]});
                let source = json!({"accessModes": ["ReadWriteOnce"], "capacity": size, "local": {"path": "/data"},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
                let mut claim = claim.clone();
                claim["volumeName"] = json!(volume);
                objects.push(object("v1", "PersistentVolume", &volume, &source));
                objects.push(object("v1", "PersistentVolumeClaim", &volume, &claim));
            }
        }
        objects.push(object("apps/v1", "StatefulSet", name, &spec));
        objects
    }
}
