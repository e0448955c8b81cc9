use super::*;

#[tokio::test]
async fn panic_or_early_exit_is_reported_by_name() {
    let tasks = Tasks::new(CancellationToken::new());
    drop(tasks.spawn("lasting", std::future::pending()));
    drop(tasks.spawn("panicking", async { panic!("a defect") }));
    assert_eq!(tasks.failed().await, "panicking");

    let tasks = Tasks::new(CancellationToken::new());
    drop(tasks.spawn("ending", async {}));
    assert_eq!(tasks.failed().await, "ending");
}

#[tokio::test]
async fn task_runs_on_configured_runtime() {
    let background = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let tasks = Tasks::new(CancellationToken::new()).with_runtimes(background.handle().clone(), None);
    let (tell, told) = tokio::sync::oneshot::channel();
    drop(tasks.spawn("listing", async { tell.send(std::thread::current().id()).unwrap() }));
    assert_ne!(told.await.unwrap(), std::thread::current().id());
    assert_eq!(tasks.failed().await, "listing", "an early exit on that runtime is also reported");
    background.shutdown_background();
}

#[tokio::test]
async fn bulk_task_switches_runtimes_and_stays_supervised() {
    let bulk = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let tasks = Tasks::new(CancellationToken::new()).with_runtimes(Handle::current(), Some(bulk.handle().clone()));
    let (is_bulk, here) = (Arc::new(parking_lot::Mutex::new(false)), std::thread::current().id());
    let (tell, told) = std::sync::mpsc::channel();
    let says = Arc::clone(&is_bulk);
    let task = async move {
        for is_bulk in [true, true, false, true] {
            *says.lock() = is_bulk;
            tokio::task::yield_now().await;
            tell.send(std::thread::current().id() != here).unwrap();
        }
        panic!("a defect");
    };
    drop(tasks.spawn_with_bulk("listing", task, move || *is_bulk.lock()));
    assert_eq!(tasks.failed().await, "listing");
    assert_eq!(told.try_iter().collect::<Vec<_>>(), [true, true, false, true]);
    bulk.shutdown_background();
}

#[tokio::test]
async fn exit_during_shutdown_is_not_a_failure() {
    let ending = CancellationToken::new();
    let tasks = Tasks::new(ending.clone());
    let task = tasks.spawn("ending", ending.clone().cancelled_owned());
    ending.cancel();
    task.await.unwrap();
    assert!(tasks.failed().now_or_never().is_none());
}
