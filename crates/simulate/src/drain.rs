//! The scheduling model behind drain and outage forecasts.
//!
//! A [`Model`] is built once and is immutable. A [`State`] tracks which nodes exist and where pods run. This module knows
//! capacity, but neither time nor readiness: the caller decides when a pod is evicted, removed and replaced.

mod admission;
mod budget;
mod drift;
mod index;
mod model;
mod selector;
mod state;
mod targets;
#[cfg(test)]
mod tests;
mod warnings;

pub use admission::Admission;
pub use budget::{Budget, BudgetCounts, Scale};
pub use drift::{ClosedPool, Closure};
pub use index::{BudgetIndex, NodeIndex, PodIndex};
pub use model::{Model, Update};
pub use state::{Anchor, Placed, Refusal, State};

pub use crate::scheduler::Obstacle;
pub use targets::{Targets, check_selector, label_matcher, selected_nodes};

pub use crate::model::recreation::{RejectedBy, Rejection};
pub use crate::not_found::NotFound;
