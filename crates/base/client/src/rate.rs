//! A token bucket, which allows bursts of writes but limits their long-term rate.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// The capacity of a bucket, as the time in which it fills.
const BURST_SECONDS: f64 = 2.0;

/// A fair token bucket: waiters are served in FIFO order.
#[derive(Debug)]
pub struct TokenBucket {
    per_second: f64,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    tokens: f64,
    last_refill: Instant,
}

impl TokenBucket {
    /// Creates a full bucket.
    pub fn new(per_second: u32) -> Self {
        let per_second = f64::from(per_second.max(1));
        Self {
            per_second,
            state: Mutex::new(State {
                tokens: per_second * BURST_SECONDS,
                last_refill: Instant::now(),
            }),
        }
    }

    /// Takes a token, and waits if none is available.
    pub async fn take(&self) {
        // The lock is held while waiting, because its queue is what orders the waiters.
        let mut state = self.state.lock().await;
        loop {
            let now = Instant::now();
            let gained = now.duration_since(state.last_refill).as_secs_f64() * self.per_second;
            state.tokens = (state.tokens + gained).min(self.per_second * BURST_SECONDS);
            state.last_refill = now;

            if state.tokens >= 1.0 {
                state.tokens -= 1.0;
                return;
            }

            let seconds_to_next_token = (1.0 - state.tokens) / self.per_second;
            tokio::time::sleep(Duration::from_secs_f64(seconds_to_next_token)).await;
        }
    }
}

#[cfg(test)]
mod tests;
