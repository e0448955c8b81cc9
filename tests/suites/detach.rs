//! Tests Detach handovers, the methods that `Auto` falls back to, and holds that end because waiting cannot help.
//!
//! The tests share one Belay installation, whose writes are limited by its admission policies.

mod auto;
mod backoff;
mod blocked;
mod drains;
mod ends;
pub(crate) mod gitops;
mod pinned;
pub(crate) mod stage;
