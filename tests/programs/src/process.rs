//! Starts programs that are killed when their owner exits.

use std::path::Path;

/// What a missing `setpriv` looks like to a person.
const SETPRIV_MISSING: &str = "setpriv is missing: install the package util-linux (it ties the life of the programs \
                               that a test starts to the life of the test)";

/// A command that runs `program` and is killed when the thread that spawned it ends.
///
/// Its own process group keeps a Ctrl-C in the terminal from reaching it before its owner has stopped it in order.
pub fn guarded(program: &Path) -> std::process::Command {
    use std::os::unix::process::CommandExt as _;
    let mut command = std::process::Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program).process_group(0);
    command
}

/// Turns the error of starting a [`guarded`] command into one line that says what to do.
pub fn explain_spawn_error(error: std::io::Error) -> anyhow::Error {
    if error.kind() == std::io::ErrorKind::NotFound {
        anyhow::anyhow!(SETPRIV_MISSING)
    } else {
        anyhow::Error::new(error).context("cannot start setpriv")
    }
}
