//! Background tasks that are missed when they end.
//!
//! A watch or a loop that ended, by a panic say, would leave a process that looks well and does nothing: a cache that
//! stands still, a leader that leads nowhere. So a task that ends before the process is told to is a failure of the
//! process, which ends too and is started anew.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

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
    /// Where they run while they have much to do that is not urgent; absent for the same.
    bulk: Option<Handle>,
}

impl Tasks {
    /// Tasks that may end once `ending` is cancelled.
    pub fn new(ending: CancellationToken) -> Self {
        Self { ending, failed: CancellationToken::new(), first: Arc::default(), runtime: None, bulk: None }
    }

    /// The same, whose tasks run there, and on `bulk` [while they say so](Self::spawn_with_bulk).
    #[must_use]
    pub fn on(self, runtime: Handle, bulk: Option<Handle>) -> Self {
        Self { runtime: Some(runtime), bulk, ..self }
    }

    /// Starts a task that changes to the runtime for bulk work and back, whenever it waits and `is_bulk` has changed.
    pub fn spawn_with_bulk(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
        is_bulk: impl Fn() -> bool + Clone + Send + 'static,
    ) -> JoinHandle<()> {
        let Some(bulk) = self.bulk.clone() else { return self.spawn(name, task) };
        self.spawn(name, async move {
            let mut task = Box::pin(task);
            while let Some(going_on) = run_until(task, is_bulk.clone()).await {
                let is_bulk = is_bulk.clone();
                let Ok(Some(back)) = bulk.spawn(run_until(going_on, move || !is_bulk())).await else { return };
                task = back;
            }
        })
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

/// Runs a task until it waits while something is so, and gives it back; absent where it has ended.
async fn run_until<F: Future<Output = ()>>(mut task: Pin<Box<F>>, is_so: impl Fn() -> bool) -> Option<Pin<Box<F>>> {
    let running = &mut task;
    let goes_on = poll_fn(move |cx| match running.as_mut().poll(cx) {
        Poll::Pending if !is_so() => Poll::Pending,
        polled => Poll::Ready(polled.is_pending()),
    });
    goes_on.await.then_some(task)
}

#[cfg(test)]
mod tests;
