//! `belay completions`: what a shell needs to complete the arguments, and what kubectl asks when it completes those of
//! the plugin.

use std::ffi::OsString;
use std::io::Write as _;

use anyhow::Context as _;
use clap_complete::engine::complete;
use clap_complete::{Shell, generate};

use super::called::InvokedAs;
use super::output::write_out;

/// What kubectl is to do with the candidates: nothing besides, least of all to offer file names of its own
/// (spf13/cobra, `completions.go`, `ShellCompDirectiveNoFileComp`).
const NO_FILES: &str = ":4";

pub(super) const HELP: &str = "Examples:
  source <(belay completions bash)
  belay completions zsh > \"${fpath[1]}/_belay\"
  belay completions fish > ~/.config/fish/completions/belay.fish

As a plugin of kubectl it is completed by kubectl's own completion, where a
link kubectl_complete-belay to this program is on the PATH.

Exit codes: 0 printed, 1 standard output cannot be written, 2 the command line is not understood.";

pub(super) fn run(shell: Shell, called: InvokedAs) -> anyhow::Result<()> {
    let mut script = Vec::new();
    generate(shell, &mut called.command(), called.file(), &mut script);
    write_out(&script)
}

/// Answers kubectl: one candidate a line, with its description behind a tab, then what to do with them. The last
/// argument is the word that is being written.
pub(super) fn for_kubectl(args: Vec<OsString>) -> anyhow::Result<()> {
    write_out(&candidates(args)?)
}

fn candidates(args: Vec<OsString>) -> anyhow::Result<Vec<u8>> {
    let here = std::env::current_dir().ok();
    let last = args.len().saturating_sub(1);
    let found = complete(&mut InvokedAs::Completer.command(), args, last, here.as_deref());
    let mut answer = Vec::new();
    for candidate in found.context("cannot complete the arguments")? {
        answer.extend_from_slice(candidate.get_value().as_encoded_bytes());
        if let Some(help) = candidate.get_help() {
            write!(answer, "\t{}", help.to_string().lines().next().unwrap_or_default())?;
        }
        answer.push(b'\n');
    }
    writeln!(answer, "{NO_FILES}")?;
    Ok(answer)
}

#[cfg(test)]
mod tests;
