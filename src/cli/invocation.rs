//! Detects whether the binary runs as `belay` or as a kubectl plugin.

mod leading_flags;
mod tips;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{ArgMatches, Command, CommandFactory as _};

use super::Cli;

/// The executable that kubectl runs for `kubectl belay`
/// (kubernetes/kubernetes, `staging/src/k8s.io/kubectl/pkg/cmd/cmd.go`, `HandlePluginCommand`).
const PLUGIN: &str = "kubectl-belay";

/// The executable that kubectl runs to complete the plugin's arguments
/// (same repository, `staging/src/k8s.io/kubectl/pkg/cmd/plugin_completion.go`).
const COMPLETER: &str = "kubectl_complete-belay";

/// The name under which the binary was invoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InvokedAs {
    /// `belay`, or any other file name.
    Program,
    /// `kubectl belay`.
    Plugin,
    /// `kubectl_complete-belay`, which completes the arguments of `kubectl belay`.
    Completer,
}

impl InvokedAs {
    /// Detects the invocation from the process's first argument.
    pub(super) fn from_arg0(program: Option<&OsStr>) -> Self {
        let file = program.and_then(|program| Path::new(program).file_name()?.to_str());
        match file.map(|file| file.strip_suffix(".exe").unwrap_or(file)) {
            Some(PLUGIN) => Self::Plugin,
            Some(COMPLETER) => Self::Completer,
            _ => Self::Program,
        }
    }

    /// Returns the command name that users type.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Program => "belay",
            Self::Plugin | Self::Completer => "kubectl belay",
        }
    }

    /// Returns the executable name that the completion script is registered for.
    pub(super) fn executable(self) -> &'static str {
        match self {
            Self::Program => "belay",
            Self::Plugin | Self::Completer => PLUGIN,
        }
    }

    /// Parses the arguments. `args[0]` is the binary's name.
    pub(super) fn parse(self, args: Vec<OsString>) -> Result<ArgMatches, clap::Error> {
        let args = leading_flags::move_after_subcommand(args);
        let subcommand = args.get(1).and_then(|arg| arg.to_str()).unwrap_or_default();
        self.command()
            .try_get_matches_from(&args)
            .map_err(|error| tips::with_tip(error, subcommand))
    }

    /// Returns the command line definition, with this name in the usage and examples.
    pub(super) fn command(self) -> Command {
        with_name_in_examples(Cli::command().bin_name(self.name()), self.name())
            .mut_subcommands(with_short_help)
    }
}

/// The flags that `-h` omits, and `--help` shows.
const RARE_FLAGS: [&str; 16] = [
    "as",
    "as-group",
    "at",
    "belay-namespace",
    "color",
    "destinations",
    "feature-gates",
    "installed",
    "isolation",
    "karpenter-metrics",
    "kubernetes-version",
    "log",
    "log-format",
    "preferences",
    "request-timeout",
    "search",
];

/// The flags that `belay forecast -h` also omits, so that it fits on two screens.
const RARE_FORECAST_FLAGS: [&str; 10] = [
    "allow-partial",
    "base",
    "group-label",
    "ignore",
    "instance-types",
    "interval",
    "maintenance",
    "node-template",
    "prices",
    "serve",
];

fn with_short_help(command: Command) -> Command {
    let is_forecast = command.get_name() == "forecast";
    command.mut_args(|arg| {
        let name = arg.get_long().unwrap_or_default();
        let is_rare =
            RARE_FLAGS.contains(&name) || (is_forecast && RARE_FORECAST_FLAGS.contains(&name));
        arg.hide_short_help(is_rare)
    })
}

fn with_name_in_examples(command: Command, name: &str) -> Command {
    let command = command.mut_subcommands(|command| with_name_in_examples(command, name));
    let Some(help) = command.get_after_help() else {
        return command;
    };
    let help = help
        .to_string()
        .replace("\n  belay ", &format!("\n  {name} "));
    command.after_help(help)
}

#[cfg(test)]
mod tests;
