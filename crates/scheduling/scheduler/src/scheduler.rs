//! Places pods on nodes, by the rules of kube-scheduler and of the autoscalers.
//!
//! From the bottom up:
//!
//! 1. `rules` and `level`: whose rules apply, and a pod's constraints at each stage of relaxation.
//! 2. `state`: what the pods use on each node. Only this module changes that.
//! 3. `filters`: whether a node accepts a pod, with one module for each rule.
//! 4. `preempt`: which pods must leave a node so that the filters accept it.
//! 5. The policies that choose pods and nodes: `simulator`, `replay` and `scale_down` remove nodes, `pending` places
//!    pending pods, and `drain` places replacements.

mod drain;
mod filters;
mod level;
mod limits;
mod pending;
mod preempt;
mod ranking;
mod replay;
mod rules;
mod scale_down;
mod simulator;
mod state;

pub use drain::Obstacle;
pub(crate) use drain::{InitialState, Placer};
pub(crate) use filters::daemon_refusal;
pub use filters::{Filter, NewNodeError, PodRequirements, tolerates_all};
pub use level::{Level, levels, required as required_level};
pub use limits::{Destinations, Isolation, PlacementLimits, Search};
pub(crate) use pending::{Assignment, PlacementKey, PoolRefusal, Scheduler};
pub(crate) use preempt::Preemption;
pub use replay::Replay;
pub use scale_down::{ScaleDown, Stranded};
pub use simulator::{Attempt, Cause, Failure, Fit, Simulator};
pub(crate) use state::Grant;
pub use state::Place;
