//! `belay explain`: arguments and output.

mod subject;

use std::path::PathBuf;

use belay_decide::view::WorkloadKind;
use clap::{Args, ValueHint};

use self::subject::{Kind, Subject};
use super::LogArgs;
use super::connect::{BelayNamespace, ConnectArgs};
use super::output::OutputArgs;
use crate::explain::Explainer;

pub(super) const HELP: &str = "Types:
  pod (pods, po)
      what it is doing and why, whose each hint is, whether its eviction would
      be held, and what each remover would do with it now; of one that is
      pending also where it would fit, as `belay fit` says it
  node (nodes, no)
      how soon it ought to empty and why, its neighbours in that order, and
      what the next scale-down of each workload there would take
  workload (deployment, deployments, deploy)
      what protects the Deployment, what the next eviction of each of its pods
      would bring about, and what goes on
  rollout (rollouts, ro)
      the same of a Rollout of Argo Rollouts

Examples:
  belay explain pod runner-abc12 -n ci
  belay explain pod/runner-abc12 -n ci -o json
  belay explain pod ci/runner-abc12 --context production
  belay explain node worker-3
  belay explain deployment/web -n shop

Exit codes: 0 explained, 1 not found or not readable, 2 the command line is not understood.";

#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// What kind of object, as TYPE NAME or TYPE/NAME: pod, node, workload or rollout, by kubectl's names too.
    #[arg(value_name = "TYPE", value_parser = subject::parser())]
    subject: Subject,
    /// The object's name, or NAMESPACE/NAME.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// The object's namespace; by default the context's.
    #[arg(short, long)]
    namespace: Option<String>,
    /// Belay's configuration file; by default the one in the cluster is read.
    #[arg(long, value_name = "FILE", env = "BELAY_CONFIG", value_hint = ValueHint::FilePath)]
    config: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    belay: BelayNamespace,
    #[command(flatten)]
    pub(super) log: LogArgs,
}

pub(super) async fn run(args: ExplainArgs) -> anyhow::Result<()> {
    let object = args.subject.named(args.name.as_deref(), args.namespace.as_deref())?;
    let client = args.connect.connect().await?;
    let belay_namespace = args.belay.found(&client).await;
    let explainer = Explainer::new(&client, args.config.as_deref(), &belay_namespace).await?;
    let namespace = object.namespace.unwrap_or_else(|| client.default_namespace());
    let name = object.name;
    match args.subject.kind {
        Kind::Pod => args.output.print(&explainer.pod(namespace, name).await?),
        Kind::Node => args.output.print(&explainer.node(name).await?),
        Kind::Workload => args.output.print(&explainer.workload(WorkloadKind::Deployment, namespace, name).await?),
        Kind::Rollout => args.output.print(&explainer.workload(WorkloadKind::Rollout, namespace, name).await?),
    }
}
