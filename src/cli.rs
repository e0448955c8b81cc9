//! The command line. Each subcommand has a module that parses its arguments and prints its result.

mod called;
mod check_config;
mod cleanup;
mod completions;
mod connect;
mod crds;
mod explain;
mod fit;
mod input;
mod logging;
mod output;
mod plan;
mod probe;
mod server;
mod snapshot;
mod source;
mod template;

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
use thiserror::Error;

use called::InvokedAs;
use logging::LogArgs;

/// It could not be done, or what was asked about is wrong.
const FAILED: u8 = 1;

/// The command line is not understood; clap's own code.
const USAGE: u8 = 2;

/// The command line is not understood, for a reason that its definition cannot tell.
#[derive(Debug, Error)]
#[error("{0}; see --help")]
struct UsageError(String);

/// Holds a pod in place until it is safe to leave, and tells everything that removes pods which ones may go.
#[derive(Debug, Parser)]
#[command(name = "belay", version, about, max_term_width = 100)]
#[command(after_help = "Exit codes: 0 done, 1 it could not be done, 2 the command line is not understood.")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Serve the admission webhooks.
    Webhook(server::WebhookArgs),
    /// Run the controller: hand workloads over, keep statuses and certificates. One of its replicas leads.
    Controller(server::ControllerArgs),
    /// Print the CustomResourceDefinitions, for `kubectl apply -f -`.
    #[command(after_help = crds::HELP)]
    Crds,
    /// Read a configuration file and say what is wrong with it.
    #[command(after_help = check_config::HELP)]
    CheckConfig(check_config::CheckConfigArgs),
    /// Say what Belay sees of an object, what it makes of it, and what that means for everybody else.
    #[command(after_help = explain::HELP)]
    Explain(explain::ExplainArgs),
    /// Say which nodes could go now, pool by pool, and why not the others.
    #[command(after_help = plan::HELP)]
    Plan(plan::PlanArgs),
    /// Say whether pods would fit: on which nodes that exist, on how many fresh ones, and why not on the others.
    #[command(after_help = fit::HELP)]
    Fit(fit::FitArgs),
    /// Say what a fresh node of a pool will carry, with its devices, and what it leaves for others.
    #[command(after_help = template::HELP)]
    Template(template::TemplateArgs),
    /// Say whether evictions come to Belay: whether the API server reaches the webhook now.
    #[command(after_help = probe::HELP)]
    Probe(probe::ProbeArgs),
    /// Write what the planner reads of a cluster into one file, which can be handed on.
    #[command(after_help = snapshot::HELP)]
    Snapshot(snapshot::SnapshotArgs),
    /// Take away what Belay wrote on pods, and nothing else.
    #[command(after_help = cleanup::HELP)]
    Cleanup(cleanup::CleanupArgs),
    /// Print what a shell needs to complete the arguments.
    #[command(after_help = completions::HELP)]
    Completions {
        /// The shell.
        shell: Shell,
    },
}

/// Does what was asked for, by arguments of which the first is the program's name. Errors are told on standard error,
/// one line a cause.
pub fn run(args: Vec<OsString>) -> ExitCode {
    let called = InvokedAs::by(args.first().map(OsString::as_os_str));
    if called == InvokedAs::Completer {
        return ended(called, completions::for_kubectl(args).map(done));
    }
    let cli = called.command().try_get_matches_from(args).and_then(|matches| Cli::from_arg_matches(&matches));
    match cli {
        Ok(cli) => ended(called, cli.run(called)),
        // Or what --help and --version print.
        Err(error) => match error.print() {
            Ok(()) if !error.use_stderr() => ExitCode::SUCCESS,
            _ => ExitCode::from(USAGE),
        },
    }
}

fn ended(called: InvokedAs, result: anyhow::Result<ExitCode>) -> ExitCode {
    match result {
        Ok(code) => code,
        Err(error) => {
            output::write_err(format_args!("{}: {error:#}", called.name()));
            ExitCode::from(if error.is::<UsageError>() { USAGE } else { FAILED })
        }
    }
}

impl Cli {
    fn run(self, called: InvokedAs) -> anyhow::Result<ExitCode> {
        match self.command {
            Command::Webhook(args) => server::webhook(args).map(done),
            Command::Controller(args) => server::controller(args).map(done),
            Command::Crds => crds::run().map(done),
            Command::CheckConfig(args) => check_config::run(&args).map(done),
            Command::Explain(args) => logging::start(&args.log).and_then(|()| block_on(explain::run(args))).map(done),
            Command::Plan(args) => logging::start(&args.log).and_then(|()| block_on(plan::run(args))).map(done),
            Command::Fit(args) => logging::start(&args.log).and_then(|()| block_on(fit::run(args))).map(done),
            Command::Template(args) => logging::start(&args.log).and_then(|()| block_on(template::run(args))).map(done),
            Command::Probe(args) => logging::start(&args.log).and_then(|()| block_on(probe::run(args))),
            Command::Snapshot(args) => logging::start(&args.log).and_then(|()| block_on(snapshot::run(args))).map(done),
            Command::Cleanup(args) => logging::start(&args.log).and_then(|()| block_on(cleanup::run(args))).map(done),
            Command::Completions { shell } => completions::run(shell, called).map(done),
        }
    }
}

/// Runs a command to its end.
fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the asynchronous runtime")?
        .block_on(command)
}

/// What most commands say where they have not failed.
fn done((): ()) -> ExitCode {
    ExitCode::SUCCESS
}

/// The whole command line, for what is written about it.
#[cfg(test)]
pub(crate) fn command() -> clap::Command {
    InvokedAs::Program.command()
}

/// What is printed as JSON, for what is written about it.
#[cfg(test)]
pub(crate) mod reports {
    pub(crate) use super::check_config::Report as Checked;
    pub(crate) use super::plan::Report as Plan;
    pub(crate) use super::probe::Report as Probe;
    pub(crate) use crate::cleanup::Report as Cleanup;
    pub(crate) use crate::explain::{node::Report as Node, pod::Report as Pod, workload::Report as Workload};
}
