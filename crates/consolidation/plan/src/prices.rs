//! The origin of prices.

use belay_scheduler::model::PriceSource;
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
