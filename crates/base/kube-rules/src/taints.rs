//! Well-known taints of nodes.

/// Set by Karpenter (`pkg/apis/v1/taints.go`).
pub const DISRUPTED: &str = "karpenter.sh/disrupted";

/// Set by Karpenter before v1 (`pkg/apis/v1beta1/taints.go`).
pub const DISRUPTION: &str = "karpenter.sh/disruption";

/// Set by Cluster Autoscaler (`utils/taints/taints.go`).
pub const TO_BE_DELETED: &str = "ToBeDeletedByClusterAutoscaler";

/// Set by Belay on the nodes of the command that it is executing. Belay cannot use [`DISRUPTED`], because Karpenter
/// removes that taint from nodes that it is not disrupting itself (`pkg/controllers/disruption/controller.go`).
pub const CONSOLIDATING: &str = "belay.dev/consolidating";

/// A plan treats a node with any of these taints as removed. Handovers use a longer list,
/// `belay_holds::node_removal::SIGNALS`.
pub const REMOVING: [&str; 4] = [DISRUPTED, DISRUPTION, TO_BE_DELETED, CONSOLIDATING];

/// Returns whether a toleration matches `karpenter.sh/disrupted:NoSchedule`, which has no value (`k8s.io/api`
/// `core/v1/toleration.go`, `ToleratesTaint`).
pub fn tolerates_disrupted(key: &str, operator: &str, value: &str, effect: &str) -> bool {
    tolerates(
        [key, operator, value, effect],
        [DISRUPTED, "", "NoSchedule"],
    )
}

/// Returns whether a toleration matches a taint. The numeric operators match nothing.
pub fn tolerates(
    [key, operator, value, effect]: [&str; 4],
    [taint_key, taint_value, taint_effect]: [&str; 3],
) -> bool {
    let matches_key = key.is_empty() || key == taint_key;
    let matches_effect = effect.is_empty() || effect == taint_effect;
    let matches_value =
        operator == "Exists" || (matches!(operator, "" | "Equal") && value == taint_value);
    matches_key && matches_effect && matches_value
}

/// Set by Cluster Autoscaler on a node that it considers unneeded.
pub const DELETION_CANDIDATE: &str = "DeletionCandidateOfClusterAutoscaler";

/// Set by GKE on a node that is about to be shut down.
pub const IMPENDING_TERMINATION: &str = "cloud.google.com/impending-node-termination";

/// Set on a new node until Karpenter has registered it.
pub const KARPENTER_UNREGISTERED: &str = "karpenter.sh/unregistered";

/// Set on a new node until the cloud controller manager has initialized it.
pub const CLOUD_UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";

/// Set while the Ready condition is `False`.
pub const NOT_READY: &str = "node.kubernetes.io/not-ready";

/// Set while the Ready condition is `Unknown`.
pub const UNREACHABLE: &str = "node.kubernetes.io/unreachable";

/// Set while the NetworkUnavailable condition is `True`.
pub const NETWORK_UNAVAILABLE: &str = "node.kubernetes.io/network-unavailable";

/// Set while the DiskPressure condition is `True`.
pub const DISK_PRESSURE: &str = "node.kubernetes.io/disk-pressure";

/// Set while the MemoryPressure condition is `True`.
pub const MEMORY_PRESSURE: &str = "node.kubernetes.io/memory-pressure";

/// Set while the PIDPressure condition is `True`.
pub const PID_PRESSURE: &str = "node.kubernetes.io/pid-pressure";

/// Each condition that keeps new pods off a Ready node while it is `True`, and the taint that Kubernetes derives from it
/// (`nodeConditionToTaintKeyStatusMap` in `pkg/controller/nodelifecycle`).
pub const BY_CONDITION: [(&str, &str); 4] = [
    ("NetworkUnavailable", NETWORK_UNAVAILABLE),
    ("DiskPressure", DISK_PRESSURE),
    ("MemoryPressure", MEMORY_PRESSURE),
    ("PIDPressure", PID_PRESSURE),
];

/// Set on a cordoned node.
pub const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// Set by an administrator or a tool on a node that is shut down, so that its pods are deleted by force.
pub const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
