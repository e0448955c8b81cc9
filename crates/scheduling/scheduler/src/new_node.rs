//! Predicts new nodes: their instance types, their DaemonSet and static pods, and their price.

mod candidate;
mod input;
mod node_group;
mod node_pool;
mod offers;
pub mod output;
pub(crate) mod predictor;
pub mod price;
pub(crate) mod published;
pub(crate) mod reference_node;
pub(crate) mod unpredictable;
pub(crate) mod varying_labels;

pub(crate) use candidate::{ClaimingPod, satisfies_min_values};
pub use candidate::{LimitUsage, NewNode, host_name, too_few_known_types};
pub(crate) use input::{DaemonPod, DeviceObjects, PredictorInput};
