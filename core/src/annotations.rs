//! Annotations that keep a pod or a node. Karpenter's, which has rules of its own, is [`crate::do_not_disrupt`].

/// On a pod, for Cluster Autoscaler (`simulator/drainability/rules/safetoevict`, `utils/drain`).
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// On a node that Cluster Autoscaler leaves alone (`core/scaledown/eligibility`).
pub const SCALE_DOWN_DISABLED: &str = "cluster-autoscaler.kubernetes.io/scale-down-disabled";

/// On a pod, for a ReplicaSet's scale-down. Karpenter reads it too.
pub const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
