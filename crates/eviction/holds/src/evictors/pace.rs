//! Detects eviction clients that retry without a delay, and tells them to back off.
//!
//! Since 0.35, the drain library only waits between retries if its caller sets `EvictErrorRetryDelay` (`k8s.io/kubectl`
//! `pkg/drain/drain.go`). kured does not set it, and other clients will be affected when they update the library.
//! `retryAfterSeconds` makes client-go wait instead, up to ten times per call (`rest/with_retry.go`). Clients that
//! already wait do not receive it, because each of their calls would block silently for almost a minute.

use std::time::Duration;

use super::recognize::recognize;
use super::table::KURED;
use crate::time::{CLIENT_RETRY, COMPONENT_WAIT, TICK};

/// More consecutive rapid retries than exponential backoff produces. Karpenter's backoff doubles from 100 ms.
const RAPID_RETRY_THRESHOLD: u8 = 10;

/// The retry rate of one eviction client for one pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Uptime at the client's last request.
    pub last: Duration,
    rapid_retries: u8,
}

impl Pace {
    /// Returns the state after another request at uptime `now`.
    pub fn after(previous: Option<Self>, now: Duration) -> Self {
        Self {
            last: now,
            rapid_retries: previous.map_or(0, |previous| previous.rapid_retries_at(now)),
        }
    }

    fn rapid_retries_at(self, now: Duration) -> u8 {
        let interval = now.saturating_sub(self.last);
        // Without a delay, client-go's rate limit allows two or three requests per second.
        if interval < TICK.unsigned_abs() {
            self.rapid_retries.saturating_add(1)
        } else if interval < COMPONENT_WAIT.unsigned_abs() && self.is_rapid() {
            // The client may be waiting only because of `retryAfterSeconds`, so it must keep receiving it.
            self.rapid_retries
        } else {
            0
        }
    }

    fn is_rapid(self) -> bool {
        self.rapid_retries >= RAPID_RETRY_THRESHOLD
    }

    /// Returns the `retryAfterSeconds` to include in a denial for this user.
    pub fn retry_after_seconds(self, user: &str) -> Option<i32> {
        let needs_delay = self.is_rapid() || recognize(user) == Some(&KURED);
        needs_delay.then_some(CLIENT_RETRY.as_secs() as i32)
    }
}

#[cfg(test)]
mod tests;
