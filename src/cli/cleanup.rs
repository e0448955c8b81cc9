//! `belay cleanup`: arguments and output.

use clap::Args;

use super::LogArgs;
use super::connect::{BelayNamespace, ConnectArgs};
use super::output::OutputArgs;
use crate::cleanup::{self, Keep, Options, Release};

pub(super) const HELP: &str = "Examples:
  belay cleanup --dry-run
  belay cleanup --dry-run -o json --context production
  belay cleanup --stop-controller

It cleans all namespaces. The chart runs it where that is needed.

Exit codes: 0 nothing of Belay's is left, or the dry run is told;
1 something could not be read or cleaned; 2 the command line is not understood.";

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct CleanupArgs {
    /// Before that, delete the webhook configurations and scale the controller to zero, so that nothing is held or
    /// written again: for an uninstall.
    #[arg(long)]
    stop_controller: bool,
    /// With --stop-controller, do nothing unless Helm or Argo CD has installed Belay: other tools run the chart's Job at
    /// the installation.
    #[arg(long, env = "BELAY_AS_HOOK")]
    as_hook: bool,
    /// The controller's Deployment.
    #[arg(long, env = "BELAY_CONTROLLER", default_value = "belay-controller")]
    controller: String,
    /// The MutatingWebhookConfiguration.
    #[arg(long, env = "BELAY_MUTATING_CONFIGURATION", default_value = "belay")]
    mutating_configuration: String,
    /// The ValidatingWebhookConfiguration, where its name is another than the mutating one's.
    #[arg(long)]
    validating_configuration: Option<String>,
    #[command(flatten)]
    keep: KeepArgs,
    /// Leave EvictionHolds alone, as --keep-handovers does: the eviction hold is on, and only Scale is off.
    #[arg(long, conflicts_with = "stop_controller")]
    keep_holds: bool,
    /// Leave the taints and the NodeClaim of a consolidation alone: consolidation.mode is Execute.
    #[arg(long, conflicts_with = "stop_controller")]
    keep_consolidation: bool,
    /// Say what would be taken away, and change nothing.
    #[arg(long, conflicts_with = "stop_controller")]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    belay: BelayNamespace,
    #[command(flatten)]
    pub(super) log: LogArgs,
}

/// What is left alone, since a capability that is on looks after it.
#[derive(Args, Debug)]
struct KeepArgs {
    /// Leave busy hints alone, deletion costs among them: busy rules are on.
    #[arg(long = "keep-busy-hints", conflicts_with = "stop_controller")]
    busy_hints: bool,
    /// Leave deletion costs alone: nodes are ranked.
    #[arg(long = "keep-deletion-costs", conflicts_with = "stop_controller")]
    deletion_costs: bool,
    /// Leave added replicas alone, and the deletion costs of the pods that are handed over: the eviction hold is on.
    #[arg(long = "keep-handovers", conflicts_with = "stop_controller")]
    handovers: bool,
}

pub(super) async fn run(args: CleanupArgs) -> anyhow::Result<()> {
    let client = args.connect.connect().await?;
    let release = Release {
        client: &client,
        namespace: &args.belay.belay_namespace,
        controller: &args.controller,
        validating: args.validating_configuration.as_ref().unwrap_or(&args.mutating_configuration),
        mutating: &args.mutating_configuration,
    };
    let KeepArgs { busy_hints, deletion_costs, handovers } = args.keep;
    let options = Options {
        stop_controller: args.stop_controller,
        as_hook: args.as_hook,
        keep: Keep { busy_hints, deletion_costs, handovers },
        keep_holds: args.keep_holds,
        keep_consolidation: args.keep_consolidation,
        dry_run: args.dry_run,
        report: &|report| args.output.print(report),
    };
    cleanup::run(&release, &options).await
}
