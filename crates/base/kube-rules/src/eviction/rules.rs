//! The ways in which eviction clients differ. The table of clients is `belay_holds::evictors`.

/// An annotation, label or toleration of a pod that only some clients respect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// The annotation `karpenter.sh/do-not-disrupt`. It also applies to DaemonSet and static pods.
    DoNotDisrupt,
    /// A toleration of the taint `karpenter.sh/disrupted`.
    DisruptionToleration,
    /// The annotation `cluster-autoscaler.kubernetes.io/safe-to-evict`.
    SafeToEvict,
    /// The label `cluster.x-k8s.io/drain`.
    DrainLabel,
}

impl Marker {
    /// Returns the key of the annotation, label or taint.
    pub fn key(self) -> &'static str {
        match self {
            Self::DoNotDisrupt => crate::do_not_disrupt::DO_NOT_DISRUPT,
            Self::DisruptionToleration => crate::taints::DISRUPTED,
            Self::SafeToEvict => crate::annotations::SAFE_TO_EVICT,
            Self::DrainLabel => crate::labels::CLUSTER_API_DRAIN,
        }
    }
}

/// Who checks a pod's PodDisruptionBudgets first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BudgetCheck {
    /// The API server, for each eviction (Kubernetes `pkg/registry/core/pod/storage/eviction.go`, `canIgnorePDB`).
    EvictionApi,
    /// Karpenter, before it disrupts a node (`pkg/utils/pdb/pdb.go`, `CanEvictPods`). This check exempts fewer pods.
    Karpenter,
}

/// How a client decides which pods it evicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientRules {
    /// The markers that the client respects. The first one that applies to a pod decides.
    pub markers: &'static [Marker],
    pub budget_check: BudgetCheck,
    /// Whether the client also evicts DaemonSet pods, so that their budgets can block it.
    pub evicts_daemon_set_pods: bool,
}

impl ClientRules {
    /// The rules of `kubectl drain`, and of clients that use its library.
    pub const DRAIN: Self = Self {
        markers: &[],
        budget_check: BudgetCheck::EvictionApi,
        evicts_daemon_set_pods: false,
    };

    /// Karpenter's rules (`pkg/utils/pod/scheduling.go`, `IsDisruptable` and `IsEvictable`), which `belay plan` and
    /// Execute mode follow too.
    pub const KARPENTER: Self = Self {
        markers: &[Marker::DoNotDisrupt, Marker::DisruptionToleration],
        budget_check: BudgetCheck::Karpenter,
        evicts_daemon_set_pods: true,
    };
}

impl Default for ClientRules {
    fn default() -> Self {
        Self::DRAIN
    }
}
