//! What `fit` says.

use schemars::JsonSchema;
use serde::Serialize;

use crate::fresh::words::{AllocatedDevice, Unpredictable};
use crate::reason::Because;
use crate::unread::Unread;

/// Where pods would run.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FitReport {
    /// In the order in which kube-scheduler takes them.
    pub pods: Vec<PodFit>,
    /// The nodes that would have to come, one entry for each pool.
    pub fresh_nodes: Vec<FreshNodes>,
    /// What cannot be told of fresh nodes.
    pub unpredictable: Vec<Unpredictable>,
    /// Kinds that the answer hangs on and of which nothing was read.
    pub unread: Vec<Unread>,
}

/// Where one pod would run, or why nowhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PodFit {
    /// `NAMESPACE/NAME`.
    pub pod: String,
    /// It has a place.
    pub fits: bool,
    /// The node, or a fresh one as `POOL (new 1)`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// It is bound to that node already.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub bound: bool,
    /// The devices of its claims.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<AllocatedDevice>,
    /// Where it has no place: what keeps it off the nodes, commonest first, then what keeps it off each pool's fresh ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub because: Vec<Because>,
    /// Where its place is a fresh node: what keeps it off those that exist, commonest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pending_because: Vec<Because>,
}

/// The fresh nodes of one pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FreshNodes {
    /// The NodePool or node group.
    pub node_pool: String,
    /// How many.
    pub count: usize,
    /// The zones in which one of them could be.
    pub zones: Vec<String>,
    /// The types that would do for each of them, cheapest first; where there is none, those that would do for one.
    pub instance_types: Vec<String>,
    /// Each by itself.
    pub nodes: Vec<FreshNode>,
}

/// A node that would have to come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FreshNode {
    /// As pods name it in `on`.
    pub name: String,
    /// The zones in which it could be.
    pub zones: Vec<String>,
    /// All types that would do, cheapest first.
    pub instance_types: Vec<String>,
}
