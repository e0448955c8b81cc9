//! Evicts and steers the pods of the running commands. It polls separately from the executor, so that a search does not
//! delay a nomination.

use std::collections::BTreeMap;
use std::time::Duration;

use belay_cluster::clock::Clock;
use belay_decide::consolidation::{Action, Drain, Execution, PodView};
use belay_objects::Kind;
use belay_plan_types::PlanOptions;
use tokio::sync::watch;

use super::clearance::{Evaluation, clearance};
use super::observe::{node, pods_on_sources};
use super::unscheduled::UnscheduledPods;
use crate::Shared;
use crate::plan::Planner;

/// kube-scheduler retries a denied binding after one second, and the nomination must be set by then.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// Runs forever. `running` has the commands that the executor last read or wrote.
pub(super) async fn run(
    shared: &Shared,
    planner: &Planner,
    options: &PlanOptions,
    unscheduled: &UnscheduledPods,
    mut running: watch::Receiver<Vec<Execution>>,
) {
    while running
        .wait_for(|executions| !steering(shared, executions).is_empty())
        .await
        .is_ok()
    {
        let work = async {
            let mut drains = BTreeMap::new();
            loop {
                let executions = steering(shared, &running.borrow());
                if executions.is_empty() {
                    return;
                }
                drains.retain(|id, _| executions.iter().any(|execution| execution.id() == id));
                poll(
                    shared,
                    planner,
                    options,
                    unscheduled,
                    &executions,
                    &mut drains,
                )
                .await;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        unscheduled.watch_during(shared, work).await;
    }
}

fn steering(shared: &Shared, executions: &[Execution]) -> Vec<Execution> {
    let now = Clock::wall();
    executions
        .iter()
        .filter(|execution| execution.is_steering(now) && shared.leadership.is_leader())
        .cloned()
        .collect()
}

async fn poll(
    shared: &Shared,
    planner: &Planner,
    options: &PlanOptions,
    unscheduled: &UnscheduledPods,
    executions: &[Execution],
    drains: &mut BTreeMap<String, (Drain, Option<Evaluation>)>,
) {
    let mut pods = Vec::new();
    for execution in executions {
        pods.extend(pods_on_sources(planner, execution).await);
    }
    let Some(unscheduled) = unscheduled.list().filter(|_| planner.is_synced()) else {
        return;
    };
    pods.extend(unscheduled);
    for execution in executions {
        let now = Clock::wall();
        let (drain, evaluation) = drains
            .entry(execution.id().to_owned())
            .or_insert_with(|| (Drain::new(execution, &pods, now), None));
        let nominations = drain.nominations(execution, &pods, now);
        let evict = async {
            if drain.has_evictions(execution, &pods, now) {
                let clearance = clearance(planner, options, execution, evaluation).await;
                if !is_canceled(planner, execution, &pods) {
                    perform_all(
                        shared,
                        &drain.evictions(execution, &pods, &clearance, Clock::wall()),
                    )
                    .await;
                }
            }
        };
        futures::future::join(perform_all(shared, &nominations), evict).await;
    }
}

async fn perform_all(shared: &Shared, actions: &[Action]) {
    futures::future::join_all(actions.iter().map(|action| perform(shared, action))).await;
}

/// Returns whether a user canceled the command, which the executor may not have noticed during a search.
fn is_canceled(planner: &Planner, execution: &Execution, pods: &[PodView]) -> bool {
    let in_use = execution
        .sources
        .iter()
        .filter(|source| pods.iter().any(|pod| pod.node == source.node));
    let mut nodes = in_use.filter_map(|source| node(&planner.object(Kind::Node, &source.node)?));
    nodes.any(|node| !node.is_tainted || node.do_not_disrupt)
}

/// A failed write is repeated by a later poll. If evictions keep failing, Karpenter drains the nodes in the end.
async fn perform(shared: &Shared, action: &Action) {
    match shared.applier.perform_command_action(action).await {
        Ok(true) if matches!(action, Action::Evict(_)) => shared.metrics.pod_evicted(),
        Ok(_) => {}
        Err(error) if error.is_benign() => tracing::debug!(%error, "write skipped; retrying"),
        Err(error) => {
            tracing::warn!(%error, "failed to evict or steer a pod during consolidation; retrying");
        }
    }
}
