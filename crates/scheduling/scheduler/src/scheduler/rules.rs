//! The choices in which kube-scheduler, the autoscalers and Belay's own search differ.

use crate::scheduler::limits::Search;

use super::limits::PlacementLimits;
use crate::model::Cluster;

/// The component whose decisions are simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Component {
    KubeScheduler,
    /// Karpenter can launch nodes, so it also counts topology domains that have no nodes yet.
    Karpenter,
}

/// The rules of a simulation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) component: Component,
    /// The search is Karpenter's own, and treats devices and attachment limits as Karpenter does.
    is_karpenter_search: bool,
    assumes_volumes: bool,
    moves_shared_disks: bool,
}

impl Rules {
    pub(super) const KUBE_SCHEDULER: Self = Self {
        component: Component::KubeScheduler,
        is_karpenter_search: false,
        assumes_volumes: false,
        moves_shared_disks: true,
    };

    /// Returns the rules for a search for nodes to remove.
    pub(super) fn for_search(limits: PlacementLimits) -> Self {
        Self {
            is_karpenter_search: limits.search == Search::Prefixes,
            moves_shared_disks: limits.splits_shared_disks,
            ..Self::KUBE_SCHEDULER
        }
    }

    /// Returns the rules for predicting a component that can read the volumes that the input lacks.
    pub(super) fn for_prediction(cluster: &Cluster) -> Self {
        Self {
            assumes_volumes: cluster.lacks_volume_kinds(),
            ..Self::KUBE_SCHEDULER
        }
    }

    pub(super) fn is_karpenter(self) -> bool {
        self.component == Component::Karpenter
    }

    /// Returns whether pods with ResourceClaims are moved. By default, Karpenter does not (`--ignore-dra-requests`).
    pub(super) fn moves_claims(self) -> bool {
        !self.is_karpenter_search
    }

    /// Returns whether a replacement node has attachment limits. Karpenter assumes that it has none.
    pub(super) fn limits_new_attachments(self) -> bool {
        !self.is_karpenter_search
    }

    /// Returns whether a pod is moved although it must share its node with the other users of its disk. Neither
    /// kube-scheduler nor an autoscaler knows that rule.
    pub(super) fn moves_shared_disks(self) -> bool {
        self.moves_shared_disks
    }

    /// Returns whether volumes that cannot be resolved are assumed to attach to any node.
    pub(super) fn assumes_volumes(self) -> bool {
        self.assumes_volumes
    }
}
