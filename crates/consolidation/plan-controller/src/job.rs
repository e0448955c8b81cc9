//! A planner job's time limit, and its exclusive use of the planner.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

/// A running job. Other jobs wait until it is dropped or [moves to the background](Job::move_to_background).
pub(super) struct Job {
    lock: Arc<Mutex<()>>,
    /// `None` in the background.
    guard: Option<OwnedMutexGuard<()>>,
    cancelled: CancellationToken,
    deadline: Duration,
    /// The start of the first search. Building the cluster model does not count against the deadline.
    start: Option<Instant>,
}

impl Job {
    pub(super) fn new(
        guard: OwnedMutexGuard<()>,
        cancelled: CancellationToken,
        deadline: Duration,
    ) -> Self {
        let lock = Arc::clone(OwnedMutexGuard::mutex(&guard));
        Self {
            lock,
            guard: Some(guard),
            cancelled,
            deadline,
            start: None,
        }
    }

    /// Lets other jobs start. [`Job::has_time`] then blocks while one of them runs. At least half of the deadline
    /// remains, so that a first search that always times out does not starve the second one.
    pub(super) fn move_to_background(&mut self) {
        let elapsed = self.start.map_or(Duration::ZERO, |start| start.elapsed());
        self.deadline = self.deadline.max(elapsed.saturating_add(self.deadline / 2));
        self.guard = None;
    }

    /// Returns `false` after the deadline or on cancellation. Time spent waiting for other jobs is not counted.
    pub(super) fn has_time(&mut self) -> bool {
        let start = *self.start.get_or_insert_with(Instant::now);

        let must_pause = self.guard.is_none() && self.lock.try_lock().is_err();
        if must_pause {
            let paused_at = Instant::now();
            drop(self.lock.blocking_lock());
            self.deadline = self.deadline.saturating_add(paused_at.elapsed());
        }

        !self.is_cancelled() && start.elapsed() < self.deadline
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.cancelled.is_cancelled()
    }
}
