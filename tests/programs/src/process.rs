//! Starts programs that are killed when their owner exits.

use std::path::Path;

const SETPRIV_MISSING: &str = "setpriv is missing: install the package util-linux (setpriv stops the programs that a \
                               test starts when the test exits)";

/// Returns a command whose process is killed when the thread that spawned it exits.
///
/// The process gets a separate process group, so that Ctrl-C does not reach it before its owner stops it gracefully.
pub fn guarded(program: &Path) -> std::process::Command {
    use std::os::unix::process::CommandExt as _;
    let mut command = std::process::Command::new("setpriv");
    command
        .args(["--pdeathsig", "KILL", "--"])
        .arg(program)
        .process_group(0);
    command
}

/// Converts the error from spawning a [`guarded`] command into an actionable message.
pub fn explain_spawn_error(error: std::io::Error) -> anyhow::Error {
    if error.kind() == std::io::ErrorKind::NotFound {
        anyhow::anyhow!(SETPRIV_MISSING)
    } else {
        anyhow::Error::new(error).context("cannot start setpriv")
    }
}
