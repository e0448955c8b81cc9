//! The durations that several rules share, and arithmetic on timestamps that cannot fail.
//!
//! A rule that waits for one of these causes uses its duration, and defines no new one.

use jiff::{SignedDuration, Timestamp};

/// The API truncates times to whole seconds. It is also the shortest pause between two attempts.
pub const TICK: SignedDuration = SignedDuration::from_secs(1);

/// How far apart the clocks or the caches of two healthy components can be.
pub const SKEW: SignedDuration = SignedDuration::from_secs(2);

/// How long proxies and controllers need to act on a change of a pod. In measurements, proxies removed an endpoint
/// within this time.
pub const PROPAGATION: SignedDuration = SignedDuration::from_secs(3);

/// The pause between two eviction requests of kubectl, and of most other clients.
pub const CLIENT_RETRY: SignedDuration = SignedDuration::from_secs(5);

/// How often Belay reads or requests again what no watch reports, such as Events and a budget's consent.
pub const POLL_INTERVAL: SignedDuration = SignedDuration::from_secs(15);

/// How long one component waits for another that may be restarting. It covers a change of the leader, a restart of the
/// API server, a watch that reconnects, and the pause of the slowest known eviction client.
pub const COMPONENT_WAIT: SignedDuration = SignedDuration::from_secs(30);

/// How long a handover can stand still. Karpenter and Cluster Autoscaler decide within 10 to 30 seconds, and a
/// HorizontalPodAutoscaler syncs every 15 seconds.
pub const STALL_WAIT: SignedDuration = SignedDuration::from_mins(1);

/// The longest ordinary startup. A pod that needs longer is more likely stuck, for example on an image pull or a lock.
pub const LONGEST_STARTUP: SignedDuration = SignedDuration::from_mins(5);

/// Adds a duration to a time. A negative duration gives an earlier time.
pub fn later(time: Timestamp, duration: SignedDuration) -> Timestamp {
    time.saturating_add(duration).unwrap_or(Timestamp::MAX)
}

/// Returns the earlier of two times. `None` means never.
pub fn earlier(one: Option<Timestamp>, other: Option<Timestamp>) -> Option<Timestamp> {
    one.into_iter().chain(other).min()
}

/// Truncates a time to whole seconds, as the API does.
pub fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}
