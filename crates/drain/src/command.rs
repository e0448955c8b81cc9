//! Runs the user's commands. The node's name is passed only in the environment, so the shell never parses it.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};

const SHELL: [&str; 2] = if cfg!(windows) {
    ["cmd", "/C"]
} else {
    ["/bin/sh", "-c"]
};

/// A longer line of output is split.
const MAX_LINE_BYTES: u64 = 16 * 1024;

/// How long output is read after a command has exited. A process that it left behind can keep the pipes open.
const LAST_OUTPUT: Duration = Duration::from_millis(200);

fn shell(text: &str, node: &str) -> Command {
    let mut command = Command::new(SHELL[0]);
    command.args([SHELL[1], text]).env("BELAY_NODE", node);
    // Only the terminal's foreground process group can ask for a password.
    #[cfg(unix)]
    if std::fs::File::open("/dev/tty").is_err() {
        command.process_group(0);
    }
    command
}

/// Runs a command, and terminates it if the future is dropped. Its output goes to standard error.
pub(crate) async fn run(text: &str, node: &str) -> io::Result<ExitStatus> {
    Running(shell(text, node).stdout(io::stderr()).spawn()?)
        .0
        .wait()
        .await
}

/// Like [`run`], for a command that runs alongside others. It has no input, and `on_line` receives its output.
pub(crate) async fn run_captured(
    text: &str,
    node: &str,
    on_line: &dyn Fn(&str),
) -> io::Result<ExitStatus> {
    let mut running = Running(
        shell(text, node)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?,
    );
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
            tokio::time::timeout(LAST_OUTPUT, output).await.ok().transpose()?;
            status
        }
    }
}

async fn forward(pipe: Option<impl AsyncRead + Unpin>, on_line: &dyn Fn(&str)) -> io::Result<()> {
    let Some(mut pipe) = pipe.map(BufReader::new) else {
        return Ok(());
    };
    let mut line = Vec::new();
    while (&mut pipe)
        .take(MAX_LINE_BYTES)
        .read_until(b'\n', &mut line)
        .await?
        > 0
    {
        on_line(String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }
    Ok(())
}

/// Fails if the command cannot start, so that no node is drained for it. It runs no part of the command.
#[cfg(unix)]
pub(crate) fn check(text: &str) -> io::Result<()> {
    use std::io::Write as _;
    use std::os::unix::fs::MetadataExt as _;

    // Older versions of dash ignore `-n` for a command that is passed with `-c`.
    let mut parser = std::process::Command::new(SHELL[0]);
    let mut parser = parser
        .arg("-n")
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let written = parser
        .stdin
        .take()
        .map_or(Ok(()), |mut input| input.write_all(text.as_bytes()));
    let parsed = parser.wait_with_output()?;
    if !parsed.status.success() {
        return Err(io::Error::other(
            String::from_utf8_lossy(&parsed.stderr).trim(),
        ));
    }
    written?;
    let program = text.split_whitespace().next().unwrap_or_default();
    if !program
        .chars()
        .all(|letter| letter.is_alphanumeric() || "./_-".contains(letter))
    {
        return Ok(());
    }
    if program.contains('/') {
        let file = std::fs::metadata(program)
            .map_err(|error| io::Error::other(format!("{program}: {error}")))?;
        if !file.is_file() || file.mode() & 0o111 == 0 {
            return Err(io::Error::other(format!(
                "{program} is not an executable file"
            )));
        }
    // A list of commands can succeed without its first program.
    } else if !text.contains([';', '|', '&', '(', '\n']) {
        let lookup = std::process::Command::new(SHELL[0])
            .args([SHELL[1], r#"command -v "$0""#, program])
            .output()?;
        if !lookup.status.success() {
            return Err(io::Error::other(format!("{program} is not in PATH")));
        }
    }
    Ok(())
}

/// `cmd` has no way to check a command without running it.
#[cfg(not(unix))]
pub(crate) fn check(_: &str) -> io::Result<()> {
    Ok(())
}

struct Running(Child);

impl Drop for Running {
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
