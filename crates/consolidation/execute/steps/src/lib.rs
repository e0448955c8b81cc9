//! Executes a *command*: a set of nodes to remove (the *sources*) and the nodes that replace them, if any. The steps
//! are: taint the sources, validate, launch the replacements, validate again, evict the pods, delete the sources.
//!
//! The *record* is the [`Execution`] stored in the ConsolidationPlan's status. [`next`] is a function of the record,
//! the observed nodes, NodeClaims and pods, and the time. Each step is recorded before it is performed, so a leader can
//! crash after any write and the next leader resumes or undoes the command. Belay's taints and labels are also removed
//! from objects that no record covers.
//!
//! This crate is pure: it has no client, runtime, clock or randomness. It may depend on `belay-holds` and its
//! dependencies.

mod action;
mod begin;
mod drain;
mod execution;
mod node_claim;
mod pacing;
mod pod;
mod replaced;
mod rotation;
mod steering;
mod step;
#[cfg(test)]
mod tests;
mod undo;
mod view;

pub use action::Action;
pub use begin::{NewCommand, begin};
pub use drain::Drain;
pub use execution::{
    Execution, NodeClaimRequirements, PodMove, Reason, Replacement, Source, Step, Withdrawal,
};
pub use node_claim::{added_do_not_disrupt, node_claim};
pub use pacing::Pacing;
pub use pod::PodView;
pub use replaced::{Evicted, Shortfall};
pub use rotation::PoolRotation;
pub use steering::SteeredWorkloads;
pub use step::{Input, Next, Validated, ValidationRequest, ValidationResult, next};
pub use view::{Clearance, NodeClaimView, NodeView, ObservedState};
