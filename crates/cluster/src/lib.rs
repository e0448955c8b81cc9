//! Input from and output to the cluster, a folder a step: [`watch`] → [`project`] → [`cache`], and after a decision [`apply`].
//! [`live`] reads what no cache may be trusted with.

pub mod apply;
pub mod cache;
pub mod client;
pub mod clock;
pub mod lease;
pub mod live;
pub mod project;
pub mod watch;
