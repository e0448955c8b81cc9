//! What decisions and the simulation both know of Kubernetes: plain data types, and rules of other programs that each of
//! them asks about.
//!
//! It knows neither of the two, and like them no client, no runtime, no clock and no randomness.

pub mod annotations;
pub mod do_not_disrupt;
pub mod duration;
pub mod labels;
pub mod names;
pub mod node_pool;
pub mod phase;
pub mod pod_disruption_budget;
pub mod taints;

pub use phase::PodPhase;
