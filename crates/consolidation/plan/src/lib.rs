//! The options and results of a consolidation plan.
//!
//! This crate has no search, so the reports do not depend on the planner. It may depend on `base/` and
//! `belay-scheduler`.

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
