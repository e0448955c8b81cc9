//! Known eviction clients and how long each one retries.
//!
//! A hold only helps while the client retries. A job can run for hours, but Cluster Autoscaler gives up on a pod after
//! two minutes. Belay reports such a mismatch to the client and in an Event. One table lists the behavior of each
//! client and the source of that information. The webhook, `belay explain` and `belay forecast` all read it.
//!
//! The user name is the only field of an AdmissionReview that identifies the client, because the `User-Agent` is the
//! API server's. Service accounts are matched by name: the namespace varies, and Helm can add the release name as a
//! prefix. Some clients run as an ordinary user (kubectl, Cluster API) or as an undocumented user (AKS and GKE
//! upgrades). The table describes them, but they are never matched, because a guess would put wrong limits in messages.
//! If the user is unknown, a client's taint on the node identifies it ([`identify`]).

mod client;
mod evictor;
pub mod pace;
mod recognize;
mod table;

pub use client::EvictionClient;
pub use evictor::{
    Cordons, DrainStrategy, Evictor, Predictor, RetryLimit, ScaleUpExemption, StuckPods, Upgrade,
    User, format_duration,
};
pub use recognize::{identify, recognize};
pub(crate) use table::AKS_NODE_TERMINATION_HANDLER;
pub use table::{AWS_NODE_TERMINATION_HANDLER, CLUSTER_AUTOSCALER, KARPENTER};

/// Returns all known eviction clients, in a fixed order.
pub fn known() -> &'static [Evictor] {
    table::KNOWN
}

/// Returns the known eviction client with this display name.
pub fn named(name: &str) -> Option<&'static Evictor> {
    known().iter().find(|evictor| evictor.name == name)
}

#[cfg(test)]
mod tests;
