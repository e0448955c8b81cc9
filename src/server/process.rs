//! Setup that both servers share: the configuration, signal handling, and the watches that fill the cache.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;

use anyhow::{Context, anyhow};
use arc_swap::ArcSwap;
use belay_busy_rules::Rule;
use belay_cost_controller::options::empty_cluster;
use belay_cost_ranking::cluster::Cluster;
use kube::Client;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::Options;
use super::admin::{self, Admin, Condition};
use super::metrics::ServerMetrics;
use belay_cache::index::{Index, WorkloadKey};
use belay_cache::populate::{WatchNeeds, start_watches, watch_busy_inputs};
use belay_cache::project::scale_down::CostExclusions;
use belay_cache::rule_health::RuleHealth;
use belay_cache::settings::{self, Settings};
use belay_client::clock::Clock;
use belay_client::connection;
use belay_client::tasks::Tasks;
use belay_client::watch::discovery::Resources;
use belay_client::watch::{Health, Watches};
use belay_config::{Config, ConsolidationMode, RuleSelector};
use belay_cost_controller::cache::DeletionCostCache;
use belay_cost_controller::watches::CostFeed;
use belay_cost_controller::watches::{watch_consolidation_plan, watch_cost_inputs};

/// The state that both servers start with.
pub(super) struct Process {
    pub(super) client: Client,
    pub(super) config: Config,
    /// The selector of each busy rule.
    pub(super) rule_selectors: Arc<Vec<RuleSelector>>,
    /// The third-party kinds that the API server serves.
    pub(super) resources: Resources,
    pub(super) settings: Arc<ArcSwap<Settings>>,
    pub(super) index: Index,
    /// Health of the watches that eviction decisions need.
    pub(super) health: Vec<Health>,
    /// The watches that only busy rules need.
    pub(super) rule_health: RuleHealth,
    /// `None` if deletion costs are disabled.
    pub(super) costs: Option<CostCache>,
    pub(super) metrics: ServerMetrics,
    pub(super) tasks: Tasks,
    pub(super) watches: Watches,
    /// Canceled on SIGTERM, SIGINT or the failure of a task, which makes the server unready.
    pub(super) terminate: CancellationToken,
    /// Canceled after the server has stopped serving, which stops all background tasks.
    pub(super) stop: CancellationToken,
}

/// The deletion cost cache and the health of its watches.
#[derive(Clone)]
pub(super) struct CostCache {
    pub(super) costs: DeletionCostCache,
    pub(super) health: Vec<Health>,
    /// Pods that are excluded from deletion costs.
    pub(super) left_out: CostExclusions,
}

/// The configuration that a server starts with, and its busy rules.
pub(super) struct StartupConfig {
    config: Config,
    rule_selectors: Arc<Vec<RuleSelector>>,
    /// The rules, for the cache.
    pub(super) rules: Vec<Rule>,
}

impl StartupConfig {
    /// Reads the configuration file.
    pub(super) fn load(options: &Options) -> anyhow::Result<Self> {
        let config =
            Config::load(&options.config).context("failed to load --config (BELAY_CONFIG)")?;
        let (rules, rule_selectors) = config
            .busy_hints
            .compile()
            .map_err(|(key, problem)| anyhow!("{key}: {problem}"))?;
        Ok(Self {
            config,
            rule_selectors: Arc::new(rule_selectors),
            rules,
        })
    }

    /// Returns an empty cluster model for deletion costs, or `None` if they are disabled.
    pub(super) fn cost_model(&self) -> Option<Cluster> {
        let costs = &self.config.deletion_cost;
        costs.enabled.then(|| empty_cluster(costs))
    }
}

impl Process {
    /// Creates the client, and starts the signal handlers, the configuration reload and the watches that fill `index`
    /// and the other caches. Supervised tasks run on `background`. If `lists` is set, re-lists run there, except those
    /// of discovered kinds.
    pub(super) fn start(
        options: &Options,
        startup: StartupConfig,
        index: Index,
        cost_model: Option<Cluster>,
        background: Handle,
        lists: Option<Handle>,
    ) -> anyhow::Result<Self> {
        let StartupConfig {
            config,
            rule_selectors,
            ..
        } = startup;
        let index = index.with_controller(WorkloadKey::for_controller(&config, &options.namespace));
        let client = connection::connect()?;
        let settings = Settings::from_config(&config, &options.namespace);
        let settings = Arc::new(ArcSwap::from_pointee(settings));

        let stop = CancellationToken::new();
        let terminate = on_signal().context("failed to install signal handlers")?;
        let metrics = ServerMetrics::new();
        let tasks = Tasks::new(terminate.clone()).with_runtimes(background, lists);
        let watches = Watches {
            client: client.clone(),
            tasks: tasks.clone(),
            metrics: metrics.registry.watches.clone(),
            stop: stop.clone(),
        };

        let resources = Resources::default();
        let rules = config.rules(&options.namespace);
        let costs = cost_model.map(DeletionCostCache::new);
        let cost_exclusions = CostExclusions::new(rules.clone(), &rule_selectors, index.rules());
        let cost_feed = costs
            .clone()
            .map(|costs| CostFeed::new(costs, cost_exclusions.clone()));
        let needs = WatchNeeds::from_config(&config);
        index.set_signals(&settings.load().signals, Clock::wall());

        let watch_health = start_watches(&watches, &index, &resources, &needs, cost_feed);
        let costs = costs.map(|costs| {
            let mut health = watch_health.second;
            health.extend(start_cost_watches(&watches, &resources, &costs, &config));
            CostCache {
                costs,
                health,
                left_out: cost_exclusions,
            }
        });
        let rule_health = watch_busy_inputs(&watches, &index, &resources, &rule_selectors, &rules);

        let process = Self {
            client,
            config,
            rule_selectors,
            resources,
            settings,
            index,
            health: watch_health.holds,
            rule_health,
            costs,
            metrics,
            tasks,
            watches,
            terminate,
            stop,
        };
        process.start_config_reload(options);
        Ok(process)
    }

    /// Spawns the task that applies changes of the configuration file.
    fn start_config_reload(&self, options: &Options) {
        let index = self.index.clone();
        let settings = Arc::clone(&self.settings);
        let on_change = move || {
            index.set_signals(&settings.load().signals, Clock::wall());
            index.enqueue_workloads_with_holds();
            index.enqueue_policies();
            index.enqueue_busy_pods();
        };

        let reload = settings::reload_on_change(
            options.config.clone(),
            self.config.clone(),
            options.namespace.clone(),
            Arc::clone(&self.settings),
            on_change,
            self.stop.clone(),
        );
        self.tasks.spawn("configuration", reload);
    }

    /// Returns the [`conditions`] of this process.
    pub(super) fn readiness_conditions(&self) -> Vec<Condition> {
        conditions(
            &self.terminate,
            self.health.clone(),
            &self.rule_health,
            self.costs.as_ref(),
        )
    }

    /// Spawns the server for probes and metrics, which runs until [`Self::stop_background_tasks`] is called.
    pub(super) fn start_admin_server(
        &self,
        listener: TcpListener,
        conditions: Vec<Condition>,
    ) -> JoinHandle<std::io::Result<()>> {
        let metrics = Arc::clone(&self.metrics.registry);
        let admin = Admin {
            conditions: Arc::new(conditions),
            metrics: Arc::new(move || metrics.encode()),
        };
        tokio::spawn(admin::serve(listener, admin, self.stop.clone()))
    }

    /// Tells all background tasks to stop, and waits for the admin server.
    pub(super) async fn stop_background_tasks(
        &self,
        admin_server: JoinHandle<std::io::Result<()>>,
    ) -> anyhow::Result<()> {
        self.stop.cancel();
        admin_server
            .await
            .context("the admin server failed")?
            .context("the admin server failed")
    }
}

/// Starts the watches that only deletion costs need, and returns their health.
fn start_cost_watches(
    watches: &Watches,
    resources: &Resources,
    costs: &DeletionCostCache,
    config: &Config,
) -> Vec<Health> {
    let mut health = watch_cost_inputs(watches, resources, costs);
    if config.consolidation.mode != ConsolidationMode::Off {
        let consolidation = config.consolidation.clone();
        health.push(watch_consolidation_plan(
            watches,
            resources,
            costs,
            consolidation,
        ));
    }
    health
}

pub(super) async fn bind_admin_listener(options: &Options) -> anyhow::Result<TcpListener> {
    let address = options.admin_listen;
    super::listener::bind(address)
        .await
        .with_context(|| format!("cannot listen on BELAY_ADMIN_LISTEN {address}"))
}

/// Returns the error with which a server exits after a supervised task has failed.
pub(super) fn task_failure(task: &str) -> anyhow::Error {
    anyhow!("task {task:?} exited unexpectedly; this is a bug in Belay, see the earlier log lines")
}

/// Returns the readiness conditions: the server is not shutting down, and the given caches are treated as synced.
///
/// A cache that only busy rule inputs or deletion costs need stops blocking readiness once its error persists or
/// needs intervention, such as a missing permission. One broken rule must not disable everything else.
fn conditions(
    terminate: &CancellationToken,
    health: Vec<Health>,
    rule_health: &RuleHealth,
    costs: Option<&CostCache>,
) -> Vec<Condition> {
    let terminating = terminate.clone();
    let serving = move || {
        if terminating.is_cancelled() {
            Err("shutting down".to_owned())
        } else {
            Ok(())
        }
    };
    let mut conditions: Vec<Condition> = vec![("serving", Arc::new(serving))];

    let required_caches = health.into_iter().chain(rule_health.pods.iter().cloned());
    for cache in required_caches {
        conditions.push(("cache", Arc::new(move || cache.ready())));
    }

    let rule_inputs = rule_health.inputs.iter().flatten();
    let cost_inputs = costs.iter().flat_map(|cost_cache| &cost_cache.health);
    let optional_caches = rule_inputs.chain(cost_inputs);
    for cache in optional_caches {
        let cache = cache.clone();
        conditions.push(("cache", Arc::new(move || cache.settled())));
    }

    conditions
}

/// Returns this replica's identity for leader election and probes. Without a pod name it is random, so that it is
/// unique.
pub(super) fn identity(pod_name: Option<&str>) -> String {
    match pod_name {
        Some(name) => name.to_owned(),
        None => format!("belay-{:016x}", RandomState::new().build_hasher().finish()),
    }
}

/// Returns a token that SIGTERM or SIGINT cancels.
pub(super) fn on_signal() -> std::io::Result<CancellationToken> {
    #[cfg(unix)]
    use tokio::signal::unix::{SignalKind, signal};

    #[cfg(unix)]
    let mut terminate = signal(SignalKind::terminate())?;
    #[cfg(unix)]
    let mut interrupt = signal(SignalKind::interrupt())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_shutdown()?;
    #[cfg(windows)]
    let mut interrupt = tokio::signal::windows::ctrl_c()?;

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
