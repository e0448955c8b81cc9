//! The origin of a node's price.

use schemars::JsonSchema;
use serde::Serialize;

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
