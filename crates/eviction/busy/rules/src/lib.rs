//! Busy rules, which protect a pod from removal while it runs a job.
//!
//! A [`Rule`] specifies which objects show what a pod is doing, and [`evaluate_state`] computes the pod's state from
//! them. The state determines two things:
//!
//! - The pod's [`hints`], which are labels and annotations that other systems read. [`create::first_hints`] sets them
//!   when the pod is created, and [`reconcile`](reconcile::reconcile) keeps them up to date.
//! - The response to an eviction request ([`eviction::decide`]), for eviction clients that do not read hints.
//!
//! A *recovery rule* ([`WaitFor`]) protects a ready pod while other pods or volumes recover. It only holds evictions.
//! So do the two rules of the [`default_policy`].
//!
//! This crate is pure: it has no client, runtime, clock or randomness. It may depend on `belay-holds` and its
//! dependencies.

pub mod create;
pub mod default_policy;
mod describe;
pub mod eviction;
mod evictor_timeout;
pub mod expression;
pub mod fields;
pub mod hints;
pub mod members;
mod node_drain;
mod objects;
pub mod reconcile;
mod rule;
mod state;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
pub mod turns;
mod verdict;

pub use describe::describe_state;
pub use expression::Related;
pub use fields::Fields;
pub use objects::{BusyPod, ControllerRef, Owner, OwnerLookup, Waiting};
pub use rule::{
    AutoscalerHint, DEFAULT_POLICY, HintSwitches, MAX_BUSY_LIMIT, OnBusy, OnIdle, OnUnknown,
    OwnerRule, RelatedRule, Rule, RuleError, RuleSpec, State, WaitFor,
};
pub use state::{StateInputs, evaluate_state, is_exempt};
pub use verdict::{StateReason, Verdict};
