//! `belay explain`: arguments and output.

mod subject;

use std::path::PathBuf;

use belay_explain::{Explainer, workload};

use belay_input::Ignore;
use clap::{Args, ValueHint};

use self::subject::{Kind, Subject};
use super::connect::{BelayNamespace, ConnectArgs};
use super::output::OutputArgs;
use super::source::SourceArgs;
use super::{LogArgs, UsageError};

pub(super) const HELP: &str = "Types:
  pod (pods, po)
      The pod's busy state, who set each eviction annotation, whether Belay would
      deny its eviction, and what each eviction client would do with it. For a
      pending pod, also where it would fit.
  node (nodes, no)
      The node's rank in the order in which nodes should be emptied, and the pods
      that the next scale-down of each workload on it would remove.
  workload, or one of deployment, rollout, statefulset, cronjob and job
      What protects the workload, the result of evicting each of its pods in a
      drain now, and its holds and surge.
  workloads, without a name
      One line for each Deployment, Argo Rollout, StatefulSet, CronJob and running
      Job: whether it is protected, why not, and its last hold. With --config,
      this is a preview.

Examples:
  belay explain workloads -A
  belay explain workloads -A --from cluster.json.gz --config values.yaml
  belay explain pod runner-abc12 -n ci
  belay explain pod/runner-abc12 -n ci -o json
  belay explain pod ci/runner-abc12 --context production
  belay explain node worker-3 --from cluster.json.gz
  belay explain deployment/web -n shop

Exit codes:
  0  The object was explained.
  1  The object or Belay's configuration was not found or cannot be read.
  2  Invalid arguments.";

#[derive(Debug, Args)]
pub(super) struct ExplainArgs {
    /// Type of the object, or TYPE/NAME. kubectl's plural and short names are also accepted.
    #[arg(value_name = "TYPE", value_parser = subject::parser())]
    subject: Subject,
    /// Name of the object, or NAMESPACE/NAME.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Namespace of the object. Defaults to the context's namespace.
    #[arg(short, long)]
    namespace: Option<String>,
    /// List the workloads of all namespaces.
    #[arg(short = 'A', long, conflicts_with_all = ["namespace", "name"])]
    all_namespaces: bool,
    /// Belay's Helm values or configuration file. Defaults to Belay's ConfigMap.
    #[arg(long, value_name = "FILE", env = "BELAY_CONFIG", value_hint = ValueHint::FilePath, help_heading = "Input")]
    config: Option<PathBuf>,
    #[command(flatten)]
    source: SourceArgs,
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
    if args.subject.is_workload_list() && args.name.is_none() {
        return list_workloads(&args).await;
    }
    if args.all_namespaces {
        let message = "--all-namespaces applies only to a list: use `belay explain workloads -A`";
        return Err(UsageError(message.to_owned()).into());
    }

    let object = args
        .subject
        .resolve(args.name.as_deref(), args.namespace.as_deref())?;
    let explainer = create_explainer(&args).await?;
    let namespace = &match object.namespace {
        Some(namespace) => namespace.to_owned(),
        None => args.connect.namespace().await?,
    };
    let name = object.name;

    match object.kind {
        Kind::Pod => args.output.print(&explainer.pod(namespace, name).await?),
        Kind::Node => args.output.print(&explainer.node(name).await?),
        Kind::AnyWorkload => args.output.print(
            &explainer
                .workload(&workload::Kind::ALL, namespace, name)
                .await?,
        ),
        Kind::Workload(kind) => args
            .output
            .print(&explainer.workload(&[kind], namespace, name).await?),
    }
}

async fn list_workloads(args: &ExplainArgs) -> anyhow::Result<()> {
    let explainer = create_explainer(args).await?;
    let namespace = match &args.namespace {
        None if !args.all_namespaces => Some(args.connect.namespace().await?),
        specified => specified.clone(),
    };
    args.output
        .print(&explainer.workloads(namespace.as_deref()).await?)
}

/// Creates an explainer for the live cluster, or for the files of `--from`.
async fn create_explainer(args: &ExplainArgs) -> anyhow::Result<Explainer> {
    let config = args.config.as_deref();
    if args.source.is_live() {
        let client = args.connect.connect().await?;
        let belay_namespace = args.belay.resolve(&client).await;
        return Explainer::new(client, config, belay_namespace).await;
    }

    let mut ignore = Ignore::default();
    let read = args
        .source
        .read_with_related(&args.connect, &args.belay, config, &mut ignore);
    let (cluster, installation) = Box::pin(read).await?;
    Explainer::from_dump(cluster, installation)
}
