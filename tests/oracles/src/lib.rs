//! Generated clusters, and clients for the Go programs around upstream code. The oracle tests and benchmarks share them.

#![expect(clippy::expect_used, reason = "a helper fails its test by panicking")]
#![allow(
    clippy::missing_panics_doc,
    clippy::return_self_not_must_use,
    reason = "only tests call this code"
)]

pub mod allocators;
pub mod fragmented;
pub mod karpenter;
pub mod planned;
mod recording;
pub mod snapshots;
pub mod upstream;
