//! NodePools and node groups.

use belay_objects as objects;
use belay_objects::Condition;
use jiff::SignedDuration;

use crate::names::Name;

/// A Karpenter NodePool or a node group.
#[derive(Clone, Debug)]
pub struct Pool {
    pub name: Name,
    pub kind: PoolKind,
    /// `None` for node groups and for NodePools that were not read.
    pub object: Option<Box<objects::NodePool>>,
}

/// The kind of autoscaler that manages a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PoolKind {
    /// Karpenter.
    NodePool,
    /// Any other autoscaler, or none.
    NodeGroup,
}

/// A NodePool's `consolidationPolicy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    WhenEmpty,
    WhenEmptyOrUnderutilized,
    /// Nodes are consolidated if the savings outweigh the disruption.
    Balanced,
}

impl Pool {
    /// Returns `consolidationPolicy`.
    pub fn policy(&self) -> Policy {
        let policy = self
            .object
            .as_ref()
            .map(|pool| &*pool.spec.disruption.consolidation_policy);
        match policy {
            Some("WhenEmpty") => Policy::WhenEmpty,
            Some("Balanced") => Policy::Balanced,
            _ => Policy::WhenEmptyOrUnderutilized,
        }
    }

    /// Returns `consolidateAfter`, or `None` for `Never`.
    pub fn consolidate_after(&self) -> Option<SignedDuration> {
        let Some(pool) = &self.object else {
            return Some(SignedDuration::ZERO);
        };
        match &*pool.spec.disruption.consolidate_after {
            // The API server's default.
            "" => Some(SignedDuration::ZERO),
            text => belay_kube_rules::duration::parse(text),
        }
    }

    /// Returns whether Karpenter launches nodes in this pool (`provisioner.go`, `NewScheduler`).
    pub(crate) fn can_grow(&self) -> bool {
        let Some(pool) = &self.object else {
            return false;
        };
        let conditions = &pool.status.conditions;
        let is_ready = conditions.is_empty() || Condition::find_true(conditions, "Ready").is_some();
        is_ready && !self.is_static() && pool.metadata.deletion_timestamp.is_none()
    }

    /// Returns whether the pool has a fixed number of nodes.
    pub fn is_static(&self) -> bool {
        self.object
            .as_ref()
            .is_some_and(|pool| pool.spec.replicas.is_some())
    }
}
