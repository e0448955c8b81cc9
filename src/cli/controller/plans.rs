//! Starts everything about plans. Nothing of it is waited for to be ready or to lead.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::cluster::watch::{RuleHealth, Watches};
use crate::config::{Consolidation, ConsolidationMode};
use crate::controllers::plan::Planner;
use crate::controllers::{Shared, execute};

/// The tasks, which end at `terminate`. `winner` is told the nodes of the published plan's command.
pub(super) fn start(
    config: &Consolidation,
    namespace: &str,
    shared: &Shared,
    watches: &Watches,
    rule_health: &RuleHealth,
    winner: watch::Sender<Arc<[String]>>,
    terminate: &CancellationToken,
) -> Vec<JoinHandle<()>> {
    let tasks = &watches.tasks;
    if config.mode == ConsolidationMode::Off {
        return Vec::new();
    }
    let planner = Planner::new(config.clone());
    let lead = Arc::clone(&shared.leadership);
    let cache = planner.clone().keep_cache(watches.clone(), namespace.to_owned(), lead, terminate.clone());
    let mut started = vec![tasks.spawn("the planner's cache", cache)];
    drop(winner);
    let execute = execute::Loop::new(shared.clone(), planner.clone(), config, rule_health.clone());
    started.push(tasks.spawn("commands", execute.run(terminate.clone())));

    started
}
