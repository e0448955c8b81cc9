//! Runs kubectl and Helm as child processes, and records each output line with its time.

use std::fmt;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWriteExt as _, BufReader};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::process::{self, Process, Signal, Spawner};

/// Timeout after which a tool that should exit is treated as hung.
const OUTPUT_WITHIN: Duration = Duration::from_mins(5);

type OnLine = Arc<dyn Fn(&Line) + Send + Sync>;

/// One line that a tool wrote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Time since the tool started.
    pub at: Duration,
    /// The line without its line ending.
    pub text: String,
    /// Whether the line was written to standard error.
    pub stderr: bool,
}

/// A tool that can be started.
pub struct Tool {
    spawner: Arc<Spawner>,
    command: std::process::Command,
    command_line: String,
    stdin: Option<String>,
    on_line: Option<OnLine>,
}

impl fmt::Debug for Tool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tool")
            .field("command_line", &self.command_line)
            .finish_non_exhaustive()
    }
}

impl Tool {
    /// Prepares a command with its arguments.
    pub fn new<S: AsRef<str>>(
        spawner: Arc<Spawner>,
        program: &Path,
        args: impl IntoIterator<Item = S>,
    ) -> Self {
        let mut command = process::guarded(program);
        let mut command_line = program
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        for arg in args {
            command.arg(arg.as_ref());
            command_line = format!("{command_line} {}", arg.as_ref());
        }
        Self {
            spawner,
            command,
            command_line,
            stdin: None,
            on_line: None,
        }
    }

    /// Sets the text for standard input.
    #[must_use]
    pub fn stdin(mut self, text: &str) -> Self {
        self.stdin = Some(text.to_owned());
        self
    }

    /// Sets an environment variable.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl AsRef<std::ffi::OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Sets a callback that receives each line as it is written.
    #[must_use]
    pub fn on_line(mut self, callback: impl Fn(&Line) + Send + Sync + 'static) -> Self {
        self.on_line = Some(Arc::new(callback));
        self
    }

    /// Starts the tool.
    ///
    /// # Errors
    /// If the process cannot be created.
    pub async fn start(mut self) -> anyhow::Result<Running> {
        let stdin = if self.stdin.is_some() {
            Stdio::piped()
        } else {
            Stdio::null()
        };
        self.command
            .stdin(stdin)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = self
            .spawner
            .spawn(self.command)
            .await
            .with_context(|| format!("cannot start {}", self.command_line))?;
        let started = Instant::now();
        if let (Some(mut pipe), Some(text)) = (process.stdin.take(), self.stdin) {
            // Write errors are ignored. If the tool exits without reading, its exit code is more informative.
            tokio::spawn(async move { pipe.write_all(text.as_bytes()).await });
        }
        let lines = Arc::new(Lines {
            started,
            list: Mutex::default(),
            changed: watch::Sender::new(0),
            on_line: self.on_line,
        });
        let mut readers = Vec::new();
        readers.extend(
            process
                .stdout
                .take()
                .map(|pipe| tokio::spawn(read(pipe, false, lines.clone()))),
        );
        readers.extend(
            process
                .stderr
                .take()
                .map(|pipe| tokio::spawn(read(pipe, true, lines.clone()))),
        );
        let (exit_tx, ended) = watch::channel(None);
        let process = Arc::new(process);
        let watched_process = process.clone();
        tokio::spawn(async move {
            let status = watched_process.exited().await;
            let took = started.elapsed();
            for reader in readers {
                let _ = reader.await;
            }
            exit_tx.send_replace(Some((status, took)));
        });
        Ok(Running {
            command_line: self.command_line,
            process,
            lines,
            ended,
        })
    }

    /// Runs the tool to completion, regardless of its exit code.
    ///
    /// # Errors
    /// If it cannot be started or does not exit.
    pub async fn output(self) -> anyhow::Result<Exit> {
        self.start().await?.exit(OUTPUT_WITHIN).await
    }

    /// Runs the tool to completion and returns its standard output.
    ///
    /// # Errors
    /// If the exit code is not 0. The error includes the output.
    pub async fn ok(self) -> anyhow::Result<String> {
        let exit = self.output().await?;
        if !exit.success() {
            bail!("{exit}");
        }
        Ok(exit.stdout())
    }
}

struct Lines {
    started: Instant,
    list: Mutex<Vec<Line>>,
    changed: watch::Sender<usize>,
    on_line: Option<OnLine>,
}

async fn read(pipe: impl AsyncRead + Unpin, stderr: bool, lines: Arc<Lines>) {
    let mut pipe = BufReader::new(pipe);
    let mut bytes = Vec::new();
    while let Ok(1..) = pipe.read_until(b'\n', &mut bytes).await {
        let line = Line {
            at: lines.started.elapsed(),
            text: String::from_utf8_lossy(&bytes)
                .trim_end_matches(['\r', '\n'])
                .to_owned(),
            stderr,
        };
        bytes.clear();
        if let Some(callback) = &lines.on_line {
            callback(&line);
        }
        let count = {
            let mut list = lines.list.lock();
            list.push(line);
            list.len()
        };
        lines.changed.send_replace(count);
    }
}

/// A running tool. It is killed when dropped.
pub struct Running {
    command_line: String,
    process: Arc<Process>,
    lines: Arc<Lines>,
    ended: watch::Receiver<Option<(Option<std::process::ExitStatus>, Duration)>>,
}

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running")
            .field("command_line", &self.command_line)
            .finish_non_exhaustive()
    }
}

impl Running {
    /// Returns the output so far.
    pub fn lines(&self) -> Vec<Line> {
        self.lines.list.lock().clone()
    }

    /// Waits for the first line that contains this text, including lines written before this call.
    ///
    /// # Errors
    /// If the tool exits or the timeout expires first.
    pub async fn line(&self, contains: &str, within: Duration) -> anyhow::Result<Line> {
        let find = || {
            let list = self.lines.list.lock();
            list.iter()
                .find(|line| line.text.contains(contains))
                .cloned()
        };
        let mut changed = self.lines.changed.subscribe();
        let mut ended = self.ended.clone();
        let search = async {
            loop {
                let has_exited = ended.borrow_and_update().is_some();
                changed.borrow_and_update();
                if let Some(line) = find() {
                    return Some(line);
                }
                if has_exited {
                    return None;
                }
                tokio::select! {
                    _ = changed.changed() => {}
                    _ = ended.changed() => {}
                }
            }
        };
        match tokio::time::timeout(within, search).await {
            Ok(Some(line)) => Ok(line),
            Ok(None) => bail!(
                "{:?} was never written: {}",
                contains,
                self.exit(within).await?
            ),
            Err(_) => bail!(
                "{} did not write {contains:?} within {within:?}; it wrote:\n{}",
                self.command_line,
                text_of(&self.lines())
            ),
        }
    }

    /// Waits for the tool to exit.
    ///
    /// # Errors
    /// If it does not exit `within` the timeout. The error includes the output.
    pub async fn exit(&self, within: Duration) -> anyhow::Result<Exit> {
        let mut ended = self.ended.clone();
        let waited = tokio::time::timeout(within, ended.wait_for(Option::is_some)).await;
        let Ok(Ok(ended)) = waited else {
            bail!(
                "{} did not exit within {within:?}; it wrote:\n{}",
                self.command_line,
                text_of(&self.lines())
            );
        };
        let (status, took) = ended.unwrap_or_default();
        Ok(Exit {
            command_line: self.command_line.clone(),
            code: status.and_then(|status| status.code()),
            took,
            lines: self.lines(),
        })
    }

    pub fn is_running(&self) -> bool {
        self.process.status().is_none()
    }

    /// Sends SIGKILL.
    pub fn kill(&self) {
        self.process.signal(Signal::KILL);
    }

    /// Sends SIGSTOP.
    pub fn suspend(&self) {
        self.process.signal(Signal::STOP);
    }

    /// Sends SIGCONT.
    pub fn resume(&self) {
        self.process.signal(Signal::CONT);
    }

    /// Sends SIGINT, like Ctrl-C.
    pub fn interrupt(&self) {
        self.process.signal(Signal::INT);
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        self.process.signal(Signal::TERM);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The exit code and output of a finished tool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exit {
    command_line: String,
    /// The exit code, or `None` if a signal terminated the tool.
    pub code: Option<i32>,
    /// How long the tool ran.
    pub took: Duration,
    /// All output lines.
    pub lines: Vec<Line>,
}

impl Exit {
    /// Returns whether the exit code is 0.
    pub fn success(&self) -> bool {
        self.code == Some(0)
    }

    /// Returns the standard output.
    pub fn stdout(&self) -> String {
        let lines = self.lines.iter().filter(|line| !line.stderr);
        lines.flat_map(|line| [line.text.as_str(), "\n"]).collect()
    }

    /// Returns all output, with the time of each line.
    pub fn text(&self) -> String {
        text_of(&self.lines)
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.code.map_or("was killed".to_owned(), |code| {
            format!("exited with {code}")
        });
        write!(
            f,
            "{} {outcome} after {:.1} s:\n{}",
            self.command_line,
            self.took.as_secs_f64(),
            self.text()
        )
    }
}

fn text_of(lines: &[Line]) -> String {
    let shown = lines
        .iter()
        .map(|line| format!("  {:6.2} s  {}", line.at.as_secs_f64(), line.text));
    shown.collect::<Vec<_>>().join("\n")
}
