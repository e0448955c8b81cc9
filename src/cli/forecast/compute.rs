//! Reads the files that the flags of `belay forecast` specify, and runs the forecast.

use std::path::Path;

use anyhow::Context as _;
use belay_forecast::{Baseline, Forecast};
use belay_inspect::forecaster::Forecaster;
use belay_manifests::Manifests;
use belay_snapshot::{Source, read_to_string};

use super::args::ForecastArgs;
use crate::cli::UsageError;
use crate::cli::source::print_warnings;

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
    let namespace = match args.namespaces.first() {
        Some(first) => first.clone(),
        None if manifests.is_some() => args.connect.namespace().await,
        None => String::new(),
    };
    let forecaster = Forecaster {
        query: args.query(),
        installation,
        at: args.input.at,
        namespaces: &args.namespaces,
        kubectl_flags: args.connect.kubectl_flags(),
        requires_pods: args.fail_on.is_some() && !source.is_live(),
        configure: &|input| args.input.apply(input, types.clone()),
        on_failure: &print_warnings,
    };
    let mut forecast = match manifests {
        Some(manifests) => forecaster.with_manifests(cluster, manifests, &namespace)?,
        None => forecaster.unchanged(cluster)?,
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
