//! Keeps the ConsolidationPlan current.

mod cache;
mod planner;

pub use planner::Planner;
