//! Generates clusters in which only one pod can block the removal of a node.

use belay_forecast::EvictionClient;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

pub(super) const NAMESPACE: &str = "shop";
pub(super) const POD: &str = "db-0";
pub(super) const NODE: &str = "n1";

const CREATED: &str = "2020-01-01T00:00:00Z";

/// The API version and kind of the pod's owner, and whether it is the controller.
const OWNERS: [Option<(&str, &str, bool)>; 16] = [
    None,
    Some(("v1", "ConfigMap", false)),
    Some(("v1", "Node", true)),
    Some(("v1", "ReplicationController", true)),
    Some(("apps/v1", "ReplicaSet", true)),
    Some(("apps/v1", "ReplicaSet", true)),
    Some(("apps/v1", "Deployment", true)),
    Some(("apps/v1", "StatefulSet", true)),
    Some(("apps/v1", "StatefulSet", true)),
    Some(("apps/v1", "StatefulSet", true)),
    Some(("apps/v1", "DaemonSet", true)),
    Some(("batch/v1", "Job", true)),
    Some(("longhorn.io/v1beta2", "InstanceManager", true)),
    Some(("longhorn.io/v1beta1", "InstanceManager", false)),
    Some(("postgresql.cnpg.io/v1", "Cluster", true)),
    Some(("example.com/v1", "DaemonSet", true)),
];

/// An ordinary budget, and those of CloudNativePG and Longhorn.
const BUDGET_NAMES: [&str; 3] = ["db", "db-primary", "instance-manager-db"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Ready,
    Unready,
    ReadinessUnknown,
    Pending,
    Terminating,
    Finished,
}

#[derive(Clone, Copy, Debug)]
enum Marker {
    DoNotDisrupt(&'static str),
    NotSafeToEvict,
    DrainLabel(&'static str),
    DisruptionToleration,
}

/// What can keep the pod from returning as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    DeletedClass,
    /// The pod has a PriorityClass, and that kind cannot be read.
    UnreadClass,
    Quota,
    PodSecurity,
    Task,
    /// A StatefulSet has a newer template, which requests this much CPU.
    NewerTemplate(&'static str),
    /// A StatefulSet has a newer template, whose only pod is not ready.
    FailedUpdate,
}

#[derive(Clone, Copy, Debug)]
struct Budget {
    name: &'static str,
    min_available: u32,
    policy: &'static str,
}

/// The pod [`POD`] on the node [`NODE`]. A ready pod with the same owner and budgets runs on another node.
#[derive(Clone, Debug)]
pub(super) struct Case {
    owner: Option<(&'static str, &'static str, bool)>,
    stage: Stage,
    markers: Vec<Marker>,
    budgets: Vec<Budget>,
    obstacle: Option<Obstacle>,
    client_flag: &'static str,
}

impl Case {
    /// Returns the same cases in every run.
    pub(super) fn generate(count: usize) -> Vec<Self> {
        use Stage::{Finished, Pending, ReadinessUnknown, Ready, Terminating, Unready};

        let stage = select(vec![
            Ready,
            Ready,
            Ready,
            Unready,
            Unready,
            ReadinessUnknown,
            Pending,
            Terminating,
            Finished,
        ]);
        let marker = select(vec![
            Marker::DoNotDisrupt("true"),
            // The first duration has elapsed, and the second lasts for centuries.
            Marker::DoNotDisrupt("1h"),
            Marker::DoNotDisrupt("2000000h"),
            Marker::DoNotDisrupt("invalid"),
            Marker::NotSafeToEvict,
            Marker::DrainLabel("skip"),
            Marker::DrainLabel("wait-completed"),
            Marker::DisruptionToleration,
        ]);
        let budget = (
            select(&BUDGET_NAMES[..]),
            0..=2_u32,
            select(vec!["IfHealthyBudget", "AlwaysAllow"]),
        )
            .prop_map(|(name, min_available, policy)| Budget {
                name,
                min_available,
                policy,
            });
        let budgets = prop_oneof![1 => vec(budget.clone(), 0), 4 => vec(budget.clone(), 1), 1 => vec(budget, 2)];
        let client = select(
            EvictionClient::all()
                .map(EvictionClient::flag)
                .collect::<Vec<_>>(),
        );
        let obstacle = proptest::option::of(select(vec![
            Obstacle::DeletedClass,
            Obstacle::UnreadClass,
            Obstacle::Quota,
            Obstacle::PodSecurity,
            Obstacle::Task,
            Obstacle::NewerTemplate("100m"),
            Obstacle::NewerTemplate("200m"),
            Obstacle::FailedUpdate,
        ]));
        let case = (
            select(&OWNERS[..]),
            stage,
            vec(marker, 0..=2),
            budgets,
            obstacle,
            client,
        )
            .prop_map(
                |(owner, stage, markers, budgets, obstacle, client_flag)| Self {
                    owner,
                    stage,
                    markers,
                    budgets,
                    obstacle,
                    client_flag,
                },
            );
        let mut runner = TestRunner::deterministic();
        (0..count)
            .map(|_| case.new_tree(&mut runner).unwrap().current())
            .collect()
    }

    /// Returns a client to compare in addition to Karpenter.
    pub(super) fn client(&self) -> EvictionClient {
        EvictionClient::from_flag(self.client_flag).unwrap()
    }

    /// Returns whether the API server denies reading PriorityClasses.
    pub(super) fn hides_classes(&self) -> bool {
        self.obstacle == Some(Obstacle::UnreadClass)
    }

    pub(super) fn objects(&self) -> Vec<Value> {
        let pool = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": "main"},
            "spec": {"disruption": {"consolidateAfter": "0s", "budgets": [{"nodes": "100%"}]}}});
        // The annotation leaves the plan only one node to remove, and the other pod keeps that node from being empty.
        let destination = merged(
            node("n2"),
            &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
        );
        let other = pod("web-0", NODE, Some(("apps/v1", "ReplicaSet", true)));
        let mut objects = vec![
            pool,
            node(NODE),
            destination,
            other,
            self.pod(),
            pod("db-1", "n2", self.owner),
        ];
        objects.extend(
            self.budgets
                .iter()
                .enumerate()
                .map(|(index, budget)| self.budget(index, *budget)),
        );
        objects.extend(self.obstacle_object());
        if self.obstacle == Some(Obstacle::FailedUpdate) {
            // No budget selects this pod.
            let failed = json!({"metadata": {"labels": {"app": null, "controller-revision-hash": "new"}},
                "status": {"conditions": [{"type": "Ready", "status": "False"}]}});
            objects.push(merged(pod("db-2", "n2", self.owner), &failed));
        }
        objects
    }

    fn obstacle_object(&self) -> Option<Value> {
        let metadata = json!({"namespace": NAMESPACE, "name": "db", "uid": "db"});
        let updated_set = |cpu: &str| {
            json!({"apiVersion": "apps/v1", "kind": "StatefulSet",
                "metadata": metadata, "status": {"replicas": 2, "currentRevision": "old", "updateRevision": "new"},
                "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "db"}},
                    "template": {"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]}}}})
        };
        match self.obstacle? {
            Obstacle::DeletedClass => Some(
                json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass",
                "metadata": {"name": "other"}, "value": 1}),
            ),
            Obstacle::Quota => Some(
                json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata,
                "spec": {"hard": {"pods": "0"}, "scopes": ["Terminating"]}, "status": {"used": {"pods": "1"}}}),
            ),
            Obstacle::PodSecurity => Some(json!({"apiVersion": "v1", "kind": "Namespace",
                "metadata": {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "baseline"}}})),
            Obstacle::NewerTemplate(cpu) => Some(updated_set(cpu)),
            Obstacle::FailedUpdate => Some(updated_set("100m")),
            Obstacle::UnreadClass | Obstacle::Task => None,
        }
    }

    fn pod(&self) -> Value {
        let ready = |status| json!([{"type": "Ready", "status": status}]);
        let stage = match self.stage {
            Stage::Ready => json!({}),
            Stage::Unready => json!({"status": {"conditions": ready("False")}}),
            Stage::ReadinessUnknown => json!({"status": {"conditions": ready("Unknown")}}),
            Stage::Pending => json!({"status": {"phase": "Pending", "conditions": ready("False")}}),
            Stage::Terminating => json!({"metadata": {"deletionTimestamp": CREATED}}),
            Stage::Finished => {
                json!({"status": {"phase": "Succeeded", "conditions": ready("False")}})
            }
        };
        let annotation = |key: &str, value| json!({"metadata": {"annotations": {key: value}}});
        let markers = self.markers.iter().map(|marker| match *marker {
            Marker::DoNotDisrupt(value) => annotation("karpenter.sh/do-not-disrupt", value),
            Marker::NotSafeToEvict => annotation("cluster-autoscaler.kubernetes.io/safe-to-evict", "false"),
            Marker::DrainLabel(value) => json!({"metadata": {"labels": {"cluster.x-k8s.io/drain": value}}}),
            Marker::DisruptionToleration => {
                json!({"spec": {"tolerations": [{"key": "karpenter.sh/disrupted", "operator": "Exists"}]}})
            }
        });
        let obstacle = self.obstacle.map(|obstacle| match obstacle {
            Obstacle::DeletedClass | Obstacle::UnreadClass => {
                json!({"spec": {"priorityClassName": "high"}})
            }
            Obstacle::Quota => json!({"spec": {"activeDeadlineSeconds": 60}}),
            Obstacle::PodSecurity => json!({"spec": {"hostPID": true}}),
            Obstacle::Task => json!({"spec": {"restartPolicy": "Never"}}),
            Obstacle::NewerTemplate(_) | Obstacle::FailedUpdate => {
                json!({"metadata": {"labels": {"controller-revision-hash": "old"}}})
            }
        });
        markers
            .chain([stage])
            .chain(obstacle)
            .fold(pod(POD, NODE, self.owner), |pod, patch| merged(pod, &patch))
    }

    /// Returns a budget with the status that the disruption controller would compute.
    fn budget(&self, index: usize, budget: Budget) -> Value {
        let healthy = 1 + u32::from(self.stage == Stage::Ready);
        let name = if index == 0 {
            budget.name.to_owned()
        } else {
            format!("{}-{index}", budget.name)
        };
        json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"namespace": NAMESPACE, "name": name,
                "labels": {"cnpg.io/cluster": "db", "longhorn.io/component": "instance-manager"}},
            "spec": {"selector": {"matchLabels": {"app": "db"}}, "minAvailable": budget.min_available,
                "unhealthyPodEvictionPolicy": budget.policy},
            "status": {"expectedPods": 2, "currentHealthy": healthy, "desiredHealthy": budget.min_available,
                "disruptionsAllowed": healthy.saturating_sub(budget.min_available)}})
    }
}

fn merged(mut object: Value, patch: &Value) -> Value {
    json_patch::merge(&mut object, patch);
    object
}

fn node(name: &str) -> Value {
    let resources = json!({"cpu": "4", "memory": "16Gi", "pods": "110"});
    json!({"apiVersion": "v1", "kind": "Node",
        "metadata": {"name": name, "creationTimestamp": CREATED, "labels": {
            "kubernetes.io/hostname": name, "topology.kubernetes.io/zone": "a",
            "node.kubernetes.io/instance-type": "m4", "eks-node-viewer/instance-price": "0.1",
            "karpenter.sh/nodepool": "main", "karpenter.sh/capacity-type": "on-demand",
            "karpenter.sh/registered": "true", "karpenter.sh/initialized": "true"}},
        "status": {"capacity": resources, "allocatable": resources, "conditions": [{"type": "Ready", "status": "True"}]}})
}

/// Returns a ready pod. The name before the hyphen is that of its owner and its `app` label.
fn pod(name: &str, node: &str, owner: Option<(&str, &str, bool)>) -> Value {
    let app = name.split('-').next();
    let owners = Vec::from_iter(owner.map(|(api_version, kind, is_controller)| {
        json!({"apiVersion": api_version, "kind": kind, "name": app, "uid": app, "controller": is_controller})
    }));
    let is_static = owner.is_some_and(|(_, kind, _)| kind == "Node");
    let annotations = if is_static {
        json!({"kubernetes.io/config.mirror": "hash"})
    } else {
        json!({})
    };
    json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": NAMESPACE, "name": name, "uid": name, "creationTimestamp": CREATED,
            "labels": {"app": app}, "annotations": annotations, "ownerReferences": owners},
        "spec": {"nodeName": node,
            "containers": [{"name": "main", "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}}}]},
        "status": {"phase": "Running", "startTime": CREATED, "conditions": [{"type": "Ready", "status": "True"}]}})
}
