//! Renders a plan as text and HTML.
//!
//! This crate may depend on `base/`, `belay-scheduler` and `belay-plan`, but not on the planner.

pub mod html;
mod money;
mod overview;
pub mod plan;
#[cfg(test)]
mod sample;
