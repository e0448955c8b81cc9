//! Nodes that do not exist yet: what they could be, and what they would cost.

mod instance_type;
mod new_node;
mod offers;
pub(crate) mod price;
pub(crate) mod requirement;

pub use instance_type::{InstanceType, Offering};
pub(crate) use new_node::{Asked, NewNode, Refusal, host_name};
pub(crate) use offers::{Maker, Offer, Offers, Type};
pub(crate) use requirement::{Requirement, Requirements};
