//! Predicts new nodes: their instance types, their DaemonSet and static pods, and their price.

pub(crate) mod carried;
mod input;
mod instance_type;
pub(crate) mod model;
mod new_claims;
mod new_node;
mod node_group;
mod node_pool;
mod offers;
pub(crate) mod price;
pub(crate) mod published;
pub(crate) mod unpredictable;
pub(crate) mod words;

pub(crate) use input::{DeviceObjects, PredictorInput};
pub use instance_type::{InstanceType, Offering};
pub(crate) use new_claims::ClaimingPod;
pub(crate) use new_node::{Launched, NewNode, PodRequirements, Refusal, host_name};
