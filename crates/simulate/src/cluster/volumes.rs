//! Where the volumes of pods can be had, and how many a node can have.

use std::collections::HashMap;

use super::expression::Expression;
use crate::ids::NodeId;
use crate::names::Name;
use crate::node_set::NodeSet;

/// The volumes of a pod.
#[derive(Clone, Debug)]
pub(crate) struct PodVolumes {
    /// Why it can be nowhere, if so.
    pub(crate) problem: Option<Box<str>>,
    /// The nodes from which all of them can be reached.
    pub(crate) reachable_from: NodeSet,
    /// What one of the volumes asks of a new node's labels: one of each volume's terms has to match. A volume that is on a
    /// node's own disk has none.
    pub(crate) terms: Vec<Vec<Box<[Expression]>>>,
    /// Those that are attached, each with its driver.
    pub(crate) attached: Vec<(Name, Name)>,
}

/// All volumes.
#[derive(Debug, Default)]
pub(crate) struct Volumes {
    pub(crate) of_pods: Vec<PodVolumes>,
    /// How many volumes of a driver a node can have.
    pub(crate) limits: HashMap<(NodeId, Name), i32>,
    /// Those that a node has, by driver.
    pub(crate) on_nodes: HashMap<(NodeId, Name), Vec<Name>>,
    /// Nodes that already have more than they can: Karpenter puts nothing there.
    pub(crate) overfull: NodeSet,
}
