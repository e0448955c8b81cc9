use super::*;

fn start(lock: &Arc<Mutex<()>>, cancelled: &CancellationToken, deadline: Duration) -> Job {
    Job::new(
        Arc::clone(lock).try_lock_owned().unwrap(),
        cancelled.clone(),
        deadline,
    )
}

#[test]
fn background_job_lets_another_job_start_and_resumes_after_it() {
    let (lock, cancelled) = (Arc::default(), CancellationToken::new());
    let mut job = start(&lock, &cancelled, Duration::from_hours(1));
    assert!(job.has_time() && lock.try_lock().is_err());
    job.move_to_background();
    let other = start(&lock, &CancellationToken::new(), Duration::from_hours(1));
    assert!(std::thread::scope(|scope| {
        let resumed = scope.spawn(|| job.has_time());
        drop(other);
        resumed.join().unwrap()
    }));
    cancelled.cancel();
    assert!(!job.has_time());
}

#[test]
fn background_search_has_time_after_the_first_search_timed_out() {
    let mut job = start(
        &Arc::default(),
        &CancellationToken::new(),
        Duration::from_secs(2),
    );
    job.start = Instant::now().checked_sub(Duration::from_secs(5));
    assert!(!job.has_time());
    job.move_to_background();
    assert!(job.deadline >= Duration::from_secs(6), "{:?}", job.deadline);
}
