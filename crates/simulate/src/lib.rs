//! Scheduling and consolidation of a cluster, in numbers.
//!
//! A [`objects`] list goes in; what comes out says which nodes could go, and why not the others. Like `belay-decide` this is
//! pure: no client, no runtime, no clock, no randomness, and the same input gives the same output.

mod builder;
mod cluster;
pub mod devices;
pub mod fit;
mod fresh;
mod ids;
mod karpenter_metrics;
mod names;
mod node_set;
mod not_found;
pub mod objects;
mod picture;
pub mod plan;
mod quantity;
mod reason;
mod schedule;
mod simulation;
pub mod template;
mod unread;
mod version;

#[cfg(test)]
mod testing;

pub use builder::Builder;
pub use cluster::{Cluster, Options, Preferences};
pub use fresh::{InstanceType, Offering};
pub use karpenter_metrics::{KarpenterFailures, KarpenterMetrics, ReportedOffering, ReportedType};
pub use picture::{Amounts, NodePicture, PodPicture};
pub use quantity::{ParseQuantityError, Quantity};
pub use reason::Reason;
pub use version::KubernetesVersion;
