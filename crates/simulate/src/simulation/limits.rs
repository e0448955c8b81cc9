//! Restrictions on placement that a caller adds to the rules of the scheduler.

/// Restricts where a simulation places the pods of removed nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlacementLimits {
    pub(crate) destinations: Destinations,
    pub(crate) isolation: Isolation,
    /// Pods with ResourceClaims are not moved.
    pub(crate) keeps_claims: bool,
    /// Pods are not moved to empty nodes, which Karpenter may be about to remove.
    pub(crate) avoids_empty_nodes: bool,
    /// No replacement node is launched.
    pub(crate) only_deletes: bool,
}

/// Where a replacement may come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// From any pool.
    #[default]
    None,
    /// From a pool of which a node goes.
    NodePoolStrict,
    /// From such a pool, in the zone of a node of it that goes.
    NodePoolAzStrict,
}

/// Where pods may move to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Destinations {
    /// Any node that takes them.
    #[default]
    Cluster,
    /// Nodes of their own pool.
    NodePool,
}
