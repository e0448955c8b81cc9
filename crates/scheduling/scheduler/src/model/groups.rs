//! The size limits of node groups.

/// A minimum size of a node group, or of its nodes in one zone.
#[derive(Clone, Debug)]
pub struct MinSize {
    /// The nodes that count toward the minimum.
    pub nodes: Vec<crate::ids::NodeId>,
    pub min: usize,
    /// A clause that states the limit and its source, such as `node group a is at its minimum size of 3`.
    pub message: String,
    /// The change that allows a smaller group, as an imperative sentence without a period.
    pub fix: Option<String>,
}

/// The maximum size of a node group, or of its nodes in one zone.
#[derive(Clone, Debug)]
pub(crate) struct MaxSize {
    /// The number of existing nodes that count toward the maximum. A node that the autoscaler has requested but that
    /// has not registered yet is treated as a new node.
    pub(crate) nodes: usize,
    /// `None` if the group is not autoscaled.
    pub(crate) max: Option<usize>,
    pub(crate) zone: Option<String>,
    /// An index into `Autoscaler::groups`.
    pub(crate) group: Option<usize>,
}
