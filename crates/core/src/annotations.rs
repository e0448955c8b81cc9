//! Annotations that keep a pod or a node. Karpenter's, which has rules of its own, is [`crate::do_not_disrupt`].

/// On a pod, for Cluster Autoscaler (`simulator/drainability/rules/safetoevict`, `utils/drain`).
pub const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

/// On a node that Cluster Autoscaler leaves alone (`core/scaledown/eligibility`).
pub const SCALE_DOWN_DISABLED: &str = "cluster-autoscaler.kubernetes.io/scale-down-disabled";

/// On a pod, for a ReplicaSet's scale-down. Karpenter reads it too.
pub const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Cluster Autoscaler overlooks pods of a lower priority, whatever they say (`--expendable-pods-priority-cutoff`,
/// `core/utils/expendable.go`).
pub const EXPENDABLE_BELOW: i32 = -10;

/// What [`SAFE_TO_EVICT`] says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SafeToEvict {
    /// The pod may go, whatever its owner.
    True,
    /// It keeps its node.
    False,
    /// It keeps its node until it has ended; since Cluster Autoscaler 1.36.
    OnCompletion,
}

impl SafeToEvict {
    /// Reads the annotation's value; any other spelling says nothing.
    pub fn read(value: &str) -> Option<Self> {
        [Self::True, Self::False, Self::OnCompletion].into_iter().find(|known| known.as_str() == value)
    }

    /// As it is written.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::True => "true",
            Self::False => "false",
            Self::OnCompletion => "on-completion",
        }
    }
}
