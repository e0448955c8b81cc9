//! Restrictions on placement that a caller adds to the rules of the scheduler.

/// Restricts where a simulation places the pods of removed nodes.
#[derive(Clone, Copy, Debug)]
pub struct PlacementLimits {
    pub destinations: Destinations,
    pub isolation: Isolation,
    pub search: Search,
    /// Whether Belay executes the result. Pods must then avoid empty nodes, which Karpenter may be about to remove.
    pub is_executed: bool,
    /// Whether pods that share a disk can move to different nodes, where one of them never starts.
    pub splits_shared_disks: bool,
    /// No replacement node is launched.
    pub only_deletes: bool,
}

/// The search strategy for a lane.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Search {
    /// Tries every set that the search generates.
    #[default]
    Full,
    /// Tries only the sets that Karpenter would try.
    Prefixes,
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
