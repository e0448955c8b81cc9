//! The cache from which evictions are decided.
//!
//! Data flows one way: [`populate`] starts the watches, [`project`] reduces each object to a view, and the [`index`]
//! stores the views. [`live`] reads from the API server if the cache could be out of date.
//!
//! This crate never modifies an object. It may depend on `base/`, the configuration and the decisions about evictions.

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
