//! Starts the consolidation tasks. Readiness and leader election do not wait for them.

use std::sync::Arc;

use tokio::task::JoinHandle;

use crate::server::process::Process;
use belay_config::ConsolidationMode;
use belay_controllers::Shared;
use belay_plan_controller::busy_pods::BusyPods;
use belay_plan_controller::{Controller, Planner, Publisher};

/// Starts the tasks, unless `consolidation.mode` is `Off`. They run until [`Process::terminate`] is canceled. `owner`
/// is the ClusterRole that owns the ConsolidationPlan.
pub(super) fn start(
    process: &Process,
    shared: &Shared,
    namespace: &str,
    owner: Option<String>,
) -> Vec<JoinHandle<()>> {
    let Process {
        tasks, terminate, ..
    } = process;
    let config = &process.config.consolidation;
    if config.mode == ConsolidationMode::Off {
        return Vec::new();
    }

    let planner = Planner::new(config.clone());
    let cache = planner.clone().maintain_cache(
        process.watches.clone(),
        namespace.to_owned(),
        Arc::clone(&shared.leadership),
        terminate.clone(),
    );
    let cache_task = tasks.spawn("the planner's cache", cache);

    let busy_pods = BusyPods {
        index: shared.index.clone(),
        health: process.rule_health.clone(),
    };
    let plans = Controller {
        busy_pods: busy_pods.clone(),
        planner: planner.clone(),
        publisher: Publisher {
            client: shared.client.clone(),
            applier: Arc::clone(&shared.applier),
            owner,
            reported_blockers: parking_lot::Mutex::default(),
        },
        config: config.clone(),
        settings: Arc::clone(&shared.settings),
        leadership: Arc::clone(&shared.leadership),
        metrics: process.metrics.plans.clone(),
        watch_metrics: shared.metrics.watches.clone(),
        last_command_nodes: parking_lot::Mutex::default(),
    };
    let plan_task = tasks.spawn("plans", plans.run(terminate.clone()));

    let commands = belay_execute_controller::Controller::new(
        shared.clone(),
        process.metrics.commands.clone(),
        planner,
        config,
        busy_pods,
    );
    let command_task = tasks.spawn("commands", commands.run(terminate.clone()));

    vec![cache_task, plan_task, command_task]
}
