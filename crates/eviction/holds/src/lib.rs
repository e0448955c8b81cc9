//! The decisions about holds and handovers, as pure functions of the observed cluster state.
//!
//! This crate uses no client, runtime, clock or randomness. Callers project API objects into small [`view`]s and pass
//! in the time. They receive an admission response (for the webhook) or a list of [`action::Action`]s (for the
//! controller). The same input always gives the same output, so the rules can be tested with tables and properties.
//!
//! For an eviction, [`eviction::decide`] computes the response from the views. The recorded hold wakes the controller,
//! and [`handover::reconcile()`] returns the writes.
//!
//! This crate may depend only on `belay-annotations`, `belay-kube-rules`, `belay-messages` and `belay-probe`.

pub mod action;
pub mod answer;
pub mod client_order;
pub mod eviction;
pub mod evictors;
pub mod handover;
pub mod history;
pub mod hold;
pub mod leaves_last;
pub mod new_pod;
pub mod node_affinity;
pub mod node_removal;
pub mod operation;
pub mod own_replica;
pub mod pinned;
pub mod policy;
pub mod policy_status;
pub mod pre_stop;
pub mod request_series;
pub mod time;
pub mod topology_spread;
pub mod view;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
