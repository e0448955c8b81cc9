//! Background tasks that are missed when they end.
//!
//! A watch or a loop that ended, by a panic say, would leave a process that looks well and does nothing: a cache that
//! stands still, a leader that leads nowhere. So a task that ends before the process is told to is a failure of the
//! process, which ends too and is started anew.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};

use futures::FutureExt as _;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Lets the process' other threads go first where they want the core that this one has. On Linux each thread has a niceness of
/// its own (`setpriority(2)`).
pub fn lower_thread_priority(niceness: i32) {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(niceness) {
        tracing::debug!(%error, niceness, "a thread keeps its priority");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = niceness;
}

/// Does what may keep this thread for milliseconds. Meanwhile another one goes on with its tasks, where the runtime has others.
pub fn without_blocking<R>(work: impl FnOnce() -> R) -> R {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// Starts tasks and tells of the first that ended too early. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tasks {
    /// Cancelled when the process is told to end; then tasks may end.
    ending: CancellationToken,
    failed: CancellationToken,
    first: Arc<OnceLock<&'static str>>,
    /// Where they run; absent for the runtime of who starts one.
    runtime: Option<Handle>,
}

impl Tasks {
    /// Tasks that may end once `ending` is cancelled.
    pub fn new(ending: CancellationToken) -> Self {
        Self { ending, failed: CancellationToken::new(), first: Arc::default(), runtime: None }
    }

    /// The same, whose tasks run there.
    #[must_use]
    pub fn on(self, runtime: Handle) -> Self {
        Self { runtime: Some(runtime), ..self }
    }

    /// Starts a task.
    pub fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let tasks = self.clone();
        self.runtime.clone().unwrap_or_else(Handle::current).spawn(async move {
            // A panic is logged by its hook; here it only matters that the task is no more.
            let _ = AssertUnwindSafe(task).catch_unwind().await;
            if !tasks.ending.is_cancelled() {
                let _ = tasks.first.set(name);
                tasks.failed.cancel();
            }
        })
    }

    /// Waits until a task has ended too early; its name.
    pub async fn failed(&self) -> &'static str {
        self.failed.cancelled().await;
        self.first.get().copied().unwrap_or("unknown")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_task_that_panics_or_ends_too_early_is_told_by_name() {
        let tasks = Tasks::new(CancellationToken::new());
        drop(tasks.spawn("lasting", std::future::pending()));
        drop(tasks.spawn("panicking", async { panic!("a defect") }));
        assert_eq!(tasks.failed().await, "panicking");

        let tasks = Tasks::new(CancellationToken::new());
        drop(tasks.spawn("ending", async {}));
        assert_eq!(tasks.failed().await, "ending");
    }

    #[tokio::test]
    async fn a_task_that_keeps_its_thread_keeps_none_of_another_runtime() {
        let background = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let tasks = Tasks::new(CancellationToken::new()).on(background.handle().clone());
        let (tell, told) = tokio::sync::oneshot::channel();
        drop(tasks.spawn("listing", async { tell.send(std::thread::current().id()).unwrap() }));
        assert_ne!(told.await.unwrap(), std::thread::current().id());
        assert_eq!(tasks.failed().await, "listing", "it is missed there too");
        background.shutdown_background();
    }

    #[tokio::test]
    async fn a_task_may_end_when_the_process_does() {
        let ending = CancellationToken::new();
        let tasks = Tasks::new(ending.clone());
        let task = tasks.spawn("ending", ending.clone().cancelled_owned());
        ending.cancel();
        task.await.unwrap();
        assert!(tasks.failed().now_or_never().is_none());
    }
}
