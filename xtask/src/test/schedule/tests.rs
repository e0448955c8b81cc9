use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Barrier, Mutex};

use super::*;

#[test]
fn jobs_that_fit_run_concurrently_and_never_exceed_the_budget() {
    // Each job waits for a second one, so the run only ends if two run concurrently.
    let (barrier, running, max_running) = (Barrier::new(2), AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || {
        max_running.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst);
        barrier.wait();
        running.fetch_sub(1, SeqCst);
        true
    };
    assert!(run((0..6).map(|_| Job { load: 40, run: Box::new(work) }).collect(), 100, false));
    assert_eq!(max_running.into_inner(), 2);
}

#[test]
fn failure_stops_later_jobs_unless_keep_going_is_set() {
    for (keep_going, panics, expected) in
        [(false, false, &[0, 1][..]), (true, false, &[0, 1, 2]), (false, true, &[0, 1])]
    {
        let started = &Mutex::new(Vec::new());
        let job = |index| {
            let work = move || {
                started.lock().unwrap().push(index);
                assert!(index != 1 || !panics);
                index != 1
            };
            Job { load: 300, run: Box::new(work) }
        };
        assert!(!run((0..3).map(job).collect(), 200, keep_going));
        assert_eq!(*started.lock().unwrap(), expected);
    }
}
