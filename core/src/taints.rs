//! Taints by which autoscalers say that they are removing a node.

/// Karpenter's (`pkg/apis/v1/taints.go`).
pub const DISRUPTED: &str = "karpenter.sh/disrupted";

/// Karpenter's before version 1 (`pkg/apis/v1beta1/taints.go`).
pub const DISRUPTION: &str = "karpenter.sh/disruption";

/// Cluster Autoscaler's (`utils/taints/taints.go`).
pub const TO_BE_DELETED: &str = "ToBeDeletedByClusterAutoscaler";

/// All of them.
pub const REMOVING: [&str; 3] = [DISRUPTED, DISRUPTION, TO_BE_DELETED];
