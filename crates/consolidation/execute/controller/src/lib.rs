//! The consolidation executor. In `Execute` mode, it selects commands and executes the steps from
//! `belay_execute_steps`. In `Advise` mode, it only cleans up after earlier commands.
//!
//! A command is a set of nodes to remove, plus the nodes that replace them. Each reconcile does the following:
//!
//! 1. It reads the running commands from the ConsolidationPlan.
//! 2. For each command, it observes the cluster (`observe`, `clearance`), and lets [`belay_execute_steps::next`] decide. Then
//!    it runs the validation (`validate`) or performs the writes that the decision requests.
//! 3. If another command can start, it cleans up objects that no command covers. Then it searches for the next command
//!    (`choose`), and records that command before it changes anything.
//!
//! If steering is enabled, a second loop (`drain`) evicts and steers the pods of the running commands.
//!
//! The crate also owns the admission handler for [`steering`]. It may depend on every directory. Only `belay-cleanup`
//! and the binary depend on it.

mod basis;
mod choose;
mod clearance;
mod drain;
pub mod live;
pub mod metrics;
mod observe;
pub mod recreation;
mod replacements;
pub mod steering;
mod unscheduled;
mod validate;
pub mod writes;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::live::recorded_state;
use crate::metrics::CommandMetrics;
use belay_client::call::{ApplyError, belay_patch_params};
use belay_client::clock::Clock;
use belay_config::{Consolidation, ConsolidationMode};
use belay_controllers::ControlLoop;
use belay_execute_steps::{
    Action, Execution, Input, Next, ObservedState, Pacing, PoolRotation, Replacement, Step,
};
use belay_objects::Kind;
use belay_plan::PlanOptions;
use belay_plan_controller::create::ensure;
use belay_plan_controller::execution::RefusedNodePool;
use belay_plan_controller::options::plan_options;
use belay_plan_controller::resource::{ConsolidationPlan, NAME, OBJECT};
use belay_planner::NextStep;
use kube::Api;
use kube::api::Patch;
use serde_json::json;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::choose::Choice;
pub use self::clearance::Evaluation;
use self::drain::DrainLoop;
use self::unscheduled::UnscheduledPods;
use belay_controllers::Shared;
use belay_plan_controller::Planner;
use belay_plan_controller::busy_pods::BusyPods;

/// Poll interval for a command in progress. Most polls read only a few single objects.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Delay after a write, so that the watch can deliver the change.
const WATCH_DELAY: Duration = Duration::from_millis(250);

/// Retry delay after a failed read or write.
const RETRY: Duration = Duration::from_secs(5);

/// Retry delay after a write that `Advise` mode lacks permission for. The cleanup Job or a user must do that write.
const FORBIDDEN_RETRY: Duration = Duration::from_mins(5);

/// Search interval while the cluster changes but no node can be removed. It matches Karpenter's interval
/// (`pkg/controllers/disruption/controller.go`).
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// The idle interval grows to this multiple of the search duration, which limits the share of time spent searching.
const SEARCH_PAUSE_FACTOR: u32 = 10;

/// Search interval while the cluster is unchanged. Disruption budget schedules, `consolidateAfter`, backoffs and busy
/// states can change with time alone.
const RESYNC_INTERVAL: Duration = Duration::from_mins(1);

/// The controller that executes consolidation commands.
pub struct Controller {
    shared: Shared,
    metrics: CommandMetrics,
    planner: Planner,
    busy_pods: BusyPods,
    options: PlanOptions,
    /// Whether the mode is `Execute`.
    executes: bool,
    /// Whether Belay evicts and steers the pods. Otherwise Karpenter evicts them.
    steers: bool,
    max_concurrent: usize,
    deadline: Duration,
    pool_rotation: PoolRotation,
    pacing: Pacing,
    /// The API server's error, by command, if it permanently rejected the command's last write.
    refusals: BTreeMap<String, String>,
    /// The progress of the evictions, by command.
    evicting: BTreeMap<String, clearance::EvictionProgress>,
    /// The commands that were last read or written. Empty while another replica is the leader.
    running: watch::Sender<Vec<Execution>>,
    unscheduled: UnscheduledPods,
    /// While commands are running, no search starts before this time.
    next_search: Instant,
}

/// The time of the next reconcile.
enum Requeue {
    After(Duration),
    /// After this delay, as soon as the cluster has changed or another [`RESYNC_INTERVAL`] has passed.
    OnChange(Duration),
    /// When this replica becomes the leader again.
    OnLeadershipChange,
}

impl Requeue {
    /// Waits until the next reconcile is due. The caller must interrupt the wait when leadership changes.
    async fn wait(self, changes: &mut watch::Receiver<u64>) {
        match self {
            Self::After(delay) => tokio::time::sleep(delay).await,
            Self::OnChange(delay) => {
                tokio::time::sleep(delay).await;
                drop(tokio::time::timeout(RESYNC_INTERVAL, changes.changed()).await);
            }
            Self::OnLeadershipChange => std::future::pending().await,
        }
    }
}

impl Controller {
    pub fn new(
        shared: Shared,
        metrics: CommandMetrics,
        planner: Planner,
        config: &Consolidation,
        busy_pods: BusyPods,
    ) -> Self {
        Self {
            shared,
            metrics,
            planner,
            busy_pods,
            options: plan_options(config),
            executes: config.mode == ConsolidationMode::Execute,
            steers: config.steers_pods(),
            max_concurrent: config.max_concurrent,
            deadline: config.deadline,
            pool_rotation: PoolRotation::default(),
            pacing: Pacing::default(),
            refusals: BTreeMap::new(),
            evicting: BTreeMap::new(),
            running: watch::Sender::default(),
            unscheduled: UnscheduledPods::default(),
            next_search: Instant::now(),
        }
    }

    /// Runs until `stop` is cancelled. It can stop between any two writes, because the next leader resumes the command.
    pub fn run(mut self, stop: CancellationToken) -> ControlLoop {
        Box::pin(async move {
            let drain_loop = DrainLoop {
                shared: self.shared.clone(),
                metrics: self.metrics.clone(),
                planner: self.planner.clone(),
                options: self.options.clone(),
                unscheduled: self.unscheduled.clone(),
            };
            let running = self.running.subscribe();
            let steers = self.steers;
            let drains = async {
                if steers {
                    drain_loop.run(running).await;
                }
            };

            let both_loops = futures::future::join(self.reconcile_forever(), drains);
            stop.run_until_cancelled(Box::pin(both_loops)).await;
        })
    }

    async fn reconcile_forever(&mut self) {
        let mut leadership = self.shared.leadership.changes();
        let mut changes = self.planner.changes();

        loop {
            changes.mark_unchanged();
            let requeue = self.reconcile().await;
            tokio::select! {
                () = requeue.wait(&mut changes) => {}
                Ok(()) = leadership.changed() => self.refusals.clear(),
            }
        }
    }

    async fn reconcile(&mut self) -> Requeue {
        if !self.shared.leadership.is_leader() || !self.planner.is_synced() {
            self.set_running(Vec::new());
            return Requeue::After(POLL_INTERVAL);
        }

        match self.try_reconcile().await {
            Ok(requeue) => requeue,
            Err(error) => Requeue::After(self.handle_error(&error)),
        }
    }

    /// Logs a failed reconcile, and returns the delay before the retry.
    fn handle_error(&self, error: &ApplyError) -> Duration {
        if error.is_benign() {
            tracing::debug!(%error, "write skipped; requeueing");
            WATCH_DELAY
        } else if !self.executes && matches!(error, ApplyError::Forbidden { .. }) {
            tracing::warn!(
                %error,
                "missing permission to remove the taints and labels of an unfinished consolidation, because \
                 consolidation.mode is no longer Execute; run `belay cleanup` with your own credentials and the \
                 flags --keep-handovers --keep-busy-hints --keep-deletion-costs"
            );
            FORBIDDEN_RETRY
        } else {
            tracing::warn!(
                %error,
                "consolidation step failed; retrying (if this repeats, check the controller's RBAC permissions)"
            );
            RETRY
        }
    }

    /// Passes the running commands to the metrics and to the drain loop.
    fn set_running(&self, executions: Vec<Execution>) {
        let oldest_step = executions.iter().map(|execution| execution.since).min();
        self.metrics.oldest_step_started(oldest_step);
        self.running.send_replace(executions);
    }

    /// Reads the ConsolidationPlan from the API server, and creates it if it is missing.
    async fn read_plan(&self) -> Result<ConsolidationPlan, ApplyError> {
        let plan = ensure(&self.shared.client, &self.shared.applier).await?;
        self.set_running(plan.status.executions());
        Ok(plan)
    }

    /// Advances the running commands. If there are none, or another may start, cleans up objects that no command
    /// covers. Once that cleanup is complete, calls [`Self::start_next_command`].
    async fn try_reconcile(&mut self) -> Result<Requeue, ApplyError> {
        let mut plan = self.read_plan().await?;
        let running = plan.status.executions();
        self.forget_finished(&running);

        let delay = self.advance_all(&mut plan, &running).await?;

        let are_all_waiting = delay == POLL_INTERVAL;
        let is_search_due = self.executes && are_all_waiting && Instant::now() >= self.next_search;
        let can_add_command = is_search_due && running.len() < self.max_concurrent;
        if !running.is_empty() && !can_add_command {
            return Ok(Requeue::After(delay));
        }

        if let Some(cleanup_delay) = self.advance(&plan, None).await? {
            return Ok(Requeue::After(cleanup_delay));
        }

        let requeue = self.start_next_command(&running).await?;
        if running.is_empty() {
            Ok(requeue)
        } else {
            // The running commands cannot wait for the next search.
            Ok(Requeue::After(WATCH_DELAY))
        }
    }

    /// Drops the in-memory state of the commands that are no longer running.
    fn forget_finished(&mut self, running: &[Execution]) {
        let is_running = |id: &str| running.iter().any(|execution| execution.id() == id);
        self.refusals.retain(|id, _| is_running(id));
        self.evicting.retain(|id, _| is_running(id));
    }

    /// Advances each running command, and reads `plan` again in between. Fails immediately if that read fails.
    /// Otherwise returns the shortest delay, or the first error of a command.
    async fn advance_all(
        &mut self,
        plan: &mut ConsolidationPlan,
        running: &[Execution],
    ) -> Result<Duration, ApplyError> {
        let mut delay = POLL_INTERVAL;
        let mut first_error = None;

        for (index, execution) in running.iter().enumerate() {
            // The previous command may have written to the plan.
            if index > 0 {
                *plan = self.read_plan().await?;
            }
            // A command that keeps failing must not stall the others.
            match self.advance(plan, Some(execution.id())).await {
                Ok(next_check) => delay = delay.min(next_check.unwrap_or(WATCH_DELAY)),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }

        match first_error {
            Some(error) => Err(error),
            None => Ok(delay),
        }
    }

    /// Advances the command with this ID, or cleans up objects that no command covers. Returns when to check again, or
    /// `None` if there is nothing to do.
    async fn advance(
        &mut self,
        plan: &ConsolidationPlan,
        id: Option<&str>,
    ) -> Result<Option<Duration>, ApplyError> {
        let mut observed = observe::observe(&self.shared.client, &self.planner, plan, id).await?;
        self.observe_evictions(&mut observed).await?;
        // If the cache was lost in the meantime, an object that it did not return may still exist.
        if !self.planner.is_synced() {
            return Ok(Some(POLL_INTERVAL));
        }

        let input = Input {
            observed: &observed,
            executes: self.executes,
            steers: self.steers,
            refusal: id.and_then(|id| self.refusals.get(id)).map(String::as_str),
            verdict: None,
            now: Clock::wall(),
        };
        let mut next = belay_execute_steps::next(&input);
        if let Next::Validate(request) = &next
            && let Some(execution) = &observed.execution
        {
            let verdict = self.validate(request, execution, &observed.others).await?;
            next = belay_execute_steps::next(&Input {
                verdict: verdict.as_ref(),
                now: Clock::wall(),
                ..input
            });
        }

        match next {
            Next::Idle => Ok(None),
            Next::Wait | Next::Validate(_) => Ok(Some(POLL_INTERVAL)),
            Next::Write(actions) => self.write(&observed, &actions).await.map(Some),
        }
    }

    /// Searches for the next command, updates `status.refused`, and starts the command if there is one. In `Advise`
    /// mode, it only clears `status.refused`.
    async fn start_next_command(&mut self, running: &[Execution]) -> Result<Requeue, ApplyError> {
        let search_start = Instant::now();
        self.back_off_undone_pools();
        let choice = if self.executes {
            self.choose(running).await
        } else {
            Some(Choice::default())
        };

        let is_pool_settling = self.pacing.is_waiting(Clock::wall());
        let pause = pause_after_search(search_start.elapsed(), is_pool_settling);
        self.next_search = Instant::now() + pause;
        let Some(Choice { refused, step, .. }) = choice else {
            return Ok(Requeue::After(RETRY));
        };

        // Read the plan again, because a new one may have been published during the search.
        let mut plan = self.read_plan().await?;
        if plan.status.refused != refused {
            plan = self.publish_refused_pools(&refused).await?;
        }

        let Some(step) = step else {
            return Ok(match (self.executes, is_pool_settling) {
                (true, true) => Requeue::After(pause),
                (true, false) => Requeue::OnChange(pause),
                (false, _) => Requeue::OnLeadershipChange,
            });
        };

        self.next_search = Instant::now();
        let delay = self.begin(&plan, running, step).await?;
        Ok(Requeue::After(delay))
    }

    /// Records the search's result as a new command, unless that result is outdated. Returns when to check again.
    async fn begin(
        &mut self,
        plan: &ConsolidationPlan,
        running: &[Execution],
        step: NextStep,
    ) -> Result<Duration, ApplyError> {
        let Some(command) = self.new_command(step).await else {
            return Ok(POLL_INTERVAL);
        };
        let observed = recorded_state(Some(plan), None);
        let Some(plan_object) = &observed.plan else {
            return Ok(POLL_INTERVAL);
        };
        // The search assumed that exactly these commands are running.
        if observed.others != running {
            return Ok(POLL_INTERVAL);
        }

        let pools = command.node_pools.clone();
        let has_replacements = !command.replacements.is_empty();
        let actions = belay_execute_steps::begin(plan_object, running, command, Clock::wall());
        let delay = self.write(&observed, &actions).await?;

        for pool in &pools {
            self.metrics.command_started(pool, has_replacements);
        }
        Ok(delay)
    }

    /// Backs off from NodePools in which a recent replacement node was removed, presumably by Karpenter's
    /// consolidation. Skips the NodePools in `consolidation.executeNodePools`, where a budget should stop Karpenter
    /// from consolidating underutilized nodes.
    fn back_off_undone_pools(&mut self) {
        let is_undone = |replacement: &Replacement| {
            let is_execute_pool = self
                .options
                .execute_node_pools
                .contains(&replacement.node_pool);
            let is_removed = self
                .planner
                .object(Kind::NodeClaim, &replacement.node_claim)
                .is_none_or(|claim| claim.metadata().deletion_timestamp.is_some());
            !is_execute_pool && is_removed
        };
        let undone = self
            .pool_rotation
            .back_off_from_undone(is_undone, Clock::wall());

        for replacement in undone {
            tracing::warn!(
                node_pool = replacement.node_pool,
                node_claim = replacement.node_claim,
                "a node that Belay launched during consolidation was removed; Belay pauses node replacements in its \
                 NodePool and resumes automatically (if this repeats, update consolidation.instanceTypes, or set \
                 consolidation.isolation to NodePoolStrict)"
            );
        }
    }

    /// Writes `status.refused`, and returns the updated plan.
    async fn publish_refused_pools(
        &self,
        refused: &[RefusedNodePool],
    ) -> Result<ConsolidationPlan, ApplyError> {
        let plans: Api<ConsolidationPlan> = Api::all(self.shared.client.clone());
        // In a merge patch, `null` removes the field.
        let refused_or_null = (!refused.is_empty()).then_some(refused);
        let patch = Patch::Merge(json!({ "status": { "refused": refused_or_null } }));
        let params = belay_patch_params();
        let request = plans.patch_status(NAME, &params, &patch);
        let plan = self
            .shared
            .applier
            .write("ConsolidationPlanStatus", OBJECT.to_owned(), request)
            .await?;

        for RefusedNodePool { node_pool, message } in refused {
            tracing::warn!(
                node_pool,
                why = message,
                "skipping a NodePool listed in consolidation.executeNodePools"
            );
        }
        Ok(plan)
    }

    /// Performs the actions of one step. Returns when to check again.
    async fn write(
        &mut self,
        observed: &ObservedState,
        actions: &[Action],
    ) -> Result<Duration, ApplyError> {
        let has_changed = AtomicBool::new(false);
        let result =
            writes::perform_in_order(actions, |action| self.perform(action, &has_changed)).await;
        if let Some(execution) = &observed.execution {
            self.update_refusal(execution, &result);
        }
        result?;

        if let Some(finished) = &observed.execution
            && actions.iter().any(removes_command)
        {
            self.record_finished(finished).await;
        }

        if has_changed.load(Ordering::Relaxed) {
            Ok(WATCH_DELAY)
        } else {
            Ok(POLL_INTERVAL)
        }
    }

    /// Performs one action, and sets `has_changed` if it changed an object. An Event is published only after a change.
    async fn perform(&self, action: &Action, has_changed: &AtomicBool) -> Result<(), ApplyError> {
        if let Action::Event(event) = action {
            if has_changed.load(Ordering::Relaxed) {
                tracing::info!(
                    reason = event.reason,
                    note = event.note,
                    "consolidation event"
                );
                self.shared.applier.publish_distinct_event(event);
            }
            return Ok(());
        }

        let is_change = writes::perform_as_leader(&self.shared, action).await?;
        if is_change {
            has_changed.store(true, Ordering::Relaxed);
            record_metrics(&self.metrics, action);
            if let Some(executions) = action.recorded() {
                self.set_running(executions);
            }
        }
        Ok(())
    }

    /// Stores a permanent rejection for the command's next decision, or clears it after a successful write.
    fn update_refusal(&mut self, execution: &Execution, result: &Result<(), ApplyError>) {
        match result {
            Ok(()) => {
                self.refusals.remove(execution.id());
            }
            Err(error @ (ApplyError::Forbidden { .. } | ApplyError::Refused { .. })) => {
                self.refusals
                    .insert(execution.id().to_owned(), error.to_string());
            }
            Err(_) => {}
        }
    }

    /// Updates the metrics and the backoffs after a command was completed or withdrawn, and requests a new plan.
    async fn record_finished(&mut self, finished: &Execution) {
        let unplanned = observe::unplanned_node_claims(&self.planner, finished).await;
        if !unplanned.is_empty() {
            tracing::info!(node_claims = ?unplanned, "Karpenter launched unplanned nodes during a consolidation");
            self.metrics.unplanned_nodes(unplanned.len());
        }

        let is_completed = finished.step == Step::Deleting;
        if is_completed
            && let Some(savings) = &finished.savings_per_hour
            && let Ok(savings) = savings.parse()
        {
            self.metrics.command_completed(savings);
        }

        self.pool_rotation
            .record_finished(finished, &unplanned, Clock::wall());
        self.pacing
            .record_finished(finished, !unplanned.is_empty(), Clock::wall());
        self.next_search = Instant::now();
        self.planner.request_replan();
    }
}

/// Returns the time between the end of a search and the start of the next one.
fn pause_after_search(search_duration: Duration, is_pool_settling: bool) -> Duration {
    let interval = if is_pool_settling {
        POLL_INTERVAL
    } else {
        IDLE_INTERVAL
    };
    interval
        .max(search_duration * SEARCH_PAUSE_FACTOR)
        .min(RESYNC_INTERVAL)
}

/// Returns whether the action removes its command from the ConsolidationPlan.
fn removes_command(action: &Action) -> bool {
    matches!(
        action,
        Action::Record {
            execution: None,
            ..
        }
    )
}

fn record_metrics(metrics: &CommandMetrics, action: &Action) {
    match action {
        Action::DeleteSource { .. } => metrics.node_deleted(),
        Action::Record {
            execution: Some(execution),
            ..
        } if execution.step == Step::Withdrawing => {
            if let Some(withdrawal) = &execution.withdrawal {
                metrics.command_withdrawn(withdrawal.reason);
            }
        }
        _ => {}
    }
}
