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

/// The pools and zones in which a replacement node can be launched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Any pool.
    #[default]
    None,
    /// The pool of a removed node.
    NodePoolStrict,
    /// The pool and zone of a removed node.
    NodePoolAzStrict,
}

/// The nodes that pods can move to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Destinations {
    /// Any node in the cluster.
    #[default]
    Cluster,
    /// Only nodes in the pod's current pool.
    NodePool,
}
