//! `belay controller`: starts leader election and the control loops.

mod loops;
mod plans;

use std::sync::Arc;

use anyhow::Context;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::Options;
use super::process::{Process, StartupConfig, bind_admin_listener, identity, task_failure};
use belay_cache::index::Index;
use belay_client::lease;
use belay_client::lease::Leadership;
use belay_client::rate::TokenBucket;
use belay_client::watch::{settled, synced};
use belay_controllers::Shared;
use belay_writes::Applier;

/// The options that only the controller has.
#[derive(Debug)]
pub(crate) struct ControllerOptions {
    /// The label selector of the webhook pods to distribute among the standby entries.
    pub(crate) standby_pods: Option<String>,
    /// The ClusterRole that owns the ConsolidationPlan.
    pub(crate) plan_owner: Option<String>,
}

/// Runs the controller until it receives a signal, or one of its tasks fails.
pub(crate) async fn run(
    options: Options,
    controller_options: ControllerOptions,
) -> anyhow::Result<()> {
    let mut startup = StartupConfig::load(&options)?;
    let (index, dirty) = Index::with_dirty_tracking(std::mem::take(&mut startup.rules));
    let cost_model = startup.cost_model();
    let process = Process::start(
        &options,
        startup,
        index,
        cost_model,
        Handle::current(),
        None,
    )?;
    let admin_listener = bind_admin_listener(&options).await?;

    let leadership = Arc::new(Leadership::default());
    let resign = CancellationToken::new();
    let election = start_election(&options, &process, Arc::clone(&leadership), resign.clone());

    let shared = Shared {
        client: process.client.clone(),
        index: process.index.clone(),
        dirty,
        applier: start_applier(&options, &process, Arc::clone(&leadership)),
        settings: Arc::clone(&process.settings),
        leadership,
        metrics: Arc::clone(&process.metrics.registry),
        health: process.health.clone(),
    };
    let loops = loops::start(&options, controller_options, &process, &shared);

    let conditions = process.readiness_conditions();
    let admin_server = process.start_admin_server(admin_listener, conditions);

    let failed_task = wait_for_shutdown(&process).await;

    // Stop the loops before releasing the lease. Otherwise they could write concurrently with the next leader.
    for task in loops {
        task.await.context("a controller loop failed")?;
    }
    resign.cancel();
    election.await.context("leader election failed")?;
    process.stop_background_tasks(admin_server).await?;

    match failed_task {
        Some(task) => Err(task_failure(task)),
        None => Ok(()),
    }
}

/// Spawns the task that takes part in leader election until `resign` is canceled.
///
/// It joins once the required caches for eviction decisions have synced, so that a replica with empty caches does not
/// become the leader instead of a working replica. It also waits until the other caches for deletion costs have synced,
/// or have an error that persists or needs intervention.
fn start_election(
    options: &Options,
    process: &Process,
    leadership: Arc<Leadership>,
    resign: CancellationToken,
) -> JoinHandle<()> {
    let client = process.client.clone();
    let namespace = options.namespace.clone();
    let identity = identity(options.pod_name.as_deref());
    let config = process.config.leader_election.clone();
    let health = process.health.clone();
    let cost_health = match &process.costs {
        Some(cost_cache) => cost_cache.health.clone(),
        None => Vec::new(),
    };

    process.tasks.spawn("leader election", async move {
        let are_caches_ready =
            synced(&health, &resign).await && settled(cost_health.iter(), &resign).await;
        if !are_caches_ready {
            return;
        }
        let timing = lease::Timing {
            lease_duration: config.lease_duration,
            renew_deadline: config.renew_deadline,
            retry_period: config.retry_period,
        };
        lease::run(
            client,
            namespace,
            config.lease_name,
            identity,
            timing,
            leadership,
            resign,
        )
        .await;
    })
}

/// Starts the applier, which executes the writes of all controllers.
fn start_applier(
    options: &Options,
    process: &Process,
    leadership: Arc<Leadership>,
) -> Arc<Applier> {
    let write_rate = Arc::new(TokenBucket::new(process.config.writes_per_second));
    Applier::start(
        process.client.clone(),
        leadership,
        write_rate,
        process.resources.clone(),
        options.pod_name.clone(),
        Arc::clone(&process.metrics.registry),
        &process.tasks,
    )
}

/// Waits for a shutdown signal or a task failure, and tells the loops to stop. Returns the name of the failed task, if
/// any.
async fn wait_for_shutdown(process: &Process) -> Option<&'static str> {
    let failed_task = tokio::select! {
        () = process.terminate.cancelled() => None,
        task = process.tasks.failed() => Some(task),
    };
    tracing::info!("shutting down");
    process.terminate.cancel();
    failed_task
}
