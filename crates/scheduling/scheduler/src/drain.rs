//! The scheduling model behind drain and outage forecasts.
//!
//! A [`DrainModel`] is built once and is immutable. A [`DrainState`] tracks which nodes exist and where pods run. This
//! module knows capacity, but neither time nor readiness: the caller decides when a pod is evicted, removed and replaced.
//!
//! | Question or event | Entry point |
//! |---|---|
//! | Which nodes are drained, and which surge nodes replace them? | [`DrainModel::new`], with [`Targets`] |
//! | A node is cordoned, joins or is deleted. | [`DrainState::cordon`], [`DrainState::join`], [`DrainState::delete_node`] |
//! | Does a PodDisruptionBudget allow an eviction? | [`Budget::allows`] |
//! | Does the API server admit the replacement pod? | [`Admission::create`] |
//! | Where does the replacement pod run, or why does it not? | [`DrainState::place`], [`DrainState::explain`] |
//! | The old pod has exited. | [`DrainState::remove`] |
//!
//! The placement rules are in `scheduler/drain.rs`. This module translates their IDs to [`NodeIndex`] and [`PodIndex`],
//! and names the nodes that an autoscaler launches.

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
pub use model::{DrainModel, Update};
pub use state::{Anchor, DrainState, Placed, Refusal};
pub use targets::{Targets, check_selector, label_matcher, selected_nodes};

pub use crate::model::recreation::{RejectedBy, Rejection};
pub use crate::not_found::NotFound;
pub use crate::scheduler::Obstacle;
