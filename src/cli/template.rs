//! `belay template`: what a fresh node of a pool will carry, and what it leaves for others.
//!
//! It reads the cluster, or what others wrote of it, and changes nothing.

use belay_simulate::template::templates;
use clap::Args;

use super::LogArgs;
use super::connect::{BelayNamespace, ConnectArgs};
use super::input::InputArgs;
use super::output::OutputArgs;
use crate::input::{Input, WITHOUT_TYPES};

pub(super) const HELP: &str = "Examples:
  belay template
  belay template gpu
  belay template worker-3 -o json
  belay template gpu --from cluster.json.gz --instance-types instance_types.json

Exit codes: 0 answered, 1 a pool or node is not there or something cannot be read, 2 the command line is not understood.";

#[derive(Debug, Args)]
pub(super) struct TemplateArgs {
    /// NodePools or node groups, or nodes whose likeness is meant; without any, all pools.
    #[arg(value_name = "POOL|NODE")]
    names: Vec<String>,
    #[command(flatten)]
    input: InputArgs,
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
    let Input { builder, now, options, about } = args.input.read(&args.connect, &args.belay, &mut |_| {}).await?;
    let mut report = templates(builder, now, options, &args.names)?;
    about.add_unread_reasons(&[WITHOUT_TYPES], &mut report.unread);
    args.output.print(&report)
}
