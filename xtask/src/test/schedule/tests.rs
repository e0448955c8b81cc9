use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Barrier, Mutex};

use super::*;

/// A machine that always or never has capacity.
struct Fixed(bool);

impl Capacity for Fixed {
    fn is_available(&mut self) -> bool {
        self.0
    }

    fn job_started(&mut self) {}
}

#[test]
fn jobs_that_fit_run_concurrently_and_never_exceed_the_limit() {
    let limits = Limits {
        unmeasured: 80,
        maximum: 120,
    };
    for (load, is_available, expected) in
        [(40, false, 2), (40, true, 3), (300, true, 1), (0, false, 6)]
    {
        // Each job waits for the others, so the run only ends if the expected number run concurrently.
        let (barrier, running, max_running) = (
            Barrier::new(expected),
            AtomicUsize::new(0),
            AtomicUsize::new(0),
        );
        let work = || {
            max_running.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst);
            barrier.wait();
            running.fetch_sub(1, SeqCst);
            true
        };
        assert!(run(
            (0..6)
                .map(|_| Job {
                    load,
                    run: Box::new(work)
                })
                .collect(),
            limits,
            &mut Fixed(is_available),
            false
        ));
        assert_eq!(max_running.into_inner(), expected);
    }
}

#[test]
fn failure_stops_later_jobs_unless_keep_going_is_set() {
    for (keep_going, panics, expected) in [
        (false, false, &[0, 1][..]),
        (true, false, &[0, 1, 2]),
        (false, true, &[0, 1]),
    ] {
        let started = &Mutex::new(Vec::new());
        let job = |index| {
            let work = move || {
                started.lock().unwrap().push(index);
                assert!(index != 1 || !panics);
                index != 1
            };
            Job {
                load: 300,
                run: Box::new(work),
            }
        };
        assert!(!run(
            (0..3).map(job).collect(),
            Limits::fixed(2),
            &mut Fixed(true),
            keep_going
        ));
        assert_eq!(*started.lock().unwrap(), expected);
    }
}
