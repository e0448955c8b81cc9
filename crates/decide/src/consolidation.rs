//! Executes a plan's *command*: a set of nodes to remove (the *sources*) and at most one replacement node. The steps
//! are: taint the sources, validate, launch the replacement, validate again, delete the sources.
//!
//! The *record* is the [`Execution`] stored in the ConsolidationPlan's status. [`next`] is a function of the record,
//! the nodes and NodeClaims it lists, and the time. Each step is recorded before it is performed, so a leader can crash
//! after any write and the next leader resumes or undoes the command. Belay's taints and labels are also removed from
//! objects that no record covers.

mod action;
mod execution;
mod node_claim;
mod rotation;
mod step;
#[cfg(test)]
mod tests;
mod undo;
mod view;

pub use action::Action;
pub use execution::{Execution, Reason, Replacement, Source, Step, Withdrawal};
pub use node_claim::{NodeClaimRequirements, added_do_not_disrupt, node_claim};
pub use rotation::PoolRotation;
pub use step::{Input, Next, ValidationRequest, ValidationResult, begin, next};
pub use view::{NodeClaimView, NodeView, ObservedState};
