//! Reads the files that the flags of `belay forecast` specify, and runs the forecast.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use belay_client::clock::Clock;
use belay_forecast::{Baseline, Forecast};
use belay_forecast_input::forecast::installation::{Installation, load_config};
use belay_forecast_input::forecaster::Forecaster;
use belay_input::{Cluster, Ignore, Source};
use belay_manifests::{ChangeSet, Manifests, Purpose};
use belay_messages::{Warning, WarningReason};
use belay_objects::InstanceType;
use belay_scheduler::builder::SavedNodes;
use belay_scheduler_input::Input;
use jiff::Timestamp;

use super::args::ForecastArgs;
use crate::cli::UsageError;
use crate::cli::output::write_err;
use crate::cli::source::print_warnings;

const WITHOUT_CLUSTER: &str = "To check manifests without a cluster, pass --assume-cluster. To check them against your \
    cluster's state, save it with `belay snapshot --file cluster.json.gz`, and pass --from cluster.json.gz";

pub(super) const IGNORE_HINT: &str = "To skip an unrelated file, pass --ignore GLOB.";

/// The files that are read once and before the cluster, so that a mistake in them shows without that slow read.
pub(super) struct LocalFiles {
    instance_types: Vec<InstanceType>,
    saved_nodes: Arc<SavedNodes>,
    baseline: Option<Baseline>,
}

impl LocalFiles {
    pub(super) fn load(args: &ForecastArgs) -> anyhow::Result<Self> {
        ensure_stdin_once(args)?;
        parse_ignore(args)?;

        let instance_types = args.input.load_before_cluster()?;
        let saved_nodes = args
            .node_templates
            .load(&args.input, stdin_readers(args) > 0)?;
        if !args.scale_up && !saved_nodes.is_empty() {
            write_err("--node-template has no effect without --scale-up");
        }
        let baseline = args
            .baseline
            .as_deref()
            .map(super::baseline::load)
            .transpose()?;

        Ok(Self {
            instance_types,
            saved_nodes,
            baseline,
        })
    }

    /// Applies the input flags and the instance types to the input, and with `--scale-up` the saved nodes.
    fn apply(&self, args: &ForecastArgs, mut input: Input) -> Input {
        if args.scale_up {
            input.builder.set_saved_nodes(Arc::clone(&self.saved_nodes));
            input.builder.report_empty_groups();
        }
        args.input.apply(input, self.instance_types.clone())
    }
}

fn parse_ignore(args: &ForecastArgs) -> Result<Ignore, UsageError> {
    Ignore::new(&args.ignore).map_err(|problem| UsageError(format!("invalid --ignore {problem}")))
}

pub(super) async fn compute(args: &ForecastArgs) -> anyhow::Result<Forecast> {
    let files = LocalFiles::load(args)?;
    let mut forecasts = compute_all(args, &files).await?;
    forecasts
        .pop()
        .context("no forecast was computed; this is a bug")
}

/// Returns one forecast, or with `--serve --evictor auto` one for each eviction client.
pub(super) async fn compute_all(
    args: &ForecastArgs,
    files: &LocalFiles,
) -> anyhow::Result<Vec<Forecast>> {
    let mut ignore = parse_ignore(args)?;
    let mut manifests = read_manifests(args, &mut ignore).await?;
    let StartingState {
        mut cluster,
        installation,
        assumed_base,
    } = match &mut manifests {
        Some(manifests) if args.assume_cluster => assume_cluster(args, manifests)?,
        _ => read_cluster(args, manifests.is_some(), &mut ignore).await?,
    };
    let is_live = args.input.source.is_live();
    let taken_at = match &cluster.info.header {
        Some(header) if !is_live => header.taken_at,
        _ => None,
    };

    let forecaster = Forecaster {
        is_client_default: args.is_client_default() && !args.assume_cluster,
        detects_client: args.detects_client(),
        query: args.query(),
        installation,
        at: args.input.at,
        namespaces: &args.namespaces,
        kubectl_flags: args.connect.kubectl_flags(),
        requires_pods: (args.fail_on.is_some() || args.serve.is_some()) && !is_live,
        configure: &|input| files.apply(args, input),
        on_failure: &print_warnings,
    };
    if args.serve.is_some() {
        forecaster.ensure_listed(&cluster)?;
    }

    let mut forecasts = if forecaster.detects_client && args.serve.is_some() {
        forecaster.for_each_client(cluster)?
    } else {
        if let Some(base) = assumed_base {
            forecaster.install(&mut cluster, base)?;
        }
        let forecast = match manifests {
            Some(manifests) => forecaster.with_manifests(cluster, manifests)?,
            None => forecaster.forecast(cluster)?,
        };
        vec![forecast]
    };

    for forecast in &mut forecasts {
        describe_input(forecast, args, taken_at, &ignore);
        if let Some(baseline) = &files.baseline {
            forecast.accept(baseline);
        }
        if !args.namespaces.is_empty() {
            forecast.select_namespaces(&args.namespaces);
        }
    }
    Ok(forecasts)
}

/// The cluster before the manifests of `-f` are applied.
struct StartingState {
    cluster: Cluster,
    installation: Installation,
    /// With `--assume-cluster`, the manifests to install in the cluster first.
    assumed_base: Option<ChangeSet>,
}

/// Builds the cluster of `--assume-cluster` from the manifests.
fn assume_cluster(args: &ForecastArgs, manifests: &mut ChangeSet) -> anyhow::Result<StartingState> {
    let (cluster, base) = manifests.assume_cluster()?;
    let config = args.config.as_deref().map(load_config).transpose()?;
    let installation = Installation::find(&cluster, config, &args.belay.belay_namespace)?;
    Ok(StartingState {
        cluster,
        installation,
        assumed_base: Some(base),
    })
}

/// Reads the live cluster, or the files of `--from`.
async fn read_cluster(
    args: &ForecastArgs,
    has_manifests: bool,
    ignore: &mut Ignore,
) -> anyhow::Result<StartingState> {
    let source = &args.input.source;
    let read = source.read_with_related(&args.connect, &args.belay, args.config.as_deref(), ignore);
    match Box::pin(read).await {
        Ok((cluster, installation)) => Ok(StartingState {
            cluster,
            installation,
            assumed_base: None,
        }),
        Err(error) if has_manifests && source.is_live() => {
            Err(anyhow!("{error:#}\n{WITHOUT_CLUSTER}"))
        }
        Err(error) => Err(error),
    }
}

/// Adds the snapshot's time, a warning about its age, and the number of ignored entries to a forecast.
fn describe_input(
    forecast: &mut Forecast,
    args: &ForecastArgs,
    taken_at: Option<Timestamp>,
    ignore: &Ignore,
) {
    forecast.input.taken_at = taken_at;
    forecast.input.ignored = (!args.ignore.is_empty()).then(|| ignore.count());

    if let Some(taken_at) = taken_at {
        let now = args.input.at.unwrap_or_else(Clock::wall);
        forecast
            .warnings
            .extend(old_snapshot_warning(taken_at, now));
    }
    forecast.warnings.sort();
}

/// Warns about a snapshot that is at least one day old, because a job that saves snapshots can fail unnoticed.
fn old_snapshot_warning(taken_at: Timestamp, now: Timestamp) -> Option<Warning> {
    let days = usize::try_from(now.duration_since(taken_at).as_hours() / 24).ok()?;
    if days == 0 {
        return None;
    }

    let age = belay_messages::wording::counted(days, "day");
    let message = format!(
        "The snapshot is {age} old, and the cluster is assumed to be unchanged. Run `belay snapshot` again."
    );
    Some(Warning::new(WarningReason::AssumedSetting, message))
}

/// Returns how many of `-f`, `--base`, `--baseline` and `--from` read standard input.
fn stdin_readers(args: &ForecastArgs) -> usize {
    let has_stdin = |paths: &[PathBuf]| {
        paths
            .iter()
            .any(|path| Source::from(path.clone()) == Source::Stdin)
    };
    usize::from(has_stdin(&args.manifests))
        + usize::from(has_stdin(&args.base))
        + usize::from(has_stdin(args.baseline.as_slice()))
        + usize::from(args.input.source.reads_stdin())
}

fn ensure_stdin_once(args: &ForecastArgs) -> Result<(), UsageError> {
    if stdin_readers(args) > 1 {
        return Err(UsageError(
            "standard input can be read only once: pass - to one of -f, --base, --baseline and --from".into(),
        ));
    }
    Ok(())
}

/// Reads `-f` and `--base`. Returns `None` if `-f` is not set.
async fn read_manifests(
    args: &ForecastArgs,
    ignore: &mut Ignore,
) -> anyhow::Result<Option<ChangeSet>> {
    let Some(manifests) = read_revision(args, &args.manifests, &args.base, ignore)? else {
        return Ok(None);
    };

    let namespace = match args.namespaces.first() {
        Some(first) => first.clone(),
        None if args.assume_cluster => "default".to_owned(),
        None => args.connect.namespace().await?,
    };
    let base = read_revision(args, &args.base, &args.manifests, ignore)
        .context("--base is invalid (omit it to check the change that repairs it)")?;

    let changes = ChangeSet::new(manifests, base, &namespace, &args.namespaces)?;
    Ok(Some(changes))
}

/// Reads one revision of the manifests. Returns `None` if it has no paths.
fn read_revision(
    args: &ForecastArgs,
    paths: &[PathBuf],
    other_revision: &[PathBuf],
    ignore: &mut Ignore,
) -> anyhow::Result<Option<Manifests>> {
    if paths.is_empty() {
        return Ok(None);
    }

    let purpose = if args.fail_on.is_some() || args.allow_partial {
        Purpose::Check
    } else {
        Purpose::Forecast
    };
    let sources =
        |paths: &[PathBuf]| -> Vec<Source> { paths.iter().cloned().map(Source::from).collect() };
    match Manifests::read_for(purpose, &sources(paths), &sources(other_revision), ignore) {
        Ok(manifests) => Ok(Some(manifests)),
        Err(error) if args.is_in_directory(&error.file) => Err(anyhow!("{error}. {IGNORE_HINT}")),
        Err(error) => Err(error.into()),
    }
}
