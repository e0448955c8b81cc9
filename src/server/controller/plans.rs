//! Starts the consolidation tasks. Readiness and leader election do not wait for them.

use std::sync::Arc;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use belay_api::config::{Consolidation, ConsolidationMode};
use belay_cluster::watch::{RuleHealth, Watches};
use belay_controllers::busy_pods::BusyPods;
use belay_controllers::plan::{Controller, Planner, Publisher};
use belay_controllers::{Shared, execute};

/// Starts the tasks, which run until `terminate` is canceled.
pub(super) fn start(
    config: &Consolidation,
    (namespace, owner): (&str, Option<String>),
    shared: &Shared,
    watches: &Watches,
    rule_health: &RuleHealth,
    terminate: &CancellationToken,
) -> Vec<JoinHandle<()>> {
    let tasks = &watches.tasks;
    if config.mode == ConsolidationMode::Off {
        return Vec::new();
    }
    let planner = Planner::new(config.clone());
    let shared_leadership = Arc::clone(&shared.leadership);
    let cache = planner.clone().maintain_cache(
        watches.clone(),
        namespace.to_owned(),
        shared_leadership,
        terminate.clone(),
    );
    let mut handles = vec![tasks.spawn("the planner's cache", cache)];

    let busy_pods = BusyPods {
        index: shared.index.clone(),
        health: rule_health.clone(),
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
        leadership: Arc::clone(&shared.leadership),
        metrics: Arc::clone(&shared.metrics),
        last_command_nodes: parking_lot::Mutex::default(),
    };
    handles.push(tasks.spawn("plans", plans.run(terminate.clone())));
    let execute = execute::Controller::new(shared.clone(), planner.clone(), config, busy_pods);
    handles.push(tasks.spawn("commands", execute.run(terminate.clone())));

    handles
}
