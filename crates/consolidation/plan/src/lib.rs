//! The options and results of a consolidation plan, and the reasons and warnings of all commands.
//!
//! This crate has no search and no simulation, so the API types, the caches and the reports do not depend on either.

mod autoscaler;
mod hourly_price;
mod manifest_account;
mod min_savings;
mod namespaces;
mod options;
mod plan;
mod pools;
mod prices;
mod reason;
mod savings;
mod unread;
mod warning;

pub use autoscaler::AutoscalerVerdict;
pub use hourly_price::HourlyPrice;
pub use manifest_account::{ManifestAccount, NotChecked};
pub use min_savings::MinSavings;
pub use namespaces::{NamespaceExclusion, NamespaceExclusions};
pub use options::{Coverage, Destinations, Isolation, PlanOptions, Search, ZoneBudget};
pub use plan::{
    CommandReport, Excluded, LaneBudget, LaneReport, LaneResult, Move, Obstacle, Plan,
    ReplacementReport,
};
pub use pools::{KeptBy, NodeOutcome, PoolSummary, Tally};
pub use prices::{PriceSource, Prices};
pub use reason::{Because, Reason, ReasonDetail};
pub use savings::{
    BlockerReport, Change, NewNodeReport, NodeVerdict, PlanVerdict, Savings, Step, Target,
};
pub use unread::Unread;
pub use warning::{Warning, WarningReason};
