//! Simulates pod scheduling for a cluster.
//!
//! The input is a list of objects from `belay-objects`. Like `belay-holds`, this crate is pure: it has no client,
//! runtime, clock or randomness, so the same input gives the same output.
//!
//! This crate also owns `belay fit` and `belay template`. It may depend on `base/` and `belay-devices`.
//!
//! # Layers
//!
//! A top-level module imports only from lower layers, and always from the module that defines the item, not from the
//! re-exports of this file. From the bottom up:
//!
//! 1. [`ids`], [`names`], [`node_set`], `not_found`: value types.
//! 2. [`model`]: nodes, pods, pools and what each pool could launch.
//! 3. [`new_node`], [`node_budget`], [`unread`], [`assessment`], `picture`: what is derived from the model: new nodes,
//!    NodePool disruption budgets, missing input, and node contents.
//! 4. [`scheduler`]: placing pods on a [`Cluster`].
//! 5. [`builder`]: building a cluster from objects.
//! 6. [`fit`], [`template`]: two queries and their reports. [`drain`]: the model for forecasts.
//!
//! `belay-planner` searches for nodes to remove, with the public items of layers 1 to 5.

pub mod assessment;
pub mod builder;
pub mod drain;
pub mod fit;
pub mod ids;
pub mod model;
pub mod names;
pub mod new_node;
pub mod node_budget;
pub mod node_set;
mod not_found;
mod picture;
pub mod scheduler;
pub mod template;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod unread;

pub use builder::{Builder, recreation_of};
pub use model::Cluster;
pub use model::recreation::{NotRecreated, Recreation, RejectedBy, Rejection};
pub use picture::{Amounts, NodePicture, PodPicture};
