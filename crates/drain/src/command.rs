//! Runs the user's commands. The node's name is passed only in the environment, so the shell never parses it.

use std::io;
use std::process::ExitStatus;

use tokio::process::{Child, Command};

const SHELL: [&str; 2] = if cfg!(windows) { ["cmd", "/C"] } else { ["/bin/sh", "-c"] };

/// Runs a command, and terminates it if the future is dropped. Its output goes to standard error.
pub(crate) async fn run(text: &str, node: &str) -> io::Result<ExitStatus> {
    let mut command = Command::new(SHELL[0]);
    command.args([SHELL[1], text]).env("BELAY_NODE", node).stdout(io::stderr());
    // Only the terminal's foreground process group can ask for a password.
    #[cfg(unix)]
    if std::fs::File::open("/dev/tty").is_err() {
        command.process_group(0);
    }
    Running(command.spawn()?).0.wait().await
}

/// Fails if the command starts with the path of a file that cannot be executed. Anything else is left to the shell.
pub(crate) fn check(text: &str) -> io::Result<()> {
    let path = text.split_whitespace().next().unwrap_or_default();
    if path.contains('/') && path.chars().all(|letter| letter.is_alphanumeric() || "./_-".contains(letter)) {
        #[cfg(unix)]
        if std::os::unix::fs::MetadataExt::mode(&std::fs::metadata(path)?) & 0o111 == 0 {
            return Err(io::Error::other("the file is not executable"));
        }
    }
    Ok(())
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        #[cfg(unix)]
        let result = {
            use rustix::process::{Pid, Signal, kill_process, kill_process_group};
            let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id as i32)) else { return };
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
