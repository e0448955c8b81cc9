//! `belay webhook`: serves the admission webhooks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use belay_busy_hints::handler::HintHandler;
use belay_cost_controller::bindings::BINDINGS_PATH;
use belay_cost_ranking::cluster::Cluster;
use belay_execute_controller::steering::STEERING_PATH;
use belay_webhook::{Disabled, Handler};
use futures::FutureExt as _;
use kube::Client;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use webhook_certs::{CertResolver, ClientAuth, Jitter, LeafRequest};

use super::Options;
use super::process::{Process, StartupConfig, bind_admin_listener, identity, task_failure};
use belay_cache::index::Index;
use belay_cache::live::pods::LiveReader;
use belay_cache::populate::watch_services;
use belay_cache::trust::Trust;
use belay_client::connection;
use belay_client::tasks::lower_thread_priority;
use belay_client::watch;
use belay_config::{Certs, CertsMode};
use belay_cost_controller::bindings::BindingHandler;
use belay_execute_controller::steering::SteeringHandler;
use belay_execute_controller::steering::cache::SteeringCache;
use belay_webhook::leaf::{ServingLeaf, Source};
use belay_webhook::recorder::Recorder;
use belay_webhook::{Handlers, fallback, router, runtime, server_options};
use webhook_server::{Server, Telemetry};

/// How long to wait for the caches before serving. It is several times the list duration of a large cluster, but short
/// compared with an API server outage, after which all clients reconnect concurrently.
const CACHE_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of threads in each of the background and list runtimes. With two, a long list does not block the other tasks.
const BACKGROUND_THREADS: usize = 2;

/// A third of the request thread's scheduling weight. Requests run first, but the caches stay current under any load.
const BACKGROUND_NICENESS: i32 = 5;

/// A tenth of the request thread's weight, for re-lists. At niceness 5, a request on a busy core still waits for a
/// list's time slice to end. Other containers gain nothing from this, because CPU time is divided by cgroup first.
const LIST_NICENESS: i32 = 10;

/// Runs the webhook server, with separate runtimes for requests and watches.
///
/// A watch occupies its thread for milliseconds per page of a list, and much longer for the complete list. In a shared
/// runtime, a request would wait for it even if another thread were idle.
pub(crate) fn run(
    options: &Options,
    listen: SocketAddr,
    clients: Option<ClientAuth>,
) -> anyhow::Result<()> {
    let background = low_priority_runtime("background", BACKGROUND_NICENESS)?;
    let lists = low_priority_runtime("lists", LIST_NICENESS)?;
    let requests = runtime().context("cannot start the thread for requests")?;

    let result = requests.block_on(serve(
        options,
        listen,
        clients,
        background.handle().clone(),
        lists.handle().clone(),
    ));

    background.shutdown_background();
    lists.shutdown_background();
    result
}

fn low_priority_runtime(name: &str, niceness: i32) -> anyhow::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(BACKGROUND_THREADS)
        .thread_name(name)
        .enable_all()
        .on_thread_start(move || lower_thread_priority(niceness))
        .build()
        .context("cannot start the threads for watches")
}

/// Serves until the process receives a signal, or one of its tasks fails.
async fn serve(
    options: &Options,
    listen: SocketAddr,
    clients: Option<ClientAuth>,
    background: Handle,
    lists: Handle,
) -> anyhow::Result<()> {
    let mut startup = StartupConfig::load(options)?;
    let index = Index::new(std::mem::take(&mut startup.rules));
    let cost_model = startup.cost_model().map(Cluster::only_ranks);
    let mut process = Process::start(options, startup, index, cost_model, background, Some(lists))?;
    if process.config.eviction_hold.enabled {
        let services = watch_services(&process.watches, &process.index);
        process.health.push(services);
    }

    // A connection is driven by the runtime that opened it, so live reads need a separate client from the watches.
    let live_client = connection::connect()?;
    let fallback_client = connection::connect_unpooled()?;
    let live = LiveReader::new(live_client.clone(), process.resources.clone())
        .with_fallback(fallback_client);

    let listener = super::listener::bind(listen)
        .await
        .with_context(|| format!("cannot listen on BELAY_LISTEN {listen}"))?;
    let admin_listener = bind_admin_listener(options).await?;

    let resolver = CertResolver::new();
    let leaf = start_serving_certificate(options, &process, Arc::clone(&resolver));
    let tls = resolver
        .server_config(clients)
        .context("cannot set up TLS")?;
    let handlers = start_handlers(options, &process, live);
    let router = router(&handlers, other_handlers(&process, live_client));

    let mut conditions = process.readiness_conditions();
    conditions.push(("certificate", Arc::new(move || leaf.ready())));
    let telemetry = process.metrics.registry.register(Telemetry::register);
    let admin_server = process.start_admin_server(admin_listener, conditions);

    tracing::info!(%listen, admin = %options.admin_listen, "serving");
    let failed_task = terminate_on_task_failure(&process);
    let server = Server::https(tls, router)
        .options(server_options())
        .fallback(fallback(handlers))
        .telemetry(telemetry);
    wait_for_caches(&process).await;
    let shutdown = server.serve(listener, process.terminate.clone()).await;
    tracing::info!(
        cut_connections = shutdown.aborted_connections,
        cut_requests = shutdown.aborted_requests,
        "stopped serving"
    );

    process.stop_background_tasks(admin_server).await?;
    match failed_task.now_or_never() {
        Some(Ok(task)) => Err(task_failure(task)),
        _ => Ok(()),
    }
}

/// Starts the task that keeps a current certificate in `resolver`, and the watches that it needs.
fn start_serving_certificate(
    options: &Options,
    process: &Process,
    resolver: Arc<CertResolver>,
) -> ServingLeaf {
    let trust = Trust::watch(&process.watches, &options.namespace, &process.config);
    ServingLeaf::spawn(
        trust,
        certificate_source(&process.config.certs, options),
        resolver,
        Arc::clone(&process.metrics.registry),
        &process.tasks,
        process.stop.clone(),
    )
}

/// Creates the state of the admission handlers, and starts their background tasks.
fn start_handlers(options: &Options, process: &Process, live: LiveReader) -> Arc<Handlers> {
    let Process {
        config,
        metrics,
        tasks,
        stop,
        ..
    } = process;
    let recorder = Recorder::start(
        &process.client,
        config.writes_per_second,
        Arc::clone(&metrics.registry),
        tasks,
        stop,
    );

    let handlers = Arc::new(Handlers {
        health: process.health.clone(),
        rule_health: process.rule_health.clone(),
        rule_selectors: Arc::clone(&process.rule_selectors),
        live: Some(live),
        replica: identity(options.pod_name.as_deref()),
        ..Handlers::new(
            process.index.clone(),
            Arc::clone(&process.settings),
            recorder,
            Arc::clone(&metrics.registry),
        )
    });

    let flush = handlers.recorder.clone().flush_periodically(
        handlers.index.clone(),
        handlers.clock,
        stop.clone(),
    );
    tasks.spawn("last requests", flush);
    if let Some(cache) = process.costs.clone() {
        tasks.spawn("ranks", cache.costs.keep_ranked(cache.health, stop.clone()));
    }

    handlers
}

/// Creates the handlers of busy hints, deletion costs and steering.
fn other_handlers(process: &Process, live_client: Client) -> Vec<Arc<dyn Handler>> {
    let bindings: Arc<dyn Handler> = match process.costs.clone() {
        Some(cache) => Arc::new(BindingHandler::new(
            cache.costs,
            cache.health,
            cache.left_out,
            process.metrics.costs.clone(),
        )),
        None => Arc::new(Disabled(BINDINGS_PATH)),
    };

    // Steering allows every Binding while its cache is not current, so its watch is not a readiness condition.
    let steering: Arc<dyn Handler> = if process.config.consolidation.steers_pods() {
        let cache = SteeringCache::watch(&process.watches);
        Arc::new(SteeringHandler::new(cache, live_client))
    } else {
        Arc::new(Disabled(STEERING_PATH))
    };

    vec![Arc::new(HintHandler), bindings, steering]
}

/// Makes a failed task trigger the same graceful shutdown as SIGTERM, so that the API server can switch to other
/// replicas. The handle yields the name of the failed task.
fn terminate_on_task_failure(process: &Process) -> JoinHandle<&'static str> {
    let tasks = process.tasks.clone();
    let terminate = process.terminate.clone();
    tokio::spawn(async move {
        let task = tasks.failed().await;
        terminate.cancel();
        task
    })
}

/// Waits until each required cache has synced or has a lasting error, for at most [`CACHE_SYNC_TIMEOUT`].
///
/// A restarted container remains an endpoint of its Service until the control plane sees that it is not ready. Until
/// then, connections wait in the listener's backlog, and the API server's timeout is longer than a list takes. A
/// replica that cannot sync starts anyway and allows evictions with a warning. Otherwise every eviction would wait for
/// that timeout.
async fn wait_for_caches(process: &Process) {
    let required_caches = process.health.iter().chain(&process.rule_health.pods);
    let settled = watch::settled(required_caches, &process.terminate);
    if tokio::time::timeout(CACHE_SYNC_TIMEOUT, settled)
        .await
        .is_err()
    {
        tracing::warn!(
            after = ?CACHE_SYNC_TIMEOUT,
            "serving before caches have synced; evictions are allowed until they sync (/readyz shows which resource is \
             missing)"
        );
    }
}

fn certificate_source(certs: &Certs, options: &Options) -> Source {
    match certs.mode {
        CertsMode::Auto => Source::Own(LeafRequest {
            dns_names: certs.dns_names.clone(),
            ips: Vec::new(),
            jitter: options
                .pod_name
                .as_deref()
                .map_or(Jitter::NONE, Jitter::from_name),
        }),
        CertsMode::CertManager | CertsMode::ExistingSecret => {
            Source::Files(options.certs.clone(), certs.dns_names.clone())
        }
    }
}
