//! `belay fit`: shows whether pods would fit on existing or new nodes, and why not.
//!
//! It reads the cluster or a dump of it, and changes nothing.

mod pod_arg;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use belay_input::Source;
use belay_manifests::{Manifests, NewObjects};
use belay_objects::{FitQuery, Kind, Object, Pod};
use belay_scheduler::fit::FitReport;
use belay_scheduler_input::{Input, add_warnings, answer_fit, is_pending};
use clap::{Args, ValueHint};

use self::pod_arg::PodArg;
use super::connect::{BelayNamespace, ConnectArgs};
use super::input::InputArgs;
use super::node_templates::NodeTemplateArgs;
use super::output::{OutputArgs, write_err};
use super::{LogArgs, UsageError};

pub(super) const HELP: &str = "Examples:
  belay fit
  belay fit ml/train-0 ml/train-1
  belay fit pod/train-0 -n ml
  belay fit -f job.yaml -n ml
  helm template shop ./chart | belay fit -f - -o json
  belay fit --from cluster.json.gz --instance-types instance_types.json

Exit codes:
  0  The check finished, even if a pod does not fit.
  1  A specified pod was not found, or the input cannot be read.
  2  Invalid arguments.";

#[derive(Debug, Args)]
pub(super) struct FitArgs {
    /// Existing pods to check, as NAMESPACE/POD, POD or pod/POD. If no pods or manifests are specified, all pending
    /// pods are checked.
    #[arg(value_name = "NAMESPACE/POD")]
    pods: Vec<String>,
    /// Manifests to check: a file, a directory, or - for standard input. Can be repeated.
    ///
    /// Pods, Deployments, ReplicaSets, ReplicationControllers, Rollouts, StatefulSets, Jobs and CronJobs add pods to
    /// those that already run. So do the custom kinds of KubeRay, JobSet, LeaderWorkerSet, Kubeflow Training Operator,
    /// Volcano, Spark Operator, Knative Serving, Prometheus Operator and CloudNativePG. If replicas is unset, the minimum
    /// of a HorizontalPodAutoscaler or KEDA ScaledObject in the manifests is used. A DaemonSet replaces the cluster's
    /// DaemonSet of the same name. Other objects that the simulation reads, such as PersistentVolumeClaims and
    /// LimitRanges, are treated as applied.
    ///
    /// Belay warns about unknown fields, and about other kinds that may create pods. The manifests can create at most
    /// 20,000 pods.
    #[arg(short = 'f', long = "filename", value_name = "MANIFEST", value_hint = ValueHint::AnyPath)]
    manifests: Vec<PathBuf>,
    /// Namespace for pods and manifests that specify none. Defaults to the context's namespace. If no pods or manifests
    /// are specified, only the pending pods in this namespace are checked.
    #[arg(short, long)]
    namespace: Option<String>,
    /// Check the pending pods of all namespaces, even if --namespace is set. Pods that are specified without a namespace
    /// are looked up in all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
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

pub(super) async fn run(args: FitArgs) -> anyhow::Result<()> {
    args.output.print(&args.compute_report().await?)
}

impl FitArgs {
    pub(super) async fn compute_report(&self) -> anyhow::Result<FitReport> {
        let (sources, pods) = self.manifests_and_pods();
        let reads_stdin = sources.contains(&Source::Stdin);
        if reads_stdin && self.input.source.reads_stdin() {
            let problem = "standard input can be read only once: pass - to either -f or --from";
            return Err(UsageError(problem.into()).into());
        }
        let saved_nodes = self.node_templates.load(&self.input, reads_stdin)?;

        let checks_pending_pods = pods.is_empty() && sources.is_empty();
        let namespace = match &self.namespace {
            Some(namespace) => namespace.clone(),
            None if checks_pending_pods => String::new(),
            None => self.connect.namespace().await?,
        };
        let checks_one_namespace =
            checks_pending_pods && self.namespace.is_some() && !self.all_namespaces;
        let pod_args = pods
            .into_iter()
            .map(|pod| PodArg::parse(pod, &namespace, self.all_namespaces))
            .collect::<Result<Vec<_>, _>>()?;
        let mut selection = PodSelection {
            pod_args,
            pending_namespace: checks_one_namespace.then_some(&namespace),
            pending_pods: Vec::new(),
        };

        let mut applied = Manifests::read(&sources)?.apply(&namespace)?;
        applied.remarks.iter().for_each(write_err);

        let mut on_object = |object: &Object| match object {
            Object::Pod(pod) => selection.observe(pod),
            other => applied.merge_existing(other),
        };
        let mut input = self
            .input
            .read(
                Input::from_cluster,
                &self.connect,
                &self.belay,
                &mut on_object,
            )
            .await?;
        input.builder.set_saved_nodes(saved_nodes);

        let named = selection.into_pods();
        let has_no_pending_pods = checks_one_namespace && named.is_empty();
        if has_no_pending_pods {
            write_err(format!(
                "no pending pods in namespace {namespace:?}; use -A to check all namespaces"
            ));
        }

        let manifest_warnings = std::mem::take(&mut applied.warnings);
        let (manifest_query, objects) = applied.into_query();
        add_new_objects(&mut input, objects)?;
        let query = FitQuery {
            named,
            // If the namespace has no pending pods, do not fall back to the pending pods of all namespaces.
            has_manifests: !sources.is_empty() || has_no_pending_pods,
            ..manifest_query
        };

        // Incomplete input can be the reason why a pod is not found.
        let info = input.info.clone();
        let mut report =
            answer_fit(input, query).inspect_err(|_| super::source::print_warnings(&info))?;
        add_warnings(&mut report.warnings, manifest_warnings);
        Ok(report)
    }

    /// Returns the manifests and the pod arguments. With `-f`, a file among the pod arguments is a manifest, because
    /// the shell expands `-f *.yaml` to `-f a.yaml b.yaml`.
    fn manifests_and_pods(&self) -> (Vec<Source>, Vec<&str>) {
        let mut sources: Vec<Source> = self.manifests.iter().cloned().map(Source::from).collect();
        let mut pods = Vec::new();
        for arg in &self.pods {
            if !self.manifests.is_empty() && Source::is_supported_file(Path::new(arg)) {
                sources.push(Source::from(PathBuf::from(arg)));
            } else {
                pods.push(arg.as_str());
            }
        }
        (sources, pods)
    }
}

/// Collects the existing pods to check while the cluster is read.
struct PodSelection<'a> {
    pod_args: Vec<PodArg>,
    /// The namespace whose pending pods are checked, if the check is limited to one.
    pending_namespace: Option<&'a str>,
    pending_pods: Vec<(String, String)>,
}

impl PodSelection<'_> {
    fn observe(&mut self, pod: &Pod) {
        let meta = &pod.metadata;
        if self.pending_namespace == Some(&meta.namespace) && is_pending(pod) {
            self.pending_pods
                .push((meta.namespace.clone(), meta.name.clone()));
            return;
        }
        for arg in &mut self.pod_args {
            arg.observe(pod);
        }
    }

    /// Returns the namespace and name of each selected pod.
    fn into_pods(self) -> Vec<(String, String)> {
        let mut pods = self.pending_pods;
        pods.extend(self.pod_args.into_iter().flat_map(PodArg::into_pods));
        pods
    }
}

/// Adds the objects of the manifests to the cluster.
fn add_new_objects(input: &mut Input, objects: NewObjects) -> Result<(), UsageError> {
    for object in objects.into_objects() {
        if object.kind() == Kind::Node && !input.info.has_read(Kind::Node) {
            let problem =
                "-f has Nodes and --from has none: pass the dump to --from and the manifests to -f";
            return Err(UsageError(problem.into()));
        }
        input.builder.add_new_object(object);
    }
    Ok(())
}
