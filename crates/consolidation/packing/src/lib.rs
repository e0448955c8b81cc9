//! Chooses which nodes to keep, remove and add so that all pods fit at the lowest cost.
//!
//! This is a bin packing problem with several resources and bin sizes, which [`solve`] optimizes by large-neighborhood
//! search. The crate knows no Kubernetes objects. The caller translates a cluster into a [`Problem`], and validates the
//! resulting steps.
//!
//! This crate has no dependencies.

mod amounts;
mod bound;
mod memberships;
mod postpone;
mod problem;
mod random;
mod repack;
mod search;
mod state;
mod steps;
#[cfg(test)]
mod tests;
mod zones;

pub use amounts::MAX_RESOURCES;
pub use bound::{Relaxation, Supply};
pub use problem::{
    Budget, Class, Destination, Family, Group, Move, Node, Offer, Problem, Rule, Step, Topology,
};
pub use search::solve;
