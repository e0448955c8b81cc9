//! Reads from and writes to the cluster.
//!
//! Data flows one way: [`watch`] → [`project`] → [`cache`], and after a decision [`apply`]. [`populate`] connects the
//! watches to the caches. [`live`] reads objects from the API server when a cache could be out of date.

pub mod trust;
pub mod index;
pub mod subset;
pub mod cache;
pub mod held_pod;
mod hold_conditions;
pub mod live;
pub mod populate;
pub mod project;
pub mod settings;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
