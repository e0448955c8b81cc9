//! Reads the input of `belay forecast`, simulates it with and without manifests, and accepts findings.

use std::path::Path;

use anyhow::Context as _;
use belay_forecast::{Baseline, Forecast, Query};
use belay_objects::InstanceType;
use belay_plan_types::{Warning, WarningReason};
use belay_snapshot::{Cluster, Manifests, Source, read_to_string};

use super::args::ForecastArgs;
use crate::cli::UsageError;
use crate::cli::source::print_warnings;
use crate::forecast::installation::Installation;
use crate::forecast::{ForecastInput, manifests};
use crate::input::Input;

pub(super) async fn compute(args: &ForecastArgs) -> anyhow::Result<Forecast> {
    // A mistake in a local file shows before the slow read of the cluster.
    let types = args.input.load_before_cluster()?;
    let baseline = args.baseline.as_deref().map(load_baseline).transpose()?;
    let manifests = read_manifests(args)?;
    let source = &args.input.source;
    let mut read = Box::pin(source.read_with_related(&args.connect, &args.belay, args.config.as_deref())).await;
    if manifests.is_some() && source.is_live() {
        read = read.map_err(|error| {
            anyhow::anyhow!(
                "{error:#}\n-f needs the cluster's state. To check manifests without access to the cluster, save it \
with `belay snapshot --file cluster.json.gz`, and pass --from cluster.json.gz"
            )
        });
    }
    let (cluster, installation) = read?;
    let simulator = Simulator { args, query: args.query(), types, installation };
    let mut forecast = match manifests {
        Some(manifests) => {
            let namespace = match args.namespaces.first() {
                Some(first) => first.clone(),
                None => args.connect.namespace().await,
            };
            simulator.with_manifests(cluster, manifests, &namespace)?
        }
        None => simulator.unchanged(cluster)?,
    };
    if let Some(baseline) = &baseline {
        forecast.accept(baseline);
    }
    if !args.namespaces.is_empty() {
        forecast.select_namespaces(&args.namespaces);
    }
    Ok(forecast)
}

fn load_baseline(path: &Path) -> anyhow::Result<Baseline> {
    let read = || anyhow::Ok(serde_json::from_str(&read_to_string(path)?)?);
    read().with_context(|| {
        format!("cannot use {} as a baseline, which must be the output of `belay forecast -o json`", path.display())
    })
}

fn read_manifests(args: &ForecastArgs) -> anyhow::Result<Option<Manifests>> {
    let sources: Vec<Source> = args.manifests.iter().cloned().map(Source::from).collect();
    if sources.contains(&Source::Stdin) && args.input.source.reads_stdin() {
        return Err(UsageError("standard input can be read only once: pass - to either -f or --from".into()).into());
    }
    Ok((!sources.is_empty()).then(|| Manifests::read_with_related(&sources)).transpose()?)
}

/// What the forecasts with and without manifests share.
struct Simulator<'a> {
    args: &'a ForecastArgs,
    query: Query,
    types: Vec<InstanceType>,
    installation: Installation,
}

impl Simulator<'_> {
    fn unchanged(&self, cluster: Cluster) -> anyhow::Result<Forecast> {
        let prepared = self.prepare(cluster)?;
        // Otherwise a failed dump would pass the check.
        anyhow::ensure!(
            self.args.fail_on.is_none() || self.args.input.source.is_live() || !prepared.facts.pods.is_empty(),
            "the input has no pods, so --fail-on cannot check it; add the pods to the dump, or run `belay snapshot`"
        );
        self.run(prepared)
    }

    fn with_manifests(&self, mut cluster: Cluster, manifests: Manifests, namespace: &str) -> anyhow::Result<Forecast> {
        let unchanged = cluster.clone();
        let applied =
            manifests::apply(&mut cluster, manifests, namespace, self.args.scale_up, &|input| self.configure(input))?;
        let before = self.unchanged(unchanged)?;
        let has_new_pods = applied.changes.iter().any(|change| change.growth.is_some());
        let assumptions = [
            (
                has_new_pods && !self.args.covers_all_nodes(),
                "The new pods can be on nodes that are not selected. Use --all to check all of them.",
            ),
            (
                cluster.info.header.as_ref().is_some_and(|header| header.anonymised),
                "The snapshot is anonymized, so the manifests match its objects only if they use the generated names.",
            ),
        ];
        let mut prepared = self.prepare(cluster)?;
        let facts = &mut prepared.facts;
        facts.setbacks = Some(applied.setbacks);
        facts.warnings.extend(applied.warnings);
        facts.warnings.extend(
            assumptions
                .into_iter()
                .filter(|(applies, _)| *applies)
                .map(|(_, text)| Warning::new(WarningReason::AssumedSetting, text)),
        );
        // An object from a manifest can make incomplete input look complete.
        facts
            .warnings
            .extend(before.warnings.iter().filter(|warning| warning.reason == WarningReason::PartialInput).cloned());
        let mut after = self.run(prepared)?;
        after.compare_with(&before, &applied.changes);
        Ok(after)
    }

    fn configure(&self, input: Input) -> Input {
        self.args.input.apply(input, self.types.clone())
    }

    fn prepare(&self, cluster: Cluster) -> anyhow::Result<ForecastInput> {
        let client = if let Query::Drain(drain) = &self.query { Some(drain.client) } else { None };
        ForecastInput::from_cluster(cluster, self.installation.clone(), client, self.args.input.at)
    }

    fn run(&self, ForecastInput { input, mut facts }: ForecastInput) -> anyhow::Result<Forecast> {
        let Input { builder, now, options, about } = self.configure(input);
        facts.kubectl_flags = self.args.connect.kubectl_flags();
        for name in self
            .args
            .namespaces
            .iter()
            .filter(|name| facts.workloads.iter().all(|workload| workload.namespace != **name))
        {
            let message = format!("Namespace {name} has no pods, so it has no findings. Check the value of -n.");
            facts.warnings.push(Warning::new(WarningReason::UnusedSetting, message));
        }
        // Incomplete input can be the reason why a node is not found.
        let forecast = belay_forecast::forecast(builder, now, options, facts, &self.query)
            .inspect_err(|_| print_warnings(&about))?;
        Ok(Forecast { source: about.name, ..forecast })
    }
}
