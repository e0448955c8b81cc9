//! `belay webhook`: serves the admission webhooks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use belay_decide::cost::cluster::Cluster;
use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;
use webhook_certs::{CertResolver, Jitter, LeafRequest};

use super::Options;
use super::admin::{self, Admin};
use super::process::{Prepared, Process, conditions, identity};
use belay_api::config::{Certs, CertsMode};
use belay_cluster::cache::index::Index;
use belay_cluster::cache::trust::Trust;
use belay_cluster::client;
use belay_cluster::fill::detect_eviction_requests;
use belay_cluster::live::pods::LiveReader;
use belay_cluster::tasks::lower_thread_priority;
use belay_cluster::watch::{self, Health};
use belay_webhook::bindings::BindTime;
use belay_webhook::leaf::{ServingLeaf, Source};
use belay_webhook::recorder::Recorder;
use belay_webhook::{Handlers, router, runtime, server_options, unserved};
use webhook_server::{Server, Telemetry};

/// Many times as long as the lists of a large cluster take, and short beside the outage of an API server, after which
/// everybody connects at once.
const FILLING: Duration = Duration::from_secs(10);

/// Threads for watches and all else that no request waits for, and as many for lists: one may take in a long list while the
/// other takes in the rest.
const BACKGROUND_THREADS: usize = 2;

/// A third of the weight of the thread that answers: that goes first, and under any load the caches stay current.
const BACKGROUND_NICENESS: i32 = 5;

/// A tenth, for what is listed anew. Where no core is free, a request need not wait until a list has used up its time slice, as it
/// still does at 5. Threads of other containers gain nothing by it, since cores are shared out by cgroup first.
const LIST_NICENESS: i32 = 10;

/// Reviews and probes are answered on other threads than those of the watches. A watch keeps its thread for milliseconds with
/// each page of a list, and for much longer with the whole; a request that came meanwhile would wait for it, even beside an
/// idle thread of the same runtime.
pub(crate) fn run(options: &Options, listen: SocketAddr) -> anyhow::Result<()> {
    let behind = |name: &str, niceness: i32| {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(BACKGROUND_THREADS).thread_name(name).enable_all();
        builder.on_thread_start(move || lower_thread_priority(niceness));
        builder.build().context("cannot start the threads for watches")
    };
    let (background, lists) = (behind("background", BACKGROUND_NICENESS)?, behind("lists", LIST_NICENESS)?);
    let requests = runtime().context("cannot start the thread for requests")?;
    let served = requests.block_on(serve(options, listen, background.handle().clone(), lists.handle().clone()));
    background.shutdown_background();
    lists.shutdown_background();
    served
}

async fn serve(options: &Options, listen: SocketAddr, background: Handle, lists: Handle) -> anyhow::Result<()> {
    let mut prepared = Prepared::load(options)?;
    let index = Index::new(std::mem::take(&mut prepared.rules));
    let cluster = prepared.cluster().map(Cluster::only_ranks);
    let process = Process::start(options, prepared, index, cluster, background, Some(lists)).await?;
    // A connection is driven by the threads that made it, so live reads share none with the watches.
    let live = LiveReader::new(client::connect().await?, process.resources.clone());
    let listener =
        TcpListener::bind(listen).await.with_context(|| format!("cannot listen on BELAY_LISTEN {listen}"))?;
    let admin_listener = TcpListener::bind(options.admin_listen)
        .await
        .with_context(|| format!("cannot listen on BELAY_ADMIN_LISTEN {}", options.admin_listen))?;
    let Process {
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
    } = process;

    let requests = config.holds().then(|| detect_eviction_requests(&watches, &resources));
    let trust = Trust::watch(&watches, &options.namespace, &config);
    let resolver = CertResolver::new();
    let source = source(&config.certs, options);
    let leaf = ServingLeaf::keep(trust, source, Arc::clone(&resolver), Arc::clone(&metrics), &tasks, stop.clone());
    let tls = resolver.server_config().context("cannot set up TLS")?;

    let recorder = Recorder::start(&client, config.writes_per_second, Arc::clone(&metrics), &tasks, &stop);
    let handlers = Arc::new(Handlers {
        health: health.clone(),
        rule_health: rule_health.clone(),
        selects,
        bind_time: costs.clone().map(|filled| BindTime::new(filled.costs, filled.health, filled.left_out)),
        live: Some(live),
        resources,
        replica: identity(options.pod_name.as_deref()),
        ..Handlers::new(index, settings, recorder, Arc::clone(&metrics))
    });
    tasks.spawn(
        "last requests",
        handlers.recorder.clone().flush_periodically(handlers.index.clone(), handlers.clock, stop.clone()),
    );
    if let Some(filled) = costs.clone() {
        tasks.spawn("ranks", filled.costs.keep_ranked(filled.health, stop.clone()));
    }
    let settling: Vec<Health> = health.iter().chain(&rule_health.pods).cloned().collect();
    let mut conditions = conditions(&terminate, health, &rule_health, costs.as_ref(), requests.as_ref());
    conditions.push(("certificate", Arc::new(move || leaf.ready())));
    let telemetry = metrics.register(Telemetry::register);
    let admin = Admin { conditions: Arc::new(conditions), metrics };
    let serving = tokio::spawn(admin::serve(admin_listener, admin, stop.clone()));

    tracing::info!(%listen, admin = %options.admin_listen, "serving");
    // A defect of ours ends the process as SIGTERM does: the API server is served until it has turned to the others.
    let failing = tokio::spawn({
        let (tasks, terminate) = (tasks.clone(), terminate.clone());
        async move {
            let task = tasks.failed().await;
            terminate.cancel();
            task
        }
    });
    let server = Server::https(tls, router(handlers)).options(server_options()).fallback(unserved).telemetry(telemetry);
    filled(&settling, &terminate).await;
    let drained = server.serve(listener, terminate).await;
    tracing::info!(cut_connections = drained.cut_connections, cut_requests = drained.cut_requests, "stopped serving");
    stop.cancel();
    serving.await.context("the admin server failed")?.context("the admin server failed")?;
    match failing.now_or_never() {
        Some(Ok(task)) => bail!("the task {task:?} ended by itself, which is a defect; see the log above"),
        _ => Ok(()),
    }
}

/// Waits for the caches; at most for so long that who connects meanwhile gets its answer.
///
/// A container that was started anew is an endpoint of its Service until the control plane has seen that it is not ready.
/// Connections that come by then wait in the listener's backlog for as long as the API server is willing to, which is
/// longer than lists take. A replica that cannot fill its caches begins without them: it lets evictions through and says
/// so, where an API server that gets no answer would make each of them wait.
async fn filled(settling: &[Health], terminate: &CancellationToken) {
    if tokio::time::timeout(FILLING, watch::settled(settling.iter(), terminate)).await.is_err() {
        tracing::warn!(after = ?FILLING, "serving without filled caches: evictions are let through until they are filled");
    }
}

/// Where the serving certificate comes from.
fn source(certs: &Certs, options: &Options) -> Source {
    match certs.mode {
        CertsMode::Auto => Source::Own(LeafRequest {
            dns_names: certs.dns_names.clone(),
            ips: Vec::new(),
            jitter: options.pod_name.as_deref().map_or(Jitter::NONE, Jitter::of),
        }),
        CertsMode::CertManager | CertsMode::ExistingSecret => {
            Source::Files(options.certs.clone(), certs.dns_names.clone())
        }
    }
}
