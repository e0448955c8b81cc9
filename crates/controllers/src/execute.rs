//! The consolidation executor. In `Execute` mode, it selects one command at a time and executes the steps from
//! `belay_decide::consolidation`. In `Advise` mode, it only cleans up after earlier commands.
//!
//! A command is a set of nodes to remove, plus at most one replacement node.

mod basis;
mod observe;
mod simulate;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use belay_decide::consolidation::{self, Action, Input, Next, ObservedState, PoolRotation, Replacement, Step};
use belay_simulate::objects::Kind;
use belay_simulate::plan::PlanOptions;
use kube::Api;
use kube::api::Patch;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::busy_pods::BusyPods;
use super::plan::Planner;
use belay_api::ConsolidationPlan;
use belay_api::config::{Consolidation, ConsolidationMode};
use belay_api::consolidation_plan::{NAME, OBJECT};
use belay_api::execution::RefusedNodePool;
use belay_cluster::apply::plans::ensure;
use belay_cluster::apply::{ApplyError, belay_patch_params, commands};
use belay_cluster::clock::Clock;

/// Poll interval for a command in progress. Each poll reads a few single objects.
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
    planner: Planner,
    busy_pods: BusyPods,
    options: PlanOptions,
    executes: bool,
    deadline: Duration,
    pool_rotation: PoolRotation,
    /// The API server's error, if it permanently rejected the last write.
    refusal: Option<String>,
}

/// The time of the next reconcile.
enum Requeue {
    After(Duration),
    /// At the first change after this delay.
    OnChange(Duration),
    /// When this replica becomes the leader again.
    OnLeadershipChange,
}

impl Controller {
    pub fn new(shared: Shared, planner: Planner, config: &Consolidation, busy_pods: BusyPods) -> Self {
        let (options, executes) = (config.options(), config.mode == ConsolidationMode::Execute);
        let (deadline, pool_rotation) = (config.deadline, PoolRotation::default());
        Self { shared, planner, busy_pods, options, executes, deadline, pool_rotation, refusal: None }
    }

    /// Runs until `stop` is cancelled. It can stop between any two writes, because the next leader resumes the command.
    pub async fn run(mut self, stop: CancellationToken) {
        let (mut leadership, mut changes) = (self.shared.leadership.changes(), self.planner.changes());
        let work = async {
            loop {
                changes.mark_unchanged();
                let requeue = self.reconcile().await;
                let wait = async {
                    match requeue {
                        Requeue::After(delay) => tokio::time::sleep(delay).await,
                        Requeue::OnChange(delay) => {
                            tokio::time::sleep(delay).await;
                            drop(tokio::time::timeout(RESYNC_INTERVAL, changes.changed()).await);
                        }
                        Requeue::OnLeadershipChange => std::future::pending().await,
                    }
                };
                tokio::select! {
                    () = wait => {}
                    Ok(()) = leadership.changed() => self.refusal = None,
                }
            }
        };
        stop.run_until_cancelled(Box::pin(work)).await;
    }

    async fn reconcile(&mut self) -> Requeue {
        if !self.shared.leadership.is_leader() || !self.planner.is_synced() {
            return Requeue::After(POLL_INTERVAL);
        }
        self.try_reconcile().await.unwrap_or_else(|error| {
            if error.is_benign() {
                tracing::debug!(%error, "write skipped; requeueing");
                return Requeue::After(WATCH_DELAY);
            }
            if !self.executes && matches!(error, ApplyError::Forbidden { .. }) {
                tracing::warn!(
                    %error,
                    "missing permission to remove the taints and labels of an unfinished consolidation, because \
                     consolidation.mode is no longer Execute; run `belay cleanup` with your own credentials"
                );
                return Requeue::After(FORBIDDEN_RETRY);
            }
            tracing::warn!(%error, "consolidation step failed; retrying");
            Requeue::After(RETRY)
        })
    }

    async fn try_reconcile(&mut self) -> Result<Requeue, ApplyError> {
        let plan = ensure(&self.shared.client, &self.shared.applier).await?;
        let observed = observe::observe(&self.shared.client, &self.planner, &plan).await?;
        // If the cache was lost in the meantime, it returned no objects. That does not mean that they were deleted.
        if !self.planner.is_synced() {
            return Ok(Requeue::After(POLL_INTERVAL));
        }
        let refusal = self.refusal.as_deref();
        let input = Input { observed: &observed, executes: self.executes, refusal, verdict: None, now: Clock::wall() };
        let mut next = consolidation::next(&input);
        if let Next::Validate(request) = &next {
            let verdict = self.validate(request).await?;
            next = consolidation::next(&Input { verdict: verdict.as_ref(), now: Clock::wall(), ..input });
        }
        match next {
            Next::Idle => self.start_next_command().await,
            Next::Wait | Next::Validate(_) => Ok(Requeue::After(POLL_INTERVAL)),
            Next::Write(actions) => self.write(&observed, &actions).await,
        }
    }

    /// Starts the next command, if there is one.
    async fn start_next_command(&mut self) -> Result<Requeue, ApplyError> {
        let search_start = Instant::now();
        self.back_off_undone_pools();
        let chosen = if self.executes { self.choose().await } else { Some((Vec::new(), None)) };
        let Some((refused, command)) = chosen else { return Ok(Requeue::After(RETRY)) };
        // Read it again, because a new plan may have been published during the search.
        let mut plan = ensure(&self.shared.client, &self.shared.applier).await?;
        if plan.status.refused != refused {
            plan = self.publish_refused_pools(&refused).await?;
        }
        let observed = belay_cluster::live::commands::recorded_state(Some(&plan));
        let Some(command) = command else {
            let delay = IDLE_INTERVAL.max(search_start.elapsed() * SEARCH_PAUSE_FACTOR).min(RESYNC_INTERVAL);
            return Ok(if self.executes { Requeue::OnChange(delay) } else { Requeue::OnLeadershipChange });
        };
        let (Some(object), None, Some(sources)) =
            (&observed.plan, &observed.execution, observe::sources(&self.planner, &command.nodes).await)
        else {
            return Ok(Requeue::After(POLL_INTERVAL));
        };
        let replacement = command.replacement.as_ref().map(|replacement| &*replacement.node_pool);
        let actions = consolidation::begin(object, sources, command.node_pools.clone(), replacement, Clock::wall());
        let requeue = self.write(&observed, &actions).await?;
        command.node_pools.iter().for_each(|pool| self.shared.metrics.command_started(pool, command.decision));
        Ok(requeue)
    }

    /// Backs off from NodePools in which Karpenter removed a replacement node. Karpenter consolidates only the
    /// NodePools that are not in `Execute` mode.
    fn back_off_undone_pools(&mut self) {
        let is_undone = |replacement: &Replacement| {
            let claim = self.planner.object(Kind::NodeClaim, &replacement.node_claim);
            !self.options.execute_node_pools.contains(&replacement.node_pool)
                && claim.is_none_or(|claim| claim.metadata().deletion_timestamp.is_some())
        };
        for Replacement { node_pool, node_claim } in self.pool_rotation.back_off_from_undone(is_undone, Clock::wall()) {
            tracing::warn!(
                node_pool,
                node_claim,
                "a node that Belay launched during consolidation was removed; Belay pauses node replacements \
                     in its NodePool and resumes automatically"
            );
        }
    }

    async fn publish_refused_pools(&self, refused: &[RefusedNodePool]) -> Result<ConsolidationPlan, ApplyError> {
        let plans: Api<ConsolidationPlan> = Api::all(self.shared.client.clone());
        let patch = Patch::Merge(json!({ "status": { "refused": (!refused.is_empty()).then_some(refused) } }));
        let params = belay_patch_params();
        let request = plans.patch_status(NAME, &params, &patch);
        let plan = self.shared.applier.write("ConsolidationPlanStatus", OBJECT.to_owned(), request).await?;
        for RefusedNodePool { node_pool, message } in refused {
            tracing::warn!(node_pool, why = message, "skipping a NodePool listed in consolidation.executeNodePools");
        }
        Ok(plan)
    }

    async fn write(&mut self, observed: &ObservedState, actions: &[Action]) -> Result<Requeue, ApplyError> {
        let (has_changed, shared) = (&AtomicBool::new(false), &self.shared);
        let result = commands::perform_in_order(actions, |action| async move {
            match action {
                Action::Event(event) if has_changed.load(Ordering::Relaxed) => {
                    tracing::info!(reason = event.reason, note = event.note, "consolidation event");
                    shared.applier.publish_distinct_event(event);
                }
                Action::Event(_) => {}
                _ if shared.applier.perform_command_action(action).await? => {
                    has_changed.store(true, Ordering::Relaxed);
                    record_metrics(shared, action);
                }
                _ => {}
            }
            Ok(())
        });
        let result = result.await;
        match &result {
            Ok(()) => self.refusal = None,
            Err(error @ (ApplyError::Forbidden { .. } | ApplyError::Refused { .. }))
                if observed.execution.is_some() =>
            {
                self.refusal = Some(error.to_string());
            }
            Err(_) => {}
        }
        result?;
        if let Some(finished) = &observed.execution
            && actions.iter().any(|action| matches!(action, Action::Record { execution: None, .. }))
        {
            let unplanned = observe::unplanned_node_claims(&self.planner, finished).await;
            self.pool_rotation.record_finished(finished, &unplanned, Clock::wall());
            self.planner.request_replan();
        }
        Ok(Requeue::After(if has_changed.load(Ordering::Relaxed) { WATCH_DELAY } else { POLL_INTERVAL }))
    }
}

fn record_metrics(shared: &Shared, action: &Action) {
    match action {
        Action::DeleteSource { .. } => shared.metrics.node_deleted(),
        Action::Record { execution: Some(execution), .. } if execution.step == Step::Withdrawing => {
            execution.withdrawal.iter().for_each(|withdrawal| shared.metrics.command_withdrawn(withdrawal.reason));
        }
        _ => {}
    }
}
