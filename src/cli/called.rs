//! By which name the program was called: alone, or by kubectl, to which it then looks like one of its own commands.

use std::ffi::OsStr;
use std::path::Path;

use clap::{Command, CommandFactory as _};

use super::Cli;

/// A program of this name on the PATH is what kubectl runs for `kubectl belay`
/// (kubernetes/kubernetes, `staging/src/k8s.io/kubectl/pkg/cmd/cmd.go`, `HandlePluginCommand`).
const PLUGIN: &str = "kubectl-belay";

/// A program of this name is what kubectl runs to complete the plugin's arguments
/// (same repository, `staging/src/k8s.io/kubectl/pkg/cmd/plugin_completion.go`).
const COMPLETER: &str = "kubectl_complete-belay";

/// By which name the program was called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InvokedAs {
    /// `belay`, or what else somebody called the file.
    Program,
    /// `kubectl belay`.
    Plugin,
    /// kubectl asks how the arguments of `kubectl belay` may go on.
    Completer,
}

impl InvokedAs {
    /// By the first argument, as the system gives it.
    pub(super) fn by(program: Option<&OsStr>) -> Self {
        let file = program.and_then(|program| Path::new(program).file_name()?.to_str());
        match file.map(|file| file.strip_suffix(".exe").unwrap_or(file)) {
            Some(PLUGIN) => Self::Plugin,
            Some(COMPLETER) => Self::Completer,
            _ => Self::Program,
        }
    }

    /// What people type.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Program => "belay",
            Self::Plugin | Self::Completer => "kubectl belay",
        }
    }

    /// The file that a shell runs, for which it is told how to complete.
    pub(super) fn file(self) -> &'static str {
        match self {
            Self::Program => "belay",
            Self::Plugin | Self::Completer => PLUGIN,
        }
    }

    /// The command line, whose usage and examples say that name.
    pub(super) fn command(self) -> Command {
        renamed(Cli::command().bin_name(self.name()), self.name())
    }
}

fn renamed(command: Command, name: &str) -> Command {
    let command = command.mut_subcommands(|command| renamed(command, name));
    match command.get_after_help().map(|help| help.to_string().replace("\n  belay ", &format!("\n  {name} "))) {
        Some(help) => command.after_help(help),
        None => command,
    }
}

#[cfg(test)]
mod tests;
