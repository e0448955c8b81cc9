//! The only place where the harness reads the wall clock, which it needs for timestamps in Kubernetes objects.
//!
//! Durations are measured with `Instant` everywhere else.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};

/// Returns the wall-clock time at full precision.
#[expect(
    clippy::disallowed_methods,
    reason = "the simulated kubelets write real timestamps"
)]
pub fn now() -> Timestamp {
    Timestamp::now()
}

/// Returns the wall-clock time as a Kubernetes `Time`, truncated to seconds.
pub fn time() -> Time {
    let now = now();
    Time(Timestamp::from_second(now.as_second()).unwrap_or(now))
}

/// Returns the wall-clock time as a Kubernetes `MicroTime`, which Leases use.
pub fn micro_time() -> MicroTime {
    MicroTime(now())
}
