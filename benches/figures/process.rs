//! Child processes that are cleaned up after a measurement.

use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

const TIMEOUT: Duration = Duration::from_mins(1);

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A child process that is killed on drop.
pub(crate) struct Process(Child);

impl Process {
    /// Starts a child with piped standard input. Servers exit when the pipe closes, so they do not outlive this process.
    pub(crate) fn start(command: &mut Command) -> anyhow::Result<Self> {
        let child = command.stdin(Stdio::piped()).spawn();
        Ok(Self(child.with_context(|| {
            format!("cannot start {}", command.get_program().display())
        })?))
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.id()
    }

    /// Reads a port from the first line of the output.
    pub(crate) fn port(&mut self) -> anyhow::Result<u16> {
        let output = self.0.stdout.take().context("the server has no output")?;
        let line = BufReader::new(output).lines().next();
        Ok(line.context("the server exited")??.parse()?)
    }

    /// Polls until the closure returns a value. Fails if the process exits or the wait times out.
    pub(crate) fn wait_until<T>(
        &mut self,
        condition: &str,
        mut poll: impl FnMut() -> Option<T>,
    ) -> anyhow::Result<T> {
        let started = Instant::now();
        loop {
            if let Some(value) = poll() {
                return Ok(value);
            }
            if let Some(status) = self.0.try_wait()? {
                bail!("the process exited before {condition}: {status}");
            }
            ensure!(
                started.elapsed() < TIMEOUT,
                "timed out after {TIMEOUT:?} waiting until {condition}"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a loopback address that is currently unused.
pub(crate) fn free_address() -> anyhow::Result<SocketAddr> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?)
}

/// Returns the path of a binary that `cargo xtask bench` built and passed in `variable`.
pub(crate) fn path_from_env(variable: &str) -> anyhow::Result<PathBuf> {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.with_context(|| {
        format!("{variable} is not set; run this benchmark with `cargo xtask bench`")
    })
}

/// Returns the CPU time of the child processes that have exited.
pub(crate) fn cpu_time_of_children() -> anyhow::Result<Duration> {
    // The fields cutime and cstime of proc_pid_stat(5) are the 14th and 15th after the name, in hundredths of a second.
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .skip(13)
        .take(2);
    Ok(Duration::from_millis(
        10 * fields.map(str::parse::<u64>).sum::<Result<u64, _>>()?,
    ))
}
