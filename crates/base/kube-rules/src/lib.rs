//! Kubernetes vocabulary shared by `belay-holds` and `belay-scheduler`: plain data types, and rules of other
//! components that both crates evaluate.
//!
//! This crate depends on neither of them. Like them, it uses no client, runtime, clock or randomness.

pub mod annotations;
pub mod api_versions;
pub mod do_not_disrupt;
pub mod drainability;
pub mod duration;
pub mod eviction;
mod int_or_percent;
pub mod labels;
pub mod managers;
mod moment;
pub mod names;
pub mod node_group;
pub mod node_pool;
pub mod object;
pub mod operators;
pub mod phase;
pub mod pod_disruption_budget;
pub mod pre_stop;
pub mod quorum;
pub mod scale_down;
pub mod taints;
pub mod workload;

pub use int_or_percent::IntOrPercent;
pub use moment::Moment;
pub use phase::PodPhase;
