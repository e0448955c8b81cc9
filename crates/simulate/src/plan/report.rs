//! What a plan says.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use crate::reason::Reason;
use crate::unread::Unread;

/// `status` of a ConsolidationPlan.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// The moment for which it was made.
    #[schemars(with = "String")]
    pub planned_for: Timestamp,
    /// The winner; left out where nothing can go.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<CommandReport>,
    /// Commands that stay valid after it, in order.
    pub further: Vec<CommandReport>,
    /// What was searched.
    pub lanes: Vec<LaneReport>,
    /// Every node that is no candidate, with the first reason.
    pub excluded: Vec<Excluded>,
    /// Every lane was searched to its end, and no budget cut it.
    pub exhausted: bool,
    /// What to change first if more should go.
    pub diagnosis: Vec<String>,
    /// Kinds that the answer hangs on and of which nothing was read.
    pub unread: Vec<Unread>,
    /// The lane with which the next plan begins, where time was up.
    #[serde(skip)]
    pub next_lane: Option<String>,
}

/// Nodes that can go together.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CommandReport {
    /// `Delete` or `Replace`.
    pub decision: &'static str,
    /// The lane that found it.
    pub lane: String,
    /// By name.
    pub nodes: Vec<String>,
    /// The pools of these nodes.
    pub node_pools: Vec<String>,
    /// Left out where a price is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub savings_per_hour: Option<String>,
    /// What replaces them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacement: Option<ReplacementReport>,
    /// Where their pods go.
    pub moves: Vec<Move>,
}

/// The node that replaces others.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplacementReport {
    /// Its pool.
    pub node_pool: String,
    /// All types that would do, the cheapest first.
    pub instance_types: Vec<String>,
    /// Where it can be.
    pub zones: Vec<String>,
    /// As what it can be had.
    pub capacity_types: Vec<String>,
}

/// A pod that moves.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Move {
    /// `NAMESPACE/NAME`.
    pub pod: String,
    /// Its node.
    pub from: String,
    /// The node that takes it, or `POOL (new 1)`.
    pub to: String,
}

/// A lane.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LaneReport {
    /// Such as `NodePool/general`.
    pub name: String,
    /// How many nodes may go at all.
    pub candidates: usize,
    /// How many of them the budgets let go together.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget: Option<LaneBudget>,
    /// What came of it.
    pub result: LaneResult,
    /// How many sets were simulated.
    pub sets: usize,
    /// No set was left when time was up.
    pub searched_to_end: bool,
    /// What made sets fail, the smallest sets first.
    pub obstacles: Vec<Obstacle>,
    /// How many more there were, of which nothing is told.
    pub obstacles_left_out: usize,
}

/// How many of a lane's candidates may go together.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LaneBudget {
    /// So many.
    pub left: usize,
    /// The arithmetic.
    pub because: String,
}

/// What came of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub enum LaneResult {
    /// Nodes that can go.
    Found,
    /// It was searched to its end, and nothing can go.
    NothingFound,
    /// Time was up, and nothing was found so far.
    Unfinished,
    /// No node of it may go.
    TooFewCandidates,
    /// The budgets let none go.
    NoBudget,
    /// Time was up before.
    NotVisited,
}

/// What made a set fail.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Obstacle {
    /// The set.
    pub nodes: Vec<String>,
    /// The first pod that had no place; left out where all had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// Why.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// The same in a sentence.
    pub message: String,
}

/// A node that is no candidate.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Excluded {
    /// Its name.
    pub node: String,
    /// Its pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_pool: Option<String>,
    /// The first reason.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// The same in a sentence.
    pub message: String,
}
