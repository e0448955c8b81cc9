//! The output of `belay plan`.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use crate::hourly_price::HourlyPrice;
use belay_messages::{Reason, Unread};

/// Consolidation plan: which nodes can be removed, and what blocks the others.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// Time for which the plan was computed.
    #[schemars(with = "String")]
    pub planned_for: Timestamp,
    /// Best consolidation command: nodes to remove, with at most one replacement node. Omitted if no node can be removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<CommandReport>,
    /// Additional consolidation commands that remain valid after `command`, in execution order.
    pub further: Vec<CommandReport>,
    /// Search results for each lane. A lane is a group of candidate nodes that is searched separately.
    pub lanes: Vec<LaneReport>,
    /// Nodes that are not candidates for removal, each with the first reason found.
    pub excluded: Vec<Excluded>,
    /// Whether the search finished in every lane and no disruption budget limited it.
    pub exhausted: bool,
    /// Warnings about the plan, and suggested changes that would allow more nodes to be removed.
    pub diagnosis: Vec<String>,
    /// Kinds that affect the plan but were not read.
    pub unread: Vec<Unread>,
    /// The lane that the next search should start with. Set only if this search timed out.
    #[serde(skip)]
    pub next_lane: Option<String>,
}

/// A set of nodes that can be removed together, with at most one replacement node.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CommandReport {
    /// `Delete` if the nodes are removed without a replacement, or `Replace` if a new node is launched first.
    pub decision: &'static str,
    /// Name of the lane (group of candidate nodes) in which the command was found.
    pub lane: String,
    /// Sorted names of the nodes to remove.
    pub nodes: Vec<String>,
    /// NodePools or node groups of the nodes to remove.
    pub node_pools: Vec<String>,
    /// Hourly savings, as a decimal number in the currency of the prices. Omitted if a price is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub savings_per_hour: Option<HourlyPrice>,
    /// Node to launch as a replacement. Omitted if the pods fit on existing nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacement: Option<ReplacementReport>,
    /// Pods on the removed nodes, and where the simulation placed them.
    pub moves: Vec<Move>,
}

/// A new node that replaces the removed nodes.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplacementReport {
    /// Pool in which the replacement node is launched.
    pub node_pool: String,
    /// Instance types the replacement node can use, cheapest first.
    pub instance_types: Vec<String>,
    /// Zones in which the replacement node can be launched.
    pub zones: Vec<String>,
    /// Capacity types the replacement node can use, such as `spot` or `on-demand`.
    pub capacity_types: Vec<String>,
}

/// A pod that has to move to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Move {
    /// Pod, as `NAMESPACE/NAME`.
    pub pod: String,
    /// Node that the pod currently runs on.
    pub from: String,
    /// Node on which the simulation placed the pod. The replacement node is written as `POOL (new 1)`.
    pub to: String,
}

/// Search result for one lane, which is a group of candidate nodes that is searched separately.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LaneReport {
    /// Name of the lane, such as `Cluster` or `NodePool/general`.
    pub name: String,
    /// Number of nodes in the lane that are candidates for removal.
    pub candidates: usize,
    /// Limit that the disruption budgets set for the lane. Omitted if no budget applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget: Option<LaneBudget>,
    /// Outcome of the search in this lane.
    pub result: LaneResult,
    /// Number of node sets whose removal was simulated.
    pub sets: usize,
    /// Whether the search of this lane finished within the time limit.
    pub searched_to_end: bool,
    /// Reasons why sets of nodes cannot be removed, smallest sets first.
    pub obstacles: Vec<Obstacle>,
    /// Number of additional obstacles that are not listed.
    pub obstacles_left_out: usize,
}

/// Limit that the disruption budgets set for a lane.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LaneBudget {
    /// Number of candidate nodes that the disruption budgets allow to be removed together.
    pub left: usize,
    /// Human-readable explanation of how the limit was computed.
    pub because: String,
}

/// Outcome of the search in one lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub enum LaneResult {
    /// At least one node can be removed.
    Found,
    /// The search finished, and no node can be removed.
    NothingFound,
    /// The search timed out before it found a removable node.
    Unfinished,
    /// The lane has no candidate nodes.
    TooFewCandidates,
    /// The disruption budgets allow no removals.
    NoBudget,
    /// The search timed out before it reached this lane.
    NotVisited,
}

/// Reason why a set of nodes cannot be removed.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Obstacle {
    /// Names of the nodes whose removal was simulated.
    pub nodes: Vec<String>,
    /// First pod that could not be rescheduled, as `NAMESPACE/NAME`. Omitted if no single pod is the cause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// Machine-readable reason, such as `Resources` or `NotCheaper`.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// Human-readable explanation of the reason.
    pub message: String,
}

/// A node that is not a candidate for removal.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Excluded {
    /// Name of the node.
    pub node: String,
    /// NodePool or node group of the node. Omitted if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_pool: Option<String>,
    /// First reason found for excluding the node, such as `DoNotDisrupt`.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// Human-readable explanation of the reason.
    pub message: String,
}
