//! Evictors that ask again without a pause, and are told to make one.
//!
//! Since 0.35 the drain library pauses only where its user says for how long (`k8s.io/kubectl` `pkg/drain/drain.go`,
//! `EvictErrorRetryDelay`). kured does not, and others will follow with their next library. `retryAfterSeconds` has
//! client-go pause for them, ten times within one call (`rest/with_retry.go`). Who pauses by itself is not told to: its
//! calls would hang for most of a minute without a word.

use std::time::Duration;

use super::{KURED, recognise};

/// As long as kubectl pauses.
const RETRY_AFTER_SECONDS: i32 = 5;

/// A request so soon after the last one came without a pause: client-go's own limit lets two or three through a second.
const NO_PAUSE: Duration = Duration::from_secs(1);

/// So many in a row are more than a back-off that begins short makes: Karpenter's doubles from 100 ms.
const IN_A_ROW: u8 = 10;

/// So long without a request is more than it was told to wait: whoever asks now begins anew.
const GONE: Duration = Duration::from_secs(30);

/// How one evictor has been asking for one pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// Uptime at its last request.
    pub last: Duration,
    hasty: u8,
}

impl Pace {
    /// With one more request, at this uptime.
    pub fn after(before: Option<Self>, now: Duration) -> Self {
        let hasty = before.map_or(0, |before| match now.saturating_sub(before.last) {
            pause if pause < NO_PAUSE => before.hasty.saturating_add(1),
            pause if pause < GONE && before.hasty >= IN_A_ROW => before.hasty,
            _ => 0,
        });
        Self { last: now, hasty }
    }

    /// `retryAfterSeconds` of a refusal to this user.
    pub fn retry_after_seconds(self, user: &str) -> Option<i32> {
        (self.hasty >= IN_A_ROW || recognise(user) == Some(&KURED)).then_some(RETRY_AFTER_SECONDS)
    }
}

#[cfg(test)]
mod tests;
