//! Volume topology and attachment limits.

use std::collections::HashMap;

use super::expression::Expression;
use crate::ids::NodeId;
use crate::names::Name;
use crate::node_set::NodeSet;

/// The volumes of a pod.
#[derive(Clone, Debug)]
pub(crate) struct PodVolumes {
    /// Why the pod cannot be scheduled on any node, if a volume prevents it.
    pub(crate) problem: Option<Box<str>>,
    /// The nodes that can access all of the volumes.
    pub(crate) reachable_from: NodeSet,
    /// For each volume, the terms of which a new node must match one. A node-local volume has no terms.
    pub(crate) terms: Vec<Vec<Box<[Expression]>>>,
    /// The volumes that need attaching, as (driver, volume).
    pub(crate) attached: Vec<(Name, Name)>,
}

/// The volumes of a cluster.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    pub(crate) by_pod: Vec<PodVolumes>,
    /// The attachment limit for each node and driver.
    pub(crate) limits: HashMap<(NodeId, Name), i32>,
    /// The attached volumes for each node and driver.
    pub(crate) on_nodes: HashMap<(NodeId, Name), Vec<Name>>,
    /// Nodes that already exceed an attachment limit. Karpenter schedules no pods on them.
    pub(crate) overfull: NodeSet,
}
