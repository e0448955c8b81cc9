//! Dynamic Resource Allocation (DRA): selects the devices for a pod's ResourceClaims, as kube-scheduler does
//! (`k8s.io/dynamic-resource-allocation/structured`).
//!
//! A [`Catalog`] stores what is independent of nodes: DeviceClasses, claims and selectors. An [`Inventory`] stores the
//! devices of a set of nodes, and a [`Usage`] tracks which are allocated. [`Inventory::allocate`] allocates devices for
//! one pod on one node.
//!
//! The allocator selects the same devices as kube-scheduler, with these exceptions:
//!
//! - Admin access neither consumes nor requires shared counters (kubernetes/kubernetes#140729).
//! - Pools are always tried in name order. With the default feature gates of Kubernetes 1.35 and earlier,
//!   kube-scheduler's order is random.
//! - A pool is validated as a whole, as the API specifies: only its newest generation is used, and an incomplete or
//!   invalid pool is unusable on all its nodes. kube-scheduler checks only a node's own slices if their number matches
//!   `resourceSliceCount`.
//! - A selector that does not compile makes its claim invalid, even if it would not be evaluated for any device.
//! - Derived attributes make a claim invalid, and compatibility groups make a pool invalid.
//! - The search stops at a limit on its steps and on a pod's devices ([`AllocationError::is_limit_reached`]).
//!
//! This crate is pure: it has no client, runtime, clock or randomness. It may depend only on `base/`.

mod allocate;
mod allocation;
mod capacity;
mod catalog;
mod cel;
mod claim;
mod consumption;
mod explain;
mod failing;
mod features;
mod inventory;
mod node_access;
mod pool_error;
mod pools;
mod query;
mod search;
mod selectors;
mod usage;

pub use allocation::{Allocated, Allocation, Reach};
pub use catalog::{Catalog, ClaimSpecId};
pub use claim::ClaimError;
pub use features::Features;
pub use inventory::{DeviceId, DeviceInfo, Inventory, Selected, UnusablePool};
pub use pool_error::PoolError;
pub use query::AllocationError;
pub use usage::Usage;

#[cfg(test)]
mod tests;
