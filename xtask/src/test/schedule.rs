//! Runs jobs concurrently, as far as the machine has CPU time for them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;
use std::time::Duration;

/// The load of a job that keeps one core busy.
pub(super) const CORE: usize = 100;

/// How often the capacity is checked while no job ends.
const POLL: Duration = Duration::from_secs(1);

/// A piece of work, and its average CPU use in percent of one core.
pub(super) struct Job<'a> {
    pub(super) load: usize,
    /// Returns whether the job passed.
    pub(super) run: Box<dyn FnOnce() -> bool + Send + 'a>,
}

/// Limits for the sum of the loads of the running jobs.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Up to this sum, a job starts without a measurement.
    unmeasured: usize,
    /// Up to this sum, a job starts if the machine has capacity. Without it, too many suites would start while the
    /// running ones wait for a timer.
    maximum: usize,
}

impl Limits {
    /// Returns the limits for jobs whose load is known exactly.
    pub(super) fn fixed(cores: usize) -> Self {
        Self {
            unmeasured: cores * CORE,
            maximum: cores * CORE,
        }
    }

    /// Returns the limits for suites, whose load varies with time and with the machine's speed.
    pub(super) fn measured(cores: usize) -> Self {
        Self {
            unmeasured: cores * CORE / 2,
            maximum: cores * CORE * 9 / 8,
        }
    }
}

/// Reports whether the machine has CPU time for another job.
pub(super) trait Capacity {
    fn is_available(&mut self) -> bool;

    /// Discards the measurements so far, because they do not include the new job.
    fn job_started(&mut self);
}

/// Runs the jobs, and returns whether all passed.
///
/// The first waiting job that fits within the limits starts. A job that exceeds them runs alone, and a job without a
/// load starts immediately. After a failure no further job starts, unless `keep_going` is set.
pub(super) fn run(
    mut waiting: Vec<Job<'_>>,
    limits: Limits,
    capacity: &mut impl Capacity,
    keep_going: bool,
) -> bool {
    let (sender, results) = mpsc::channel();
    let (mut running, mut load, mut all_passed) = (0, 0, true);
    std::thread::scope(|scope| {
        loop {
            while (all_passed || keep_going)
                && let limit = if capacity.is_available() {
                    limits.maximum
                } else {
                    limits.unmeasured
                }
                && let Some(next) = waiting
                    .iter()
                    .position(|job| load == 0 || job.load == 0 || load + job.load <= limit)
            {
                let (job, job_sender) = (waiting.remove(next), sender.clone());
                (running, load) = (running + 1, load + job.load);
                capacity.job_started();
                // A job that panics must still report back, or this loop would wait forever.
                scope.spawn(move || {
                    job_sender.send((
                        job.load,
                        catch_unwind(AssertUnwindSafe(job.run)).unwrap_or(false),
                    ))
                });
            }
            if running == 0 {
                break;
            }
            if let Ok((freed, passed)) = results.recv_timeout(POLL) {
                (running, load) = (running - 1, load - freed);
                all_passed &= passed;
            }
        }
    });
    all_passed
}

#[cfg(test)]
mod tests;
