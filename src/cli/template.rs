//! `belay template`: shows the pods, devices and free capacity that a new node of a pool would have.
//!
//! It reads the cluster or a dump of it, and changes nothing.

use belay_scheduler::template::{TemplateReport, templates};
use belay_scheduler_input::{Input, MISSING_INSTANCE_TYPES, add_warnings};
use clap::Args;

use super::LogArgs;
use super::connect::{BelayNamespace, ConnectArgs};
use super::input::InputArgs;
use super::node_templates::NodeTemplateArgs;
use super::output::OutputArgs;

pub(super) const HELP: &str = "Examples:
  belay template
  belay template gpu
  belay template worker-3 -o json
  belay template gpu --from cluster.json.gz \\
    --instance-types instance_types.json

Exit codes:
  0  The node templates were printed.
  1  A specified pool or node was not found, or the input cannot be read.
  2  Invalid arguments.";

#[derive(Debug, Args)]
pub(super) struct TemplateArgs {
    /// NodePools or node groups to show. A node name shows a new node like that node. Defaults to all pools.
    #[arg(value_name = "POOL|NODE")]
    names: Vec<String>,
    #[command(flatten)]
    input: InputArgs,
    #[command(flatten)]
    node_templates: NodeTemplateArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    belay: BelayNamespace,
    #[command(flatten)]
    pub(super) log: LogArgs,
}

pub(super) async fn run(args: TemplateArgs) -> anyhow::Result<()> {
    args.output.print(&compute_report(&args).await?)
}

pub(super) async fn compute_report(args: &TemplateArgs) -> anyhow::Result<TemplateReport> {
    let saved_nodes = args.node_templates.load(&args.input, false)?;
    let Input {
        mut builder,
        now,
        options,
        info,
    } = args
        .input
        .read(Input::from_cluster, &args.connect, &args.belay, &mut |_| {})
        .await?;
    builder.set_saved_nodes(saved_nodes);

    // Incomplete input can be the reason why a name is not found.
    let mut report = templates(builder, now, options, &args.names)
        .inspect_err(|_| super::source::print_warnings(&info))?;
    add_warnings(&mut report.warnings, info.input_warnings());
    info.add_unread_reasons(&[MISSING_INSTANCE_TYPES], &mut report.unread);
    Ok(report)
}
