//! The output of `belay fit`.

use belay_messages::{Because, Unread, Warning};
use schemars::JsonSchema;
use serde::Serialize;

use crate::builder::WorkloadRequests;
use crate::new_node::output::{AllocatedDevice, Unpredictable};

/// Result of simulating where pods would be scheduled.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FitReport {
    /// Result for each pod, in the order in which kube-scheduler would schedule them.
    pub pods: Vec<PodFit>,
    /// Everything that makes the result less certain, the most serious first.
    pub warnings: Vec<Warning>,
    /// What the pods of each manifest were taken to request.
    pub workloads: Vec<WorkloadRequests>,
    /// New nodes that would have to be launched, with one entry per pool.
    pub fresh_nodes: Vec<FreshNodes>,
    /// Pods and devices whose behavior on new nodes cannot be predicted.
    pub unpredictable: Vec<Unpredictable>,
    /// Kinds that affect the result but are missing from the input.
    pub unread: Vec<Unread>,
}

/// The result for one pod. The first verdict that applies is given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub enum Verdict {
    /// The API server would not create the pod, or one of its claims.
    Rejected,
    /// The pod's manifest may have been misread, or the input lacks what is needed to decide that the pod does not fit.
    Unknown,
    /// The pod fits on an existing node.
    Fits,
    /// kube-scheduler would preempt other pods to place the pod, or has already done so.
    Preempts,
    /// The pod fits on a node that an autoscaler would add.
    NeedsNewNode,
    /// Neither an existing nor a new node accepts the pod.
    #[default]
    DoesNotFit,
}

/// Where one pod would be scheduled, or why it cannot be scheduled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodFit {
    /// Pod, as `NAMESPACE/NAME`. The pods of a manifest's workload are numbered from 1.
    pub pod: String,
    /// Name that the pod has or will have, without its namespace. Omitted if a controller generates a random name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Result for the pod.
    pub verdict: Verdict,
    /// Whether the verdict is `Fits`, `Preempts` or `NeedsNewNode`.
    pub fits: bool,
    /// Node that the pod fits on. A new node is written as `POOL (new 1)`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// Whether the pod is already bound to that node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub bound: bool,
    /// Pods that are preempted for this pod, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub preempts: Vec<String>,
    /// Devices allocated to the pod's ResourceClaims.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<AllocatedDevice>,
    /// Why the pod does not fit: the reasons for existing nodes, most common first, then one for each pool's new nodes.
    /// Also explains the verdicts `Rejected` and `Unknown`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub because: Vec<Because>,
    /// What keeps the pod Pending. Failures of an autoscaler or a volume provisioner come first, each with its fix. If
    /// the pod fits on a new node, the reasons why existing nodes reject it follow, most common first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pending_because: Vec<Because>,
}

/// New nodes of one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FreshNodes {
    /// Name of the NodePool or node group.
    pub node_pool: String,
    /// Number of new nodes.
    pub count: usize,
    /// Zones in which at least one of the new nodes can be launched.
    pub zones: Vec<String>,
    /// Instance types that suit all of the new nodes, cheapest first. If there are none, the types that suit any of them.
    pub instance_types: Vec<String>,
    /// Details of each new node.
    pub nodes: Vec<FreshNode>,
}

/// A node that would have to be launched.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FreshNode {
    /// Placeholder name of the node, as used in a pod's `on` field.
    pub name: String,
    /// Zones in which the node can be launched.
    pub zones: Vec<String>,
    /// Suitable instance types, cheapest first.
    pub instance_types: Vec<String>,
}
