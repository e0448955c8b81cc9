//! Runs the user's commands. The node's name is passed only in the environment, so the shell never parses it.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};

const SHELL: &str = if cfg!(windows) { "cmd" } else { "/bin/sh" };

/// The flag of [`SHELL`] that precedes a command.
const COMMAND_FLAG: &str = if cfg!(windows) { "/C" } else { "-c" };

/// A longer line of output is split.
const MAX_LINE_BYTES: u64 = 16 * 1024;

/// How long output is read after a command has exited. A process that it left behind can keep the pipes open.
const LAST_OUTPUT: Duration = Duration::from_millis(200);

fn shell(text: &str, node: &str) -> Command {
    let mut command = Command::new(SHELL);
    command.arg(COMMAND_FLAG).env("BELAY_NODE", node);
    // `cmd` does not undo the escapes that `arg` adds (rust-lang/rust#92939). It removes the outer quotes.
    #[cfg(windows)]
    command.raw_arg(format!("\"{text}\""));
    #[cfg(not(windows))]
    command.arg(text);

    // A dedicated process group lets Belay terminate the command's children too. With a terminal, the command must
    // remain in the foreground group, so that it can ask for a password.
    #[cfg(unix)]
    if std::fs::File::open("/dev/tty").is_err() {
        command.process_group(0);
    }

    command
}

/// Runs a command, and terminates it if the future is dropped. Its output goes to standard error.
pub(crate) async fn run(text: &str, node: &str) -> io::Result<ExitStatus> {
    let child = shell(text, node).stdout(io::stderr()).spawn()?;
    let mut running = TerminateOnDrop(child);
    running.0.wait().await
}

/// Like [`run`], for a command that can run while other nodes are in progress. It has no input, and `on_line` receives
/// its output.
pub(crate) async fn run_captured(
    text: &str,
    node: &str,
    on_line: &dyn Fn(&str),
) -> io::Result<ExitStatus> {
    let child = shell(text, node)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut running = TerminateOnDrop(child);

    let output = futures::future::try_join(
        forward(running.0.stdout.take(), on_line),
        forward(running.0.stderr.take(), on_line),
    );
    let mut output = std::pin::pin!(output);

    tokio::select! {
        read = &mut output => {
            read?;
            running.0.wait().await
        }
        status = running.0.wait() => {
            if let Ok(read) = tokio::time::timeout(LAST_OUTPUT, output).await {
                read?;
            }
            status
        }
    }
}

/// Calls `on_line` with each line of a pipe, until the pipe is closed.
async fn forward(pipe: Option<impl AsyncRead + Unpin>, on_line: &dyn Fn(&str)) -> io::Result<()> {
    let Some(mut pipe) = pipe.map(BufReader::new) else {
        return Ok(());
    };

    let mut line = Vec::new();
    loop {
        let mut limited = (&mut pipe).take(MAX_LINE_BYTES);
        if limited.read_until(b'\n', &mut line).await? == 0 {
            return Ok(());
        }
        on_line(String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }
}

/// Checks the command's syntax and its first program, so that no node is drained for a command that cannot start. It
/// runs no part of the command.
#[cfg(unix)]
pub(crate) fn check(text: &str) -> io::Result<()> {
    check_syntax(text)?;
    check_program(text)
}

#[cfg(unix)]
fn check_syntax(text: &str) -> io::Result<()> {
    use std::io::Write as _;

    // Older versions of dash ignore `-n` for a command that is passed with `-c`.
    let mut parser = std::process::Command::new(SHELL)
        .arg("-n")
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let written = match parser.stdin.take() {
        Some(mut input) => input.write_all(text.as_bytes()),
        None => Ok(()),
    };

    let parsed = parser.wait_with_output()?;
    if !parsed.status.success() {
        let message = String::from_utf8_lossy(&parsed.stderr);
        return Err(io::Error::other(message.trim()));
    }
    written
}

/// Fails if the command's first word is a plain path that is not executable, or a plain name that the shell cannot
/// find. The name is not checked if the text might be a list of commands, for example because it contains `&`.
#[cfg(unix)]
fn check_program(text: &str) -> io::Result<()> {
    use std::os::unix::fs::MetadataExt as _;

    let program = text.split_whitespace().next().unwrap_or_default();
    let is_plain = program
        .chars()
        .all(|letter| letter.is_alphanumeric() || "./_-".contains(letter));
    if !is_plain {
        return Ok(());
    }

    if program.contains('/') {
        let file = std::fs::metadata(program)
            .map_err(|error| io::Error::other(format!("{program}: {error}")))?;
        let is_executable = file.is_file() && file.mode() & 0o111 != 0;
        if !is_executable {
            return Err(io::Error::other(format!(
                "{program} is not an executable file"
            )));
        }
        return Ok(());
    }

    // A list of commands can succeed without its first program.
    if text.contains([';', '|', '&', '(', '\n']) {
        return Ok(());
    }

    let lookup = std::process::Command::new(SHELL)
        .args([COMMAND_FLAG, r#"command -v "$0""#, program])
        .output()?;
    if !lookup.status.success() {
        return Err(io::Error::other(format!("{program} is not in PATH")));
    }
    Ok(())
}

/// `cmd` has no way to check a command without running it.
#[cfg(not(unix))]
pub(crate) fn check(_: &str) -> io::Result<()> {
    Ok(())
}

struct TerminateOnDrop(Child);

impl Drop for TerminateOnDrop {
    fn drop(&mut self) {
        #[cfg(unix)]
        let result = {
            use rustix::process::{Pid, Signal, kill_process, kill_process_group};
            let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id as i32)) else {
                return;
            };
            kill_process_group(pid, Signal::TERM).or_else(|_| kill_process(pid, Signal::TERM))
        };
        #[cfg(not(unix))]
        let result = self.0.start_kill();

        if let Err(error) = result {
            tracing::warn!(%error, "cannot terminate the command, so it may still be running");
        }
    }
}

#[cfg(test)]
mod tests;
