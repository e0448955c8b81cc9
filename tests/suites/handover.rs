//! Tests Scale handovers, handovers that node removal starts, and real eviction clients.
//!
//! Pod availability is measured with a watch. Writes and denied evictions are counted in the API server's audit log.
//! The tests share one control plane and one Belay installation. They run in parallel, each with its own namespace and
//! nodes. Tests that uninstall Belay have their own clusters. `faults` tests leader failures in each phase of a surge,
//! and `karpenter` tests Karpenter's node termination.

mod autoscalers;
mod cordons;
mod drain;
mod evictors;
mod foreign;
mod leaving;
mod node_removal;
mod policies;
mod refused;
pub(crate) mod scene;
mod stage;
pub(crate) mod surge;
