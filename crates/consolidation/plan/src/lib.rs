//! The options and results of a consolidation plan, and the reasons and warnings of all commands.
//!
//! This crate has no search and no simulation, so the API types, the caches and the reports do not depend on either.

mod autoscaler;
mod hourly_price;
mod min_savings;
mod namespaces;
mod options;
mod plan;
mod pools;
mod prices;
mod savings;

pub use autoscaler::AutoscalerVerdict;
pub use hourly_price::HourlyPrice;
pub use min_savings::MinSavings;
pub use namespaces::{NamespaceExclusion, NamespaceExclusions};
pub use options::{Coverage, PlanOptions, ZoneBudget};
pub use plan::{
    CommandReport, Excluded, LaneBudget, LaneReport, LaneResult, Move, Obstacle, Plan,
    ReplacementReport,
};
pub use pools::{KeptBy, NodeOutcome, PoolSummary, Tally};
pub use prices::Prices;
pub use savings::{
    BlockerReport, Change, NewNodeReport, NodeVerdict, PlanVerdict, Savings, Step, Target,
};
