//! Reads from and writes to the cluster.
//!
//! Data flows one way: [`watch`] → [`project`] → [`cache`], and after a decision [`apply`]. [`populate`] connects the
//! watches to the caches. [`live`] reads objects from the API server when a cache could be out of date.

pub mod apply;
pub mod cache;
pub mod client;
pub mod clock;
pub mod held_pod;
mod hold_conditions;
pub mod lease;
pub mod live;
pub mod metrics;
pub mod paging;
pub mod populate;
pub mod project;
pub mod rate;
pub mod settings;
pub mod tasks;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod watch;
