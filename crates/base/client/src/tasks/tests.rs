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
    let background = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .build()
        .unwrap();
    let tasks =
        Tasks::new(CancellationToken::new()).with_runtimes(background.handle().clone(), None);
    let (sender, receiver) = tokio::sync::oneshot::channel();
    drop(tasks.spawn("listing", async {
        sender.send(std::thread::current().id()).unwrap();
    }));
    assert_ne!(receiver.await.unwrap(), std::thread::current().id());
    assert_eq!(
        tasks.failed().await,
        "listing",
        "an early exit on that runtime is also reported"
    );
    background.shutdown_background();
}

#[tokio::test]
async fn bulk_task_switches_runtimes_and_stays_supervised() {
    let bulk = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .build()
        .unwrap();
    let tasks = Tasks::new(CancellationToken::new())
        .with_runtimes(Handle::current(), Some(bulk.handle().clone()));
    let (is_bulk, test_thread) = (
        Arc::new(parking_lot::Mutex::new(false)),
        std::thread::current().id(),
    );
    let (sender, receiver) = std::sync::mpsc::channel();
    let bulk_flag = Arc::clone(&is_bulk);
    let task = async move {
        for is_bulk in [true, true, false, true] {
            *bulk_flag.lock() = is_bulk;
            tokio::task::yield_now().await;
            sender
                .send(std::thread::current().id() != test_thread)
                .unwrap();
        }
        panic!("a defect");
    };
    drop(tasks.spawn_with_bulk("listing", task, move || *is_bulk.lock()));
    assert_eq!(tasks.failed().await, "listing");
    assert_eq!(
        receiver.try_iter().collect::<Vec<_>>(),
        [true, true, false, true]
    );
    bulk.shutdown_background();
}

#[tokio::test]
async fn exit_during_shutdown_is_not_a_failure() {
    let shutdown = CancellationToken::new();
    let tasks = Tasks::new(shutdown.clone());
    let task = tasks.spawn("ending", shutdown.clone().cancelled_owned());
    shutdown.cancel();
    task.await.unwrap();
    assert!(tasks.failed().now_or_never().is_none());
}
