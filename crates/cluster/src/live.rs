//! Reads from the API server itself, just now: for what a cache may be too late with, or does not hold.

pub mod busy_rule;
pub mod commands;
pub mod karpenter_metrics;
pub mod pods;
pub mod probe;
pub mod schemas;
pub mod snapshot;
