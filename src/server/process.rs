//! What both servers need: a runtime, logs, signals, the watches that fill the cache.

use std::future::Future;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;

use anyhow::{Context, anyhow, ensure};
use arc_swap::ArcSwap;
use belay_decide::busy::Rule;
use belay_decide::cost::cluster::Cluster;
use kube::Client;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

use super::fill::{Purpose, fill, fill_busy, fill_costs, fill_planned};
use super::{LogArgs, LogFormat, ServerArgs};
use crate::cluster::cache::costs::Costs;
use crate::cluster::cache::index::Index;
use crate::cluster::client;
use crate::cluster::clock::Clock;
use crate::cluster::project::cost::LeftOut;
use crate::cluster::watch::discovery::Resources;
use crate::cluster::watch::{Health, RuleHealth, Watches};
use crate::config::{Config, Selects};
use crate::metrics::Metrics;
use crate::settings::{self, Settings};
use crate::tasks::Tasks;
use crate::webhook::admin::Condition;

/// Runs a command to its end.
pub(super) fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the asynchronous runtime")?
        .block_on(command)
}

/// What every server starts with.
pub(super) struct Process {
    pub(super) client: Client,
    pub(super) config: Config,
    /// What each busy rule selects.
    pub(super) selects: Arc<Vec<Selects>>,
    /// The kinds of other projects, as they are served.
    pub(super) resources: Resources,
    pub(super) settings: Arc<ArcSwap<Settings>>,
    pub(super) index: Index,
    pub(super) health: Vec<Health>,
    /// The watches that only busy rules need.
    pub(super) rule_health: RuleHealth,
    /// What deletion costs are made of; absent while they are off.
    pub(super) costs: Option<CostCache>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) tasks: Tasks,
    pub(super) watches: Watches,
    /// Cancelled at SIGTERM or SIGINT: readiness goes off.
    pub(super) terminate: CancellationToken,
    /// Cancelled when serving is over: everything in the background ends.
    pub(super) stop: CancellationToken,
}

/// A cache of deletion costs, and what fills it.
#[derive(Clone)]
pub(super) struct CostCache {
    pub(super) costs: Costs,
    pub(super) health: Vec<Health>,
    pub(super) left_out: LeftOut,
}

/// The configuration that a server starts with, and its busy rules.
pub(super) struct Prepared {
    config: Config,
    selects: Arc<Vec<Selects>>,
    /// The rules, for the cache.
    pub(super) rules: Vec<Rule>,
}

impl Prepared {
    /// Starts logging and reads the file.
    pub(super) fn load(args: &ServerArgs) -> anyhow::Result<Self> {
        start_logging(&args.log)?;
        let config = Config::load(&args.config).context("--config (BELAY_CONFIG; the chart renders the file)")?;
        let (rules, selects) = config.busy_hints.compile().map_err(|(key, problem)| anyhow!("{key}: {problem}"))?;
        Ok(Self { config, selects: Arc::new(selects), rules })
    }

    /// An empty cluster for deletion costs; absent while they are off.
    pub(super) fn cluster(&self) -> Option<Cluster> {
        let costs = &self.config.deletion_cost;
        costs.enabled.then(|| Cluster::new(costs.options(), costs.stand_down()))
    }
}

impl Process {
    /// Begins to fill `index`, and everything around it; all its tasks run in the `background`, and what watches list anew on `lists`.
    pub(super) async fn start(
        args: &ServerArgs,
        prepared: Prepared,
        index: Index,
        cluster: Option<Cluster>,
        background: Handle,
        lists: Option<Handle>,
    ) -> anyhow::Result<Self> {
        let Prepared { config, selects, .. } = prepared;
        let index = index.controlled_by(config.controller(&args.namespace));
        let client = client::connect().await?;
        let settings = Arc::new(ArcSwap::from_pointee(Settings::of(&config, &args.namespace)));
        let stop = CancellationToken::new();
        let terminate = on_signal().context("cannot listen for signals")?;
        let metrics = Arc::new(Metrics::default());
        let tasks = Tasks::new(terminate.clone()).on(background, lists);
        let watches =
            Watches { client: client.clone(), tasks: tasks.clone(), metrics: metrics.clone(), stop: stop.clone() };
        let resources = Resources::default();
        let rules = config.rules(&args.namespace);
        let costs = cluster.map(Costs::new);
        let purpose = Purpose::of(&config, costs.clone(), LeftOut::of(rules.clone(), &selects, index.rules()));
        index.set_signals(&settings.load().signals, Clock::wall());
        let reading = fill(&watches, &index, &resources, &purpose);
        let health = reading.holds;
        let costs = costs.map(|costs| {
            let besides = fill_costs(&watches, &resources, &costs);
            let has_plans = config.consolidation.mode != crate::config::ConsolidationMode::Off;
            let planned = has_plans.then(|| fill_planned(&watches, &resources, &costs));
            let health = reading.costs.into_iter().chain(besides).chain(planned).collect();
            CostCache { costs, health, left_out: purpose.left_out }
        });
        let rule_health = fill_busy(&watches, &index, &resources, &selects, &rules);
        let (touched, in_force) = (index.clone(), Arc::clone(&settings));
        tasks.spawn(
            "configuration",
            settings::follow(
                args.config.clone(),
                config.clone(),
                args.namespace.clone(),
                Arc::clone(&settings),
                move || {
                    touched.set_signals(&in_force.load().signals, Clock::wall());
                    touched.enqueue_workloads_with_holds();
                    touched.enqueue_policies();
                    touched.enqueue_busy_pods();
                },
                stop.clone(),
            ),
        );
        Ok(Self {
            client,
            config,
            selects,
            resources,
            settings,
            index,
            health,
            rule_health,
            costs,
            metrics,
            tasks,
            watches,
            terminate,
            stop,
        })
    }
}

/// What must be so for a server to be ready: it is not ending, and its caches are filled. Those of what busy rules and
/// EvictionRequests ask and deletion costs read are waited for only until it is known that they cannot be filled, such
/// as for want of a right: one wrong rule must not take down the rest.
pub(super) fn conditions(
    terminate: &CancellationToken,
    health: Vec<Health>,
    rule_health: &RuleHealth,
    costs: Option<&CostCache>,
    requests: Option<&Health>,
) -> Vec<Condition> {
    let terminating = terminate.clone();
    let serving = move || if terminating.is_cancelled() { Err("shutting down".to_owned()) } else { Ok(()) };
    let caches = health.into_iter().map(|health| -> Condition { ("cache", Arc::new(move || health.ready())) });
    let governing = rule_health.pods.iter().cloned();
    let governing = governing.map(|health| -> Condition { ("cache", Arc::new(move || health.ready())) });
    let asked = rule_health.inputs.iter().flatten().chain(costs.iter().flat_map(|filled| &filled.health));
    let asked = asked.chain(requests).cloned();
    let asked = asked.map(|health| -> Condition { ("cache", Arc::new(move || health.settled())) });
    std::iter::once::<Condition>(("serving", Arc::new(serving))).chain(caches).chain(governing).chain(asked).collect()
}

/// What is not logged unless asked for by name: kube tells of every failed request and every broken watch before the
/// caller does, which is ten lines a second while the API server is away. Each caller says it once, with what it was
/// about.
const QUIET: &str = "kube_client::client=off,kube_runtime::watcher=off";

/// Starts logging to standard error.
pub(super) fn start_logging(args: &LogArgs) -> anyhow::Result<()> {
    let filter = filter(args.log.as_deref(), std::env::var("RUST_LOG").ok().as_deref())?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).with_writer(std::io::stderr);
    match args.log_format {
        LogFormat::Text => builder.init(),
        LogFormat::Json => builder.json().init(),
    }
    Ok(())
}

fn filter(ours: Option<&str>, of_all: Option<&str>) -> anyhow::Result<EnvFilter> {
    let (name, text) = chosen(ours, of_all);
    let wrong = || format!("{name}: {text:?} is not a log filter; write one like info or info,belay=debug");
    let spelled = |word: &str| match word.rsplit('=').next() {
        Some(level) if level.eq_ignore_ascii_case("warning") => word[..word.len() - "ing".len()].to_owned(),
        _ => word.to_owned(),
    };
    let words: Vec<String> = text.split(',').map(str::trim).map(spelled).collect();
    // That of every program may name modules of any.
    ensure!(name == "RUST_LOG" || words.iter().all(|word| is_valid_directive(word)), wrong());
    let mut of_server: Vec<(usize, String)> = words.iter().filter_map(|word| for_the_server(word)).collect();
    // Of two for one target the last counts.
    of_server.sort_by_key(|(length, _)| *length);
    let of_server: Vec<String> = of_server.into_iter().map(|(_, word)| word).collect();
    EnvFilter::try_new(format!("{QUIET},{}", [of_server, words].concat().join(","))).with_context(wrong)
}

/// What is asked of Belay or its webhook holds for the server under it too, which is a package of its own. With how
/// specific the word is.
fn for_the_server(word: &str) -> Option<(usize, String)> {
    let (target, level) = word.split_once('=').unwrap_or((word, "trace"));
    let below = if matches!(target, "belay" | "belay::webhook") {
        ""
    } else {
        target.strip_prefix("belay::webhook::server")?
    };
    Some((target.len(), format!("webhook_server{below}={level}")))
}

/// The packages that log, by the first word of their names. The chart knows the same.
const LOGGING: [&str; 9] = ["belay", "webhook", "kube", "hyper", "h2", "rustls", "tokio", "tower", "axum"];

/// A word alone that is no level is taken for a module, which switches all others off: `verbose` would silence errors too.
fn is_valid_directive(word: &str) -> bool {
    word.contains(['=', '[', ']', ':'])
        || word.parse::<LevelFilter>().is_ok()
        || word.split('_').next().is_some_and(|first| LOGGING.contains(&first))
}

/// The filter that was asked for, and where: ours, else that of every program in Rust, else one line a decision that
/// changed something.
fn chosen<'a>(ours: Option<&'a str>, of_all: Option<&'a str>) -> (&'static str, &'a str) {
    let filled = |text: &&str| !text.is_empty();
    match (ours.filter(filled), of_all.filter(filled)) {
        (Some(ours), _) => ("BELAY_LOG", ours),
        (None, Some(of_all)) => ("RUST_LOG", of_all),
        (None, None) => ("BELAY_LOG", "info"),
    }
}

/// Who this replica is, in the election and to those who probe. Outside a cluster two processes must still differ.
pub(super) fn identity(pod_name: Option<&str>) -> String {
    pod_name.map_or_else(|| format!("belay-{:016x}", RandomState::new().build_hasher().finish()), str::to_owned)
}

/// A token that SIGTERM or SIGINT cancels.
fn on_signal() -> std::io::Result<CancellationToken> {
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let token = CancellationToken::new();
    let cancelled = token.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        cancelled.cancel();
    });
    Ok(token)
}

#[cfg(test)]
mod tests;
