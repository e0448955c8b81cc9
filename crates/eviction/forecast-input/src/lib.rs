//! Reads a cluster for the CLI's commands, and applies the webhook's decisions to it.
//!
//! [`input`] reads a live cluster, and prepares any cluster for the simulation. [`forecast`] and [`explain`] combine
//! the objects with the decisions of `belay_holds` and with the simulation. Nothing here writes to a cluster.

pub mod drain_plan;
pub mod eviction;
pub mod forecast;
pub mod forecaster;
pub mod pre_pull_pod;
pub mod related;
