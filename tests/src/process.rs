//! Child processes that never outlive the process that owns the test cluster, not even when it is killed with SIGKILL.
//!
//! Linux can signal a child when its parent dies (`PR_SET_PDEATHSIG`), but "parent" means the *thread* that forked it.
//! A test thread or runtime worker can exit long before the cluster stops, so the [`Spawner`] forks every child from
//! one dedicated OS thread. util-linux's `setpriv` sets the signal, because doing so between fork and exec would need
//! unsafe code.

use std::path::Path;
use std::process::ExitStatus;
use std::sync::mpsc as std_mpsc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, oneshot, watch};

pub use belay_test_programs::process::{explain_spawn_error, guarded};
pub use rustix::process::Signal;

struct Request {
    command: Command,
    reply: oneshot::Sender<std::io::Result<Child>>,
}

/// The dedicated thread that forks every child of one cluster.
///
/// Dropping the spawner stops the thread, which kills all remaining children.
#[derive(Debug)]
pub struct Spawner {
    requests: std_mpsc::Sender<Request>,
}

impl Spawner {
    /// Starts the thread. `runtime` drives the children's pipes and exits.
    ///
    /// # Errors
    /// If the thread cannot be created.
    pub fn new(runtime: tokio::runtime::Handle) -> anyhow::Result<Self> {
        let (requests, requests_rx) = std_mpsc::channel::<Request>();
        std::thread::Builder::new()
            .name("spawner".into())
            .spawn(move || {
                let _context = runtime.enter();
                for mut request in requests_rx {
                    // If the caller is no longer waiting, the child is dropped, which kills it.
                    let _ = request.reply.send(request.command.spawn());
                }
            })
            .context("cannot start the thread that spawns programs")?;
        Ok(Self { requests })
    }

    /// Starts a command built with [`guarded`]. Its pipes, if any, are in the returned [`Process`].
    ///
    /// # Errors
    /// If `setpriv` is missing or the process cannot be created. If the *wrapped program* cannot be executed, `setpriv`
    /// has already started, so the process exits with code 126 or 127 instead.
    pub async fn spawn(&self, command: std::process::Command) -> anyhow::Result<Process> {
        let mut command = Command::from(command);
        command.kill_on_drop(true);
        let (reply, reply_rx) = oneshot::channel();
        if self.requests.send(Request { command, reply }).is_err() {
            bail!("the thread that spawns programs has ended");
        }
        let child = reply_rx
            .await
            .context("the thread that spawns programs has ended")?
            .map_err(explain_spawn_error)?;
        Ok(Process::watch(child))
    }
}

/// A child process that is killed when dropped. Any number of tasks can wait for its exit.
#[derive(Debug)]
pub struct Process {
    id: u32,
    signals: mpsc::UnboundedSender<Signal>,
    exit: watch::Receiver<Option<ExitStatus>>,
    /// Standard output, when it was piped.
    pub stdout: Option<tokio::process::ChildStdout>,
    /// Standard error, when it was piped.
    pub stderr: Option<tokio::process::ChildStderr>,
    /// Standard input, when it was piped.
    pub stdin: Option<tokio::process::ChildStdin>,
}

impl Process {
    fn watch(mut child: Child) -> Self {
        let (signals, mut signals_rx) = mpsc::unbounded_channel();
        let (exit_tx, exit) = watch::channel(None);
        let process = Self {
            id: child.id().unwrap_or_default(),
            signals,
            exit,
            stdout: child.stdout.take(),
            stderr: child.stderr.take(),
            stdin: child.stdin.take(),
        };
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    status = child.wait() => {
                        exit_tx.send_replace(status.ok());
                        return;
                    }
                    signal = signals_rx.recv() => match signal {
                        // This task also reaps the child, so its process ID cannot have been reused.
                        Some(signal) => send(&child, signal),
                        None => {
                            let _ = child.start_kill();
                            let status = child.wait().await;
                            exit_tx.send_replace(status.ok());
                            return;
                        }
                    },
                }
            }
        });
        process
    }

    /// Returns the process ID.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// Sends a signal. Does nothing if the process has already exited.
    pub fn signal(&self, signal: Signal) {
        let _ = self.signals.send(signal);
    }

    /// Returns the exit status, or `None` while the process is running.
    pub fn status(&self) -> Option<ExitStatus> {
        *self.exit.borrow()
    }

    /// Waits for the process to exit. Returns `None` if its status could not be read.
    pub async fn exited(&self) -> Option<ExitStatus> {
        let mut exit = self.exit.clone();
        let status = exit.wait_for(Option::is_some).await;
        status.ok().and_then(|status| *status)
    }

    /// Sends SIGTERM, then SIGKILL after `grace`, and waits for the process to exit.
    pub async fn terminate(&self, grace: Duration) -> Option<ExitStatus> {
        self.signal(Signal::TERM);
        if let Ok(status) = tokio::time::timeout(grace, self.exited()).await {
            return status;
        }
        self.signal(Signal::KILL);
        self.exited().await
    }
}

fn send(child: &Child, signal: Signal) {
    let pid = child
        .id()
        .and_then(|id| i32::try_from(id).ok())
        .and_then(rustix::process::Pid::from_raw);
    if let Some(pid) = pid {
        let _ = rustix::process::kill_process(pid, signal);
    }
}

/// Formats an exit status, such as `exit code 1` or `signal 9`.
pub fn describe(status: Option<ExitStatus>) -> String {
    use std::os::unix::process::ExitStatusExt as _;
    match status {
        None => "an unknown status".to_owned(),
        Some(status) => match (status.code(), status.signal()) {
            (Some(code), _) => format!("exit code {code}"),
            (None, Some(signal)) => format!("signal {signal}"),
            (None, None) => "an unknown status".to_owned(),
        },
    }
}

/// Returns the last `lines` lines of a log file, indented, or the reason why it cannot be read.
pub fn tail(log: &Path, lines: usize) -> String {
    let text = match std::fs::read(log) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(error) => return format!("  (cannot read {}: {error})", log.display()),
    };
    // Belay logs every reconcile for the tests, which would displace the useful lines.
    let all_lines: Vec<&str> = text
        .lines()
        .filter(|line| !line.contains(r#""message":"reconciled""#))
        .collect();
    let shown = all_lines.iter().skip(all_lines.len().saturating_sub(lines));
    shown
        .map(|line| format!("  {line}"))
        .collect::<Vec<_>>()
        .join("\n")
}
