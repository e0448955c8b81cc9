//! A plan's result for each pool.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use belay_messages::Reason;

/// The plan's result for one pool.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PoolSummary {
    /// The pool's nodes, grouped by outcome.
    pub nodes: BTreeMap<NodeOutcome, Tally>,
    /// The pool's share of the known savings.
    pub savings_per_hour: f64,
    /// Set if a single pod or budget blocks removal of every node in the pool.
    pub kept_by: Option<KeptBy>,
}

/// The plan's result for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeOutcome {
    /// A command removes the node.
    Removed,
    /// The node is not a candidate, or cannot be removed even on its own.
    Blocked(Reason),
    /// The disruption budgets do not allow removing the node in addition to the plan's commands.
    NoBudget,
    /// The node receives pods from other nodes, or the search has no result for it.
    Other,
}

impl NodeOutcome {
    /// Returns the one-word reason why the node is not removed.
    pub const fn obstacle(self) -> &'static str {
        match self {
            Self::Removed => "None",
            Self::Blocked(reason) => reason.as_str(),
            Self::NoBudget => "NoBudget",
            Self::Other => "Other",
        }
    }
}

/// The number and cost of a group of nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Tally {
    pub count: usize,
    /// Excludes nodes whose price is unknown.
    pub cost_per_hour: f64,
}

/// A single pod, annotation or budget that blocks all node removals in a pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeptBy {
    /// Name of the NodePool or node group.
    pub node_pool: String,
    /// Object that blocks the removals, such as `the pod ci/build-7`.
    pub by: String,
    /// Human-readable explanation of how the object blocks the removals.
    pub message: String,
    /// Whether `message` already identifies the object.
    #[serde(skip)]
    pub is_named_in_message: bool,
}
