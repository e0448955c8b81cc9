//! The output of the target search.

use schemars::JsonSchema;
use serde::Serialize;

use crate::autoscaler::AutoscalerVerdict;
use crate::hourly_price::HourlyPrice;
use crate::plan::Move;
use crate::prices::Prices;
use belay_messages::{Reason, Warning};
use belay_scheduler::model::PriceSource;

/// How much the cluster could save, how to get there, and what blocks further savings.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Savings {
    /// Cheapest cluster that the search found for the current pods, and the steps that lead to it.
    pub target: Target,
    /// Facts that make the result less certain, most serious first.
    pub warnings: Vec<Warning>,
    /// What blocks further savings, most expensive first.
    pub blockers: Vec<BlockerReport>,
    /// Verdict for each node, sorted by name.
    pub nodes: Vec<NodeVerdict>,
    /// Currency and origin of the prices.
    pub prices: Prices,
    /// The input has only system pods. The text and the page then omit the savings.
    #[serde(skip)]
    pub lacks_applications: bool,
}

/// Cheapest cluster that the search found, and the steps that lead to it.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Target {
    /// Number of worker nodes. Nodes with the verdict `Ignored` are not counted.
    pub nodes: Change<usize>,
    /// Hourly cost of the worker nodes, as a decimal number.
    pub cost_per_hour: Change<HourlyPrice>,
    /// Hourly cost that no cluster of the known instance types is below, as a decimal number. It includes the nodes
    /// that are blocked or not selected. It ignores disruption budgets, placement rules and that pods cannot be divided.
    /// Omitted if the input cannot be planned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lower_bound_per_hour: Option<HourlyPrice>,
    /// Whether the lower bound includes the price of blocked nodes.
    #[serde(skip)]
    pub bound_keeps_blocked_nodes: bool,
    /// Whether a step launches a spot node for a node that is not one.
    #[serde(skip)]
    pub moves_to_spot: bool,
    /// Number of pod evictions in all steps.
    pub pod_moves: usize,
    /// Steps in execution order. Each is valid after the earlier ones, and fits within the disruption budgets.
    pub steps: Vec<Step>,
}

impl Target {
    /// Returns the hourly savings of all steps.
    pub fn savings_per_hour(&self) -> HourlyPrice {
        self.cost_per_hour
            .now
            .saturating_sub(self.cost_per_hour.after)
    }
}

/// A value before and after all steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Change<T> {
    /// Current value.
    pub now: T,
    /// Value after the last step.
    pub after: T,
}

/// Nodes to remove together, and the nodes to launch first.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// Sorted names of the nodes to remove. They can include new nodes of earlier steps.
    pub nodes: Vec<String>,
    /// Nodes to launch before the pods are evicted.
    pub new_nodes: Vec<NewNodeReport>,
    /// Pods on the removed nodes, except DaemonSet, static and finished pods, and where the simulation placed them.
    pub moves: Vec<Move>,
    /// Hourly savings, at the price of the first instance type of each new node.
    pub savings_per_hour: HourlyPrice,
}

/// A node that a step launches.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NewNodeReport {
    /// Name that is unique in the plan, such as `general (new 1)`.
    pub name: String,
    /// NodePool in which the node is launched.
    pub node_pool: String,
    /// Instance types the node can use, cheapest first.
    pub instance_types: Vec<String>,
    /// Zones in which the node can be launched.
    pub zones: Vec<String>,
    /// Capacity types the node can use, such as `spot` or `on-demand`.
    pub capacity_types: Vec<String>,
}

/// Something that a user could change to save more.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Blocker")]
pub struct BlockerReport {
    /// Machine-readable reason, such as `PodDisruptionBudget`.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// Sorted names of the nodes that it blocks.
    pub nodes: Vec<String>,
    /// Hourly cost of those nodes, as a decimal number.
    pub cost_per_hour: HourlyPrice,
    /// Estimated further hourly savings if those nodes could be removed, as a decimal number. Only computed for the ten
    /// most expensive blockers, and omitted if no savings were found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub savings_per_hour: Option<HourlyPrice>,
    /// Human-readable root cause.
    pub message: String,
    /// Change that removes the blocker.
    pub fix: String,
}

/// Result of the plan for one node.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeVerdict {
    /// Name of the node.
    pub name: String,
    /// NodePool or node group of the node. Omitted if it has none.
    pub node_pool: Option<String>,
    /// Hourly price, as a decimal number. Omitted for an ignored node.
    pub price_per_hour: Option<HourlyPrice>,
    /// Origin of the price.
    pub price_source: Option<PriceSource>,
    /// Whether a step removes the node.
    pub verdict: PlanVerdict,
    /// Machine-readable reason why the node is kept.
    #[schemars(with = "Option<String>")]
    pub reason: Option<Reason>,
    /// Why the node is kept or ignored, or what its removal must wait for.
    pub message: Option<String>,
    /// What the cluster's own autoscaler will do with the node. Omitted if no autoscaler manages it.
    pub autoscaler: Option<AutoscalerVerdict>,
    /// The pods that could move request less than half of the node's CPU and memory.
    #[serde(skip)]
    pub is_underused: bool,
}

/// Whether a step removes a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "Verdict")]
pub enum PlanVerdict {
    /// A step removes the node.
    Remove,
    /// The node remains.
    Keep,
    /// The node is a control plane, Fargate or virtual node, and is not part of the totals.
    Ignored,
}
