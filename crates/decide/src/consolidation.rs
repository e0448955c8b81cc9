//! Carrying a plan's command out: taint its nodes, look again, launch the replacement, look again, delete the nodes.
//!
//! [`next`] is a function of the durable [`Execution`], the nodes and NodeClaims that it names, and the time. Whatever is
//! done is recorded before, so a leader may die after any write: the next one goes on, or undoes it. What carries Belay's
//! taint or label without a record is undone as well.

mod action;
mod execution;
mod node_claim;
mod step;
#[cfg(test)]
mod tests;
mod turns;
mod undo;
mod view;

pub use action::Action;
pub use execution::{Execution, Reason, Replacement, Source, Step, Withdrawal};
pub use node_claim::{NodeClaimRequirements, added_do_not_disrupt, node_claim};
pub use step::{Input, Next, ValidationRequest, ValidationResult, begin, next};
pub use turns::Turns;
pub use view::{NodeClaimView, NodeView, ObservedState};
