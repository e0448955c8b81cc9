//! Taints by which autoscalers say that they are removing a node.

/// Karpenter's (`pkg/apis/v1/taints.go`).
pub const DISRUPTED: &str = "karpenter.sh/disrupted";

/// Karpenter's before version 1 (`pkg/apis/v1beta1/taints.go`).
pub const DISRUPTION: &str = "karpenter.sh/disruption";

/// Cluster Autoscaler's (`utils/taints/taints.go`).
pub const TO_BE_DELETED: &str = "ToBeDeletedByClusterAutoscaler";

/// Belay's own, on the nodes of the command that it carries out. Karpenter would take its own off every node that it does
/// not disrupt itself (`pkg/controllers/disruption/controller.go`).
pub const CONSOLIDATING: &str = "belay.dev/consolidating";

/// All of them: with one of these a plan takes a node for gone. Handovers heed more (`belay_decide::node_removal::SIGNALS`).
pub const REMOVING: [&str; 4] = [DISRUPTED, DISRUPTION, TO_BE_DELETED, CONSOLIDATING];
