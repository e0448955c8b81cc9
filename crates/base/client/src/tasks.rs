//! Supervised background tasks.
//!
//! If a watch or control loop exits, for example by panicking, the process looks healthy but has a stale cache or an
//! idle leader. So a task that exits before shutdown fails the whole process, which then exits and is restarted.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use futures::FutureExt as _;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Lowers this thread's priority, so that the process's other threads run first. On Linux, each thread has its own nice
/// value (`setpriority(2)`).
pub fn lower_thread_priority(niceness: i32) {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::nice(niceness) {
        tracing::debug!(%error, niceness, "failed to lower thread priority; continuing at the current priority");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = niceness;
}

/// Runs work that can block for milliseconds. On a multi-threaded runtime, another thread takes over this one's tasks.
pub fn without_blocking<R>(work: impl FnOnce() -> R) -> R {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// A supervisor that spawns tasks and reports the first one that exits early. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tasks {
    /// Canceled when shutdown starts. After that, tasks are allowed to exit.
    shutdown: CancellationToken,
    failed: CancellationToken,
    first_failed: Arc<OnceLock<&'static str>>,
    /// The runtime for tasks. `None` means the caller's runtime.
    runtime: Option<Handle>,
    /// The runtime for heavy work that is not urgent. `None` means that tasks stay on `runtime`.
    bulk: Option<Handle>,
}

impl Tasks {
    /// Creates a supervisor whose tasks can exit once `shutdown` is canceled.
    pub fn new(shutdown: CancellationToken) -> Self {
        Self {
            shutdown,
            failed: CancellationToken::new(),
            first_failed: Arc::default(),
            runtime: None,
            bulk: None,
        }
    }

    /// Runs tasks on `runtime`, and on `bulk` [while they do bulk work](Self::spawn_with_bulk).
    #[must_use]
    pub fn with_runtimes(self, runtime: Handle, bulk: Option<Handle>) -> Self {
        Self {
            runtime: Some(runtime),
            bulk,
            ..self
        }
    }

    /// Spawns a task that runs on the bulk runtime while `is_bulk` is true. It switches runtimes only when it yields.
    pub fn spawn_with_bulk(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
        is_bulk: impl Fn() -> bool + Clone + Send + 'static,
    ) -> JoinHandle<()> {
        let Some(bulk) = self.bulk.clone() else {
            return self.spawn(name, task);
        };

        self.spawn(name, async move {
            let mut task = Box::pin(task);
            while let Some(unfinished) = run_until(task, is_bulk.clone()).await {
                let is_bulk = is_bulk.clone();
                let bulk_work = bulk.spawn(run_until(unfinished, move || !is_bulk()));
                let Ok(Some(returned)) = bulk_work.await else {
                    return;
                };
                task = returned;
            }
        })
    }

    /// Spawns a supervised task.
    pub fn spawn(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let tasks = self.clone();
        let runtime = self.runtime.clone().unwrap_or_else(Handle::current);

        runtime.spawn(async move {
            // The panic hook logs the panic. Only the task's exit matters here.
            let _ = AssertUnwindSafe(task).catch_unwind().await;
            if !tasks.shutdown.is_cancelled() {
                let _ = tasks.first_failed.set(name);
                tasks.failed.cancel();
            }
        })
    }

    /// Waits until a task exits early, and returns its name.
    pub async fn failed(&self) -> &'static str {
        self.failed.cancelled().await;
        self.first_failed.get().copied().unwrap_or("unknown")
    }
}

/// Polls a task until it yields while the condition is true, and returns the task. Returns `None` if it completed.
async fn run_until<F: Future<Output = ()>>(
    mut task: Pin<Box<F>>,
    should_stop: impl Fn() -> bool,
) -> Option<Pin<Box<F>>> {
    let running = &mut task;
    let is_unfinished = poll_fn(move |cx| match running.as_mut().poll(cx) {
        Poll::Ready(()) => Poll::Ready(false),
        Poll::Pending if should_stop() => Poll::Ready(true),
        Poll::Pending => Poll::Pending,
    });
    is_unfinished.await.then_some(task)
}

#[cfg(test)]
mod tests;
