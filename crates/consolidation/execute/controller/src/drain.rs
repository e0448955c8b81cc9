//! Evicts and steers the pods of the running commands. It polls separately from the executor, so that a search does not
//! delay a nomination.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::metrics::CommandMetrics;
use crate::writes;
use belay_client::clock::Clock;
use belay_execute_steps::{Action, Drain, Execution, PodView};
use belay_objects::Kind;
use belay_plan::PlanOptions;
use jiff::Timestamp;
use tokio::sync::watch;

use super::clearance::{Evaluation, clearance};
use super::observe::{as_node, pods_on_sources};
use super::unscheduled::UnscheduledPods;
use belay_controllers::Shared;
use belay_plan_controller::Planner;

/// kube-scheduler retries a denied binding after one second, and the nomination must be set by then.
const POLL_INTERVAL: Duration = Duration::from_millis(150);

/// The loop that evicts and steers pods.
pub(super) struct DrainLoop {
    pub(super) shared: Shared,
    pub(super) metrics: CommandMetrics,
    pub(super) planner: Planner,
    pub(super) options: PlanOptions,
    pub(super) unscheduled: UnscheduledPods,
}

/// What the loop remembers about one command.
struct CommandState {
    drain: Drain,
    /// The last evaluation of the disruption budgets.
    evaluation: Option<Evaluation>,
}

impl DrainLoop {
    /// Runs as long as the executor exists. `running` has the commands that the executor last read or wrote.
    pub(super) async fn run(&self, mut running: watch::Receiver<Vec<Execution>>) {
        let is_steering = |executions: &Vec<Execution>| !self.steering(executions).is_empty();
        while running.wait_for(is_steering).await.is_ok() {
            let work = self.poll_while_steering(&running);
            self.unscheduled.watch_during(&self.shared, work).await;
        }
    }

    /// Returns the commands whose pods this replica must steer now.
    fn steering(&self, executions: &[Execution]) -> Vec<Execution> {
        let now = Clock::wall();
        executions
            .iter()
            .filter(|execution| execution.is_steering(now) && self.shared.leadership.is_leader())
            .cloned()
            .collect()
    }

    async fn poll_while_steering(&self, running: &watch::Receiver<Vec<Execution>>) {
        let mut states = BTreeMap::new();
        loop {
            let executions = self.steering(&running.borrow());
            if executions.is_empty() {
                return;
            }

            states.retain(|id, _| executions.iter().any(|execution| execution.id() == id));
            self.poll(&executions, &mut states).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Performs the nominations and evictions that are due. `states` is keyed by the command's ID.
    async fn poll(&self, executions: &[Execution], states: &mut BTreeMap<String, CommandState>) {
        let Some(pods) = self.observe_pods(executions).await else {
            return;
        };

        for execution in executions {
            let now = Clock::wall();
            let state = states
                .entry(execution.id().to_owned())
                .or_insert_with(|| CommandState {
                    drain: Drain::new(execution, &pods, now),
                    evaluation: None,
                });

            let nominations = state.drain.nominations(execution, &pods, now);
            let nominate = self.perform_all(&nominations);
            let evict = self.evict(execution, &pods, state, now);
            futures::future::join(nominate, evict).await;
        }
    }

    /// Returns the moved pods that are still on the commands' nodes, and all pods without a node. Returns `None` if
    /// either cache is not synced.
    async fn observe_pods(&self, executions: &[Execution]) -> Option<Vec<PodView>> {
        let mut pods = Vec::new();
        for execution in executions {
            pods.extend(pods_on_sources(&self.planner, execution).await);
        }

        let unscheduled = self.unscheduled.list()?;
        if !self.planner.is_synced() {
            return None;
        }
        pods.extend(unscheduled);
        Some(pods)
    }

    /// Evicts the command's next pods, if it has a clearance and no user has canceled it.
    async fn evict(
        &self,
        execution: &Execution,
        pods: &[PodView],
        state: &mut CommandState,
        now: Timestamp,
    ) {
        if !state.drain.has_evictions(execution, pods, now) {
            return;
        }

        let clearance = clearance(
            &self.shared,
            &self.planner,
            &self.options,
            execution,
            pods,
            &mut state.evaluation,
        )
        .await;
        if self.is_canceled(execution, pods) {
            return;
        }

        let evictions = state
            .drain
            .evictions(execution, pods, &clearance, Clock::wall());
        self.perform_all(&evictions).await;
    }

    /// Returns whether a user canceled the command, which the executor may not have noticed during a search.
    fn is_canceled(&self, execution: &Execution, pods: &[PodView]) -> bool {
        execution
            .sources
            .iter()
            .filter(|source| pods.iter().any(|pod| pod.node == source.node))
            .filter_map(|source| self.planner.object(Kind::Node, &source.node))
            .filter_map(|object| as_node(&object))
            .any(|node| !node.is_tainted || node.do_not_disrupt)
    }

    async fn perform_all(&self, actions: &[Action]) {
        futures::future::join_all(actions.iter().map(|action| self.perform(action))).await;
    }

    /// A failed write is repeated by a later poll. If evictions keep failing, Karpenter drains the nodes in the end.
    async fn perform(&self, action: &Action) {
        match writes::perform_as_leader(&self.shared, action).await {
            Ok(true) if matches!(action, Action::Evict(_)) => self.metrics.pod_evicted(),
            Ok(_) => {}
            Err(error) if error.is_benign() => tracing::debug!(%error, "write skipped; retrying"),
            Err(error) => {
                tracing::warn!(%error, "failed to evict or steer a pod during consolidation; retrying");
            }
        }
    }
}
