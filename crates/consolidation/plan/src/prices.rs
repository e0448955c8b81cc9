//! The origin of prices.

use schemars::JsonSchema;
use serde::Serialize;

/// Currency and origin of the prices in a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Prices {
    /// Currency of all prices. Prices from a file are assumed to be in `USD`.
    pub currency: &'static str,
    /// Origins of the nodes' prices.
    pub sources: Vec<PriceSource>,
    /// Human-readable description of the origins.
    pub message: String,
}

/// Origin of a node's price.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub enum PriceSource {
    /// The file given by `--prices` or `--instance-types`.
    File,
    /// Karpenter's metrics.
    KarpenterMetrics,
    /// The node's `eks-node-viewer/instance-price` label.
    NodeLabel,
    /// The built-in AWS on-demand list prices.
    ListPrice,
    /// An estimate from the node's CPU, memory and GPUs.
    Estimate,
}
