//! Which devices a pod's ResourceClaims are given: dynamic resource allocation as kube-scheduler does it
//! (`k8s.io/dynamic-resource-allocation/structured`).
//!
//! A [`Catalog`] holds what does not hang on a node: classes, claims and selectors. An [`Inventory`] holds the devices of
//! some nodes, a [`Usage`] which of them are taken. [`Inventory::allocate`] answers for one pod on one node.
//!
//! It picks the very devices that kube-scheduler picks, but for these cases:
//!
//! - Admin access takes no shared counters and needs none (kubernetes/kubernetes#140729).
//! - Pools are always tried by name. With the default gates of 1.35 and before, kube-scheduler's order is left to chance.
//! - A pool is judged as a whole, as the API describes it: only its newest generation counts, and it is incomplete or invalid
//!   for all its nodes. kube-scheduler looks no further than a node's own slices if these are as many as they say.
//! - A selector that does not compile is a fault of its claim, also where no device would be asked by it.
//! - Derived attributes and compatibility groups are treated as with their gates off.

mod allocate;
mod allocation;
mod capacity;
mod catalog;
mod cel;
mod claim;
mod explain;
mod failing;
mod features;
mod inventory;
mod kinds;
mod places;
mod pools;
mod search;
mod selectors;
mod usage;

pub use allocate::Refusal;
pub use allocation::{Allocated, Allocation, Reach};
pub use catalog::{Catalog, Spec};
pub use claim::Fault;
pub use features::Features;
pub use inventory::{DeviceId, DeviceInfo, Inventory, Selected, UnusablePool};
pub use pools::Unusable;
pub use usage::Usage;

#[cfg(test)]
mod tests;
