//! Kubernetes vocabulary, and the rules of other components that Belay evaluates: evictions, scale-downs and operators.
//!
//! This crate is pure: it has no client, runtime, clock or randomness. It depends on no other crate of Belay.

pub mod annotations;
pub mod api_versions;
pub mod do_not_disrupt;
pub mod drainability;
pub mod duration;
pub mod eviction;
mod int_or_percent;
pub mod jobs;
pub mod labels;
pub mod managers;
mod moment;
pub mod names;
pub mod node_group;
pub mod node_pool;
pub mod notice_periods;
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
