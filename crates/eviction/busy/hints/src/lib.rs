//! Sets hints, such as `safe-to-evict`, on the pods that busy rules select. The [`handler`] adds them to a new pod, and
//! the [`controller`] keeps them current.
//!
//! This crate may depend on `base/` and `eviction/`. Only the binary depends on it.

pub mod controller;
pub mod handler;
