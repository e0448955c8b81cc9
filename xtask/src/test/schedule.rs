//! Runs jobs concurrently, within a CPU budget.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;

/// A piece of work, and its average CPU use in percent of one core.
pub(super) struct Job<'a> {
    pub(super) load: usize,
    /// Returns whether the job passed.
    pub(super) run: Box<dyn FnOnce() -> bool + Send + 'a>,
}

/// Runs the jobs, and returns whether all passed.
///
/// Whenever a job ends, the first waiting jobs that fit into the budget start. A job that exceeds the whole budget runs
/// alone. After a failure no further job starts, unless `keep_going` is set.
pub(super) fn run(mut waiting: Vec<Job<'_>>, budget: usize, keep_going: bool) -> bool {
    let (sender, results) = mpsc::channel();
    let (mut running, mut load, mut all_passed) = (0, 0, true);
    std::thread::scope(|scope| {
        loop {
            while (all_passed || keep_going)
                && let Some(next) = waiting.iter().position(|job| load == 0 || load + job.load <= budget)
            {
                let (job, job_sender) = (waiting.remove(next), sender.clone());
                (running, load) = (running + 1, load + job.load);
                // A job that panics must still report back, or this loop would wait forever.
                scope.spawn(move || {
                    job_sender.send((job.load, catch_unwind(AssertUnwindSafe(job.run)).unwrap_or(false)))
                });
            }
            let Some((freed, passed)) = (running > 0).then(|| results.recv().ok()).flatten() else { break };
            (running, load) = (running - 1, load - freed);
            all_passed &= passed;
        }
    });
    all_passed
}

#[cfg(test)]
mod tests;
