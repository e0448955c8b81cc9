//! The command line. Each subcommand has a module that parses its arguments and prints its result.

mod check_config;
mod cleanup;
mod completions;
mod connect;
pub(crate) mod crds;
mod drain;
mod explain;
mod fit;
mod forecast;
mod input;
mod invocation;
mod logging;
mod node_templates;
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

use invocation::InvokedAs;
use logging::LogArgs;

/// Exit code for a failed command.
const FAILED: u8 = 1;

/// Exit code for invalid arguments. clap uses the same code.
const USAGE: u8 = 2;

/// An error in the arguments that clap cannot detect.
#[derive(Debug, Error)]
#[error("{0}; see --help")]
struct UsageError(String);

#[derive(Debug, Parser)]
#[command(name = "belay", version, about, max_term_width = 100)]
#[command(after_help = HELP)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

const HELP: &str = "Examples:
  belay forecast --all
  belay drain node-1
  belay --context production drain node-1 --dry-run
  belay explain pod runner-abc12 -n ci
  belay plan
  belay probe

Commands print results to standard output, and errors and logs to standard error.

Exit codes:
  0  Success.
  1  The command failed.
  2  Invalid arguments.
  3  The API server cannot reach the webhook (probe only).
  4  A finding has the severity of --fail-on, or a worse one (forecast and drain).
  5  A drain stopped partway.";

#[derive(Debug, Subcommand)]
enum Command {
    /// Show which drains would block and which workloads would go down if nodes were drained or lost.
    ///
    /// Simulates the evictions, the PodDisruptionBudgets and the scheduling of replacement pods, node by node. Each
    /// finding includes a fix. It changes nothing, and Belay does not have to be installed. If it is, its policies and
    /// busy rules apply.
    ///
    /// Requires the same permissions as the plan command. It also lists workloads, autoscalers, Services, webhook
    /// configurations, HandoverPolicies and EvictionHolds, and warns if it cannot.
    #[command(after_help = forecast::HELP)]
    Forecast(forecast::ForecastArgs),
    /// Drain nodes, and start replacements before evictions that would cause downtime.
    ///
    /// Shows the forecast and asks before it changes anything. Without --override-budget, it never deletes a pod directly,
    /// and never bypasses a PodDisruptionBudget. Belay does not have to be installed.
    ///
    /// Requires the permissions in docs/examples/drain-role.yaml.
    #[command(after_help = drain::HELP)]
    Drain(drain::DrainArgs),
    /// Show the state of a pod, node or workload, and how evictions and scale-downs would affect it.
    ///
    /// Reads the cluster with your permissions and uses the same decision logic as the webhook and the controller. It
    /// changes nothing. The output lists any related objects that could not be read. It does not check that evictions
    /// reach the webhook; use the probe command for that.
    ///
    /// With --from, it fails for a pod that a busy rule selects, because the fields that rules read are omitted.
    #[command(after_help = explain::HELP)]
    Explain(explain::ExplainArgs),
    /// Show which nodes could be removed now, and what blocks the others.
    ///
    /// Simulates node consolidation and shows where the evicted pods would run. It changes nothing.
    ///
    /// Requires permission to list nodes and the pods of all namespaces, unless --from is set. If another kind cannot
    /// be listed, the plan is computed without it and the output lists that kind.
    #[command(after_help = plan::HELP)]
    Plan(plan::PlanArgs),
    /// Show whether pods would fit on existing or new nodes, and why not.
    ///
    /// Simulates admission and scheduling, including device allocation and preemption. It changes nothing. By default
    /// it checks all pending pods. Pods that you specify by name or in manifests are checked as if no other pods were
    /// pending.
    ///
    /// Requires the same permissions as the plan command.
    #[command(after_help = fit::HELP)]
    Fit(fit::FitArgs),
    /// Show the DaemonSet pods, devices and free capacity that a new node of a pool would have.
    ///
    /// A pool is a Karpenter NodePool or a node group. This command changes nothing, and requires the same permissions
    /// as the plan command.
    #[command(after_help = template::HELP)]
    Template(template::TemplateArgs),
    /// Save the cluster state to a file that other commands read with --from.
    ///
    /// Writes one Kubernetes object per line, sorted by kind, namespace and name, so you can compare snapshots with
    /// diff. A snapshot contains only the fields that the simulation reads. It contains no Secrets, and no ConfigMaps
    /// except those of Belay and Cluster Autoscaler.
    ///
    /// Requires permission to list nodes and the pods of all namespaces, unless --from is set. If another kind cannot
    /// be listed, it is omitted and reported on standard error and in the snapshot.
    #[command(after_help = snapshot::HELP)]
    Snapshot(snapshot::SnapshotArgs),
    /// Validate Helm values or a configuration file.
    ///
    /// Parses the file as the webhook and the controller do, and compiles the expressions of its busy rules. It also
    /// rejects rule errors that would not stop Belay from starting. Values that only the chart reads are not checked.
    /// It needs no cluster unless --read-schemas is set.
    #[command(after_help = check_config::HELP)]
    CheckConfig(check_config::CheckConfigArgs),
    /// Check that eviction requests reach Belay's webhook.
    ///
    /// Sends a dry-run eviction for belay-canary, a nonexistent pod in Belay's namespace, and checks that a webhook
    /// replica responded. It changes nothing.
    ///
    /// Requires permission to create pods/eviction for belay-canary in that namespace, and to list
    /// validatingwebhookconfigurations. With --configuration, permission to get that object replaces the latter.
    #[command(after_help = probe::HELP)]
    Probe(probe::ProbeArgs),
    /// Remove Belay's pod annotations and labels, and undo unfinished handovers and consolidations.
    ///
    /// In all namespaces, removes the annotations and labels that Belay set on pods, reverts surge replicas, and
    /// deletes the EvictionHolds of unfinished handovers. If you can list NodeClaims, it also undoes an unfinished
    /// consolidation. Values that other clients set are not modified.
    ///
    /// After a crash of belay drain, it returns the detached pods, deletes the pre-pull pods and removes the run's
    /// progress. It uncordons no node.
    ///
    /// The Helm chart runs this command before an uninstall, and after an upgrade if needed.
    #[command(after_help = cleanup::HELP)]
    Cleanup(cleanup::CleanupArgs),
    /// Print Belay's CustomResourceDefinitions as YAML.
    #[command(after_help = crds::HELP)]
    Crds,
    /// Run the admission webhook server.
    ///
    /// The Helm chart runs this command and sets its flags through environment variables.
    #[command(after_help = server::WEBHOOK_HELP)]
    Webhook(server::WebhookArgs),
    /// Run the controller.
    ///
    /// The controller runs handovers, maintains pod annotations, policy statuses and certificates, and plans node
    /// consolidation. Its replicas elect one leader. The Helm chart runs this command and sets its flags through
    /// environment variables.
    #[command(after_help = server::CONTROLLER_HELP)]
    Controller(server::ControllerArgs),
    /// Print a shell completion script.
    ///
    /// To enable completion for the kubectl plugin instead, create a link named kubectl_complete-belay to this binary
    /// on your PATH.
    #[command(after_help = completions::HELP)]
    Completions {
        /// Shell to generate the script for.
        shell: Shell,
    },
}

/// Runs the command that `args` specifies, and prints any error to standard error. `args[0]` is the binary's name.
pub fn run(args: Vec<OsString>) -> ExitCode {
    let invoked_as = InvokedAs::from_arg0(args.first().map(OsString::as_os_str));
    if invoked_as == InvokedAs::Completer {
        return report_result(invoked_as, completions::for_kubectl(args).map(success));
    }

    let cli = invoked_as
        .parse(args)
        .and_then(|matches| Cli::from_arg_matches(&matches));
    match cli {
        Ok(cli) => report_result(invoked_as, cli.run(invoked_as)),
        // clap also returns the output of --help and --version as an error.
        Err(error) => match error.print() {
            Ok(()) if !error.use_stderr() => ExitCode::SUCCESS,
            _ => ExitCode::from(USAGE),
        },
    }
}

fn report_result(invoked_as: InvokedAs, result: anyhow::Result<ExitCode>) -> ExitCode {
    match result {
        Ok(code) => code,
        Err(error) => {
            output::write_err(format_args!("{}: {error:#}", invoked_as.name()));
            let code = if error.is::<UsageError>() {
                USAGE
            } else {
                FAILED
            };
            ExitCode::from(code)
        }
    }
}

impl Cli {
    fn run(self, invoked_as: InvokedAs) -> anyhow::Result<ExitCode> {
        self.start_logging()?;

        match self.command {
            Command::Webhook(args) => server::webhook(args).map(success),
            Command::Controller(args) => server::controller(args).map(success),
            Command::Crds => crds::run().map(success),
            Command::CheckConfig(args) => check_config::run(&args).map(success),
            Command::Explain(args) => block_on(explain::run(args)).map(success),
            Command::Forecast(args) => block_on(forecast::run(args)),
            Command::Drain(args) => block_on(drain::run(args)),
            Command::Plan(args) => block_on(plan::run(args)).map(success),
            Command::Fit(args) => block_on(fit::run(args)).map(success),
            Command::Template(args) => block_on(template::run(args)).map(success),
            Command::Probe(args) => block_on(probe::run(args)),
            Command::Snapshot(args) => block_on(snapshot::run(args)).map(success),
            Command::Cleanup(args) => block_on(cleanup::run(args)).map(success),
            Command::Completions { shell } => completions::run(shell, invoked_as).map(success),
        }
    }

    fn start_logging(&self) -> anyhow::Result<()> {
        match &self.command {
            Command::Explain(args) => logging::start(&args.log),
            Command::Forecast(args) => logging::start(&args.log),
            Command::Drain(args) => logging::start_without_watches(&args.log),
            Command::Plan(args) => logging::start(&args.log),
            Command::Fit(args) => logging::start(&args.log),
            Command::Template(args) => logging::start(&args.log),
            Command::Probe(args) => logging::start(&args.log),
            Command::Snapshot(args) => logging::start(&args.log),
            Command::Cleanup(args) => logging::start(&args.log),
            // The servers start logging themselves, and the other commands have no log flags.
            Command::Webhook(_)
            | Command::Controller(_)
            | Command::Crds
            | Command::CheckConfig(_)
            | Command::Completions { .. } => Ok(()),
        }
    }
}

/// Runs a future to completion on a new runtime.
fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the asynchronous runtime")?
        .block_on(command)
}

fn success((): ()) -> ExitCode {
    ExitCode::SUCCESS
}

/// Parses a command line, for the documentation tests.
#[cfg(test)]
pub(crate) fn parse(args: Vec<OsString>) -> Result<clap::ArgMatches, clap::Error> {
    InvokedAs::Program.parse(args)
}

/// Returns the command line definition, for the documentation tests.
#[cfg(test)]
pub(crate) fn command() -> clap::Command {
    InvokedAs::Program.command()
}

#[cfg(test)]
pub(crate) use forecast::testing;

/// The JSON output types, for the documentation tests.
#[cfg(test)]
pub(crate) mod reports {
    pub(crate) use super::check_config::Report as Checked;
    pub(crate) use super::plan::Report as Plan;
    pub(crate) use super::probe::Report as Probe;
    pub(crate) use belay_cleanup::Report as Cleanup;
}
