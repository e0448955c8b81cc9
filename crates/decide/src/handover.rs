//! Handover: making the victim's replacement serve before the victim goes.
//!
//! [`situation`] reads where a workload stands with respect to one victim; the webhook answers from it and the
//! controller acts on it. [`reconcile`] is the controller's step: holds and workload in, actions out.

mod held;
mod hold_status;
mod leaving;
pub mod live;
pub mod plan;
pub mod reconcile;
mod restart;
mod revisions;
pub mod scale;
pub mod situation;
#[cfg(test)]
mod tests;

pub use self::plan::{HandoverRules, Plan};
pub use leaving::has_begun;
pub use live::LivePod;
pub use reconcile::reconcile;
pub use situation::{Situation, Workload, situation};
