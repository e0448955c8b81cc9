//! Reads from and writes to the cluster.
//!
//! Data flows one way: [`watch`] → [`project`] → [`cache`], and after a decision [`apply`]. [`populate`] connects the
//! watches to the caches. [`live`] reads objects from the API server when a cache could be out of date.

pub mod held_pod;
pub mod hold_conditions;
pub mod index;
pub mod live;
pub mod populate;
pub mod project;
pub mod rule_health;
pub mod second_cache;
pub mod settings;
pub mod subset;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod trust;

/// Number of listed objects to store before yielding the lock. A batch takes a fraction of an admission request's time.
pub const LIST_BATCH_SIZE: usize = 32;
