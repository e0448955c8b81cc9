//! Explains why nodes cannot be removed, and what to change.
//!
//! Each rule returns a [`Blocker`] with its message and fix: [`candidates`] for a node's state, pool and pods, [`limits`]
//! for budgets and minimum sizes, [`obstacles`] for a failed simulation, [`waits`] for conditions that expire, and
//! [`recreation`] for pods that may not return.
//! [`Blockers::of`] combines the rules for one node. The other modules only select and group blockers for the output.

mod blocker;
pub(crate) mod candidates;
pub(crate) mod diagnosis;
pub(crate) mod limits;
mod node;
pub(crate) mod obstacles;
mod partition;
mod pools;
mod recreation;
pub(crate) mod remaining;
pub(crate) mod waits;
mod what_if;

pub(crate) use blocker::{Blocker, Fix};
pub(crate) use node::Blockers;
pub(crate) use partition::NodePartition;
pub use pools::summarize_pools;
