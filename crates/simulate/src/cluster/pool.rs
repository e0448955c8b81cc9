//! Pools of nodes.

use jiff::SignedDuration;

use crate::names::Name;
use crate::objects::{self, Condition};

/// A NodePool of Karpenter's, or a node group.
#[derive(Clone, Debug)]
pub(crate) struct Pool {
    pub(crate) name: Name,
    pub(crate) kind: PoolKind,
    /// Absent where it was not read, and for node groups.
    pub(crate) object: Option<Box<objects::NodePool>>,
}

/// Who keeps a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PoolKind {
    /// Karpenter.
    NodePool,
    /// Somebody else.
    NodeGroup,
}

/// Which nodes of a pool Karpenter consolidates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    WhenEmpty,
    WhenEmptyOrUnderutilized,
    /// Those that save more than the unrest is worth.
    Balanced,
}

impl Pool {
    /// `consolidationPolicy`.
    pub(crate) fn policy(&self) -> Policy {
        match self.object.as_ref().map(|pool| &*pool.spec.disruption.consolidation_policy) {
            Some("WhenEmpty") => Policy::WhenEmpty,
            Some("Balanced") => Policy::Balanced,
            _ => Policy::WhenEmptyOrUnderutilized,
        }
    }

    /// `consolidateAfter`; absent for `Never`.
    pub(crate) fn consolidate_after(&self) -> Option<SignedDuration> {
        let Some(pool) = &self.object else { return Some(SignedDuration::ZERO) };
        match &*pool.spec.disruption.consolidate_after {
            // The API server's default.
            "" => Some(SignedDuration::ZERO),
            text => belay_core::duration::parse(text),
        }
    }

    /// Karpenter launches nodes for it (`provisioner.go`, `NewScheduler`).
    pub(crate) fn can_grow(&self) -> bool {
        self.object.as_ref().is_some_and(|pool| {
            let conditions = &pool.status.conditions;
            pool.spec.replicas.is_none()
                && pool.metadata.deletion_timestamp.is_none()
                && (conditions.is_empty() || Condition::true_one(conditions, "Ready").is_some())
        })
    }

    /// It has a fixed number of nodes.
    pub(crate) fn is_static(&self) -> bool {
        self.object.as_ref().is_some_and(|pool| pool.spec.replicas.is_some())
    }
}
