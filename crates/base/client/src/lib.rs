pub mod call;
pub mod clock;
pub mod connection;
pub mod lease;
pub mod paging;
pub mod rate;
pub mod tasks;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod watch;
