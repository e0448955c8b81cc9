//! Reads the files that the flags of `belay forecast` specify, and runs the forecast.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use belay_cluster::clock::Clock;
use belay_forecast::{Baseline, Forecast};
use belay_inspect::forecast::installation::{Installation, load_config};
use belay_inspect::forecaster::Forecaster;
use belay_inspect::input::Input;
use belay_manifests::{ChangeSet, Manifests, Purpose};
use belay_objects::InstanceType;
use belay_plan_types::{Warning, WarningReason};
use belay_simulate::builder::SavedNodes;
use belay_snapshot::{Ignore, Source};
use jiff::Timestamp;

use super::args::{ClientChoice, ForecastArgs};
use crate::cli::UsageError;
use crate::cli::output::write_err;
use crate::cli::source::print_warnings;

const WITHOUT_CLUSTER: &str = "To check manifests without a cluster, pass --assume-cluster. To check them against your \
    cluster's state, save it with `belay snapshot --file cluster.json.gz`, and pass --from cluster.json.gz";

pub(super) const IGNORE_HINT: &str = "To skip an unrelated file, pass --ignore GLOB.";

/// What is read once, so that a mistake shows before the slow read of the cluster.
pub(super) struct LocalFiles {
    types: Vec<InstanceType>,
    saved_nodes: Arc<SavedNodes>,
    baseline: Option<Baseline>,
}

impl LocalFiles {
    pub(super) fn load(args: &ForecastArgs) -> anyhow::Result<Self> {
        ensure_stdin_once(args)?;
        ignore(args)?;
        let types = args.input.load_before_cluster()?;
        let saved_nodes = args
            .node_templates
            .load(&args.input, stdin_readers(args) > 0)?;
        if !args.scale_up && !saved_nodes.is_empty() {
            write_err("--node-template has no effect without --scale-up");
        }
        Ok(Self {
            types,
            saved_nodes,
            baseline: args
                .baseline
                .as_deref()
                .map(super::baseline::load)
                .transpose()?,
        })
    }

    /// Applies the flags and these files to the input.
    fn apply(&self, args: &ForecastArgs, mut input: Input) -> Input {
        if args.scale_up {
            input.builder.set_saved_nodes(Arc::clone(&self.saved_nodes));
            input.builder.report_empty_groups();
        }
        args.input.apply(input, self.types.clone())
    }
}

fn ignore(args: &ForecastArgs) -> Result<Ignore, UsageError> {
    Ignore::new(&args.ignore).map_err(|problem| UsageError(format!("invalid --ignore {problem}")))
}

pub(super) async fn compute(args: &ForecastArgs) -> anyhow::Result<Forecast> {
    compute_all(args, &LocalFiles::load(args)?)
        .await?
        .pop()
        .context("no forecast was computed; this is a bug")
}

/// Returns one forecast, or with `--serve --evictor auto` one for each eviction client.
pub(super) async fn compute_all(
    args: &ForecastArgs,
    files: &LocalFiles,
) -> anyhow::Result<Vec<Forecast>> {
    let mut ignore = ignore(args)?;
    let mut manifests = read_manifests(args, &mut ignore).await?;
    let source = &args.input.source;
    let (mut cluster, installation, base) =
        if let Some(manifests) = manifests.as_mut().filter(|_| args.assume_cluster) {
            let (cluster, base) = manifests.assume_cluster()?;
            let config = args.config.as_deref().map(load_config).transpose()?;
            let installation = Installation::find(&cluster, config, &args.belay.belay_namespace)?;
            (cluster, installation, Some(base))
        } else {
            let read = Box::pin(source.read_with_related(
                &args.connect,
                &args.belay,
                args.config.as_deref(),
                &mut ignore,
            ))
            .await;
            let has_alternative = manifests.is_some() && source.is_live();
            let (cluster, installation) = read.map_err(|error| {
                if has_alternative {
                    anyhow::anyhow!("{error:#}\n{WITHOUT_CLUSTER}")
                } else {
                    error
                }
            })?;
            (cluster, installation, None)
        };
    let taken_at = cluster
        .info
        .header
        .as_ref()
        .and_then(|header| header.taken_at)
        .filter(|_| !source.is_live());
    let forecaster = Forecaster {
        is_client_default: args.is_client_default() && !args.assume_cluster,
        detects_client: args.evictor == Some(ClientChoice::Auto),
        query: args.query(),
        installation,
        at: args.input.at,
        namespaces: &args.namespaces,
        kubectl_flags: args.connect.kubectl_flags(),
        requires_pods: (args.fail_on.is_some() || args.serve.is_some()) && !source.is_live(),
        configure: &|input| files.apply(args, input),
        on_failure: &print_warnings,
    };
    if args.serve.is_some() {
        forecaster.ensure_listed(&cluster)?;
    }
    let mut forecasts = if forecaster.detects_client && args.serve.is_some() {
        forecaster.for_each_client(cluster)?
    } else {
        if let Some(base) = base {
            forecaster.install(&mut cluster, base)?;
        }
        vec![match manifests {
            Some(manifests) => forecaster.with_manifests(cluster, manifests)?,
            None => forecaster.unchanged(cluster)?,
        }]
    };
    for forecast in &mut forecasts {
        forecast.input.taken_at = taken_at;
        forecast.input.ignored = (!args.ignore.is_empty()).then(|| ignore.count());
        forecast.warnings.extend(
            taken_at.and_then(|time| old_snapshot(time, args.input.at.unwrap_or_else(Clock::wall))),
        );
        forecast.warnings.sort();
        if let Some(baseline) = &files.baseline {
            forecast.accept(baseline);
        }
        if !args.namespaces.is_empty() {
            forecast.select_namespaces(&args.namespaces);
        }
    }
    Ok(forecasts)
}

/// A job that saves snapshots can fail unnoticed.
fn old_snapshot(taken_at: Timestamp, now: Timestamp) -> Option<Warning> {
    let days = usize::try_from(now.duration_since(taken_at).as_hours() / 24)
        .ok()
        .filter(|days| *days > 0)?;
    let age = belay_core::wording::counted(days, "day");
    let message = format!(
        "The snapshot is {age} old, and the cluster is assumed to be unchanged. Run `belay snapshot` again."
    );
    Some(Warning::new(WarningReason::AssumedSetting, message))
}

/// Returns how many of `-f`, `--base`, `--baseline` and `--from` read standard input.
fn stdin_readers(args: &ForecastArgs) -> usize {
    let flags = [&args.manifests[..], &args.base, args.baseline.as_slice()];
    let readers = flags.into_iter().filter(|paths| {
        paths
            .iter()
            .any(|path| Source::from(path.clone()) == Source::Stdin)
    });
    readers.count() + usize::from(args.input.source.reads_stdin())
}

fn ensure_stdin_once(args: &ForecastArgs) -> Result<(), UsageError> {
    if stdin_readers(args) > 1 {
        return Err(UsageError(
            "standard input can be read only once: pass - to one of -f, --base, --baseline and --from".into(),
        ));
    }
    Ok(())
}

async fn read_manifests(
    args: &ForecastArgs,
    ignore: &mut Ignore,
) -> anyhow::Result<Option<ChangeSet>> {
    let purpose = if args.fail_on.is_some() || args.allow_partial {
        Purpose::Check
    } else {
        Purpose::Forecast
    };
    let sources =
        |paths: &[PathBuf]| -> Vec<Source> { paths.iter().cloned().map(Source::from).collect() };
    let mut read = |paths: &[PathBuf], other_revision: &[PathBuf]| {
        if paths.is_empty() {
            return Ok(None);
        }
        match Manifests::read_for(purpose, &sources(paths), &sources(other_revision), ignore) {
            Ok(manifests) => Ok(Some(manifests)),
            Err(error) if args.is_in_directory(&error.file) => {
                Err(anyhow!("{error}. {IGNORE_HINT}"))
            }
            Err(error) => Err(error.into()),
        }
    };
    let Some(manifests) = read(&args.manifests, &args.base)? else {
        return Ok(None);
    };
    let namespace = match args.namespaces.first() {
        Some(first) => first.clone(),
        None if args.assume_cluster => "default".to_owned(),
        None => args.connect.namespace().await,
    };
    let base = read(&args.base, &args.manifests)
        .context("--base is invalid (omit it to check the change that repairs it)")?;
    Ok(Some(ChangeSet::new(
        manifests,
        base,
        &namespace,
        &args.namespaces,
    )?))
}
