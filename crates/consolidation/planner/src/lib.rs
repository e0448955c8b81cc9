//! Finds the nodes that can be removed now, and explains what blocks the others.
//!
//! A candidate is a node that is eligible for removal, and a lane is a group of candidates that are searched together.
//! Each lane is searched for sets of nodes that can be removed together. The best set, with at most one replacement
//! node, becomes the plan's command. Lanes take turns, so that one lane cannot use up the time of the others. The
//! caller decides before each set whether there is time to simulate it.
//!
//! This crate is pure: it has no client, runtime, clock or randomness. It may depend on `belay-plan`, `belay-packing`
//! and the pure crates of `base/` and `scheduling/`.

mod autoscaler;
mod balanced;
mod blockers;
mod budget;
mod candidate;
mod command;
mod context;
mod describe;
mod execute;
mod execute_pools;
mod lanes;
mod moment;
mod node_claim;
mod plan;
mod prices;
mod remaining_budget;
mod removal;
mod room;
mod savings;
mod search;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

pub use blockers::summarize_pools;
pub use execute::{
    ExpectedReplacement, InvalidCommand, NextStep, OtherSteps, Placement, PlannedNode, StartedStep,
    StepQuery, ValidationFailure, disregard_taint, eviction_pause, next_step, place, pool_load,
    settling_pools, unread_for_commands, validate,
};
pub use execute_pools::{RefusedPool, pools_without_replacements, refused_pools};
pub use moment::{next_budget_change, next_change_time};
pub use node_claim::NodeClaimNeeds;
pub use plan::plan;
pub use savings::savings;
