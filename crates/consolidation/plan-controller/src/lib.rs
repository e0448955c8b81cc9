//! Keeps the ConsolidationPlan up to date while this replica is the leader.
//!
//! A new plan is computed when the cluster changes, when the last search was incomplete, or when the passage of time
//! affects the result. It starts no sooner than `consolidation.interval` after the previous plan finished, unless the
//! executor requests a new plan because a command has ended.
//!
//! This crate also owns that [`resource`]. It may depend on every directory, but not on the controller of `Execute`
//! mode.

mod autoscaler_status;
pub mod busy_pods;
mod cache;
pub mod create;
pub mod exclusions;
pub mod execution;
mod job;
mod messages;
pub mod metrics;
pub mod objects;
pub mod options;
mod planner;
mod publish;
pub mod resource;
mod status;
mod truncate;
mod unreadable;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::exclusions::namespace_exclusions;
use crate::metrics::PlanMetrics;
use crate::resource::{ConsolidationPlan, NAME, Published};
use arc_swap::ArcSwap;
use belay_cache::settings::Settings;
use belay_client::clock::Clock;
use belay_client::lease::Leadership;
use belay_client::watch as watches;
use belay_client::watch::{Health, Sink, WatchMetrics};
use belay_config::{Consolidation, ConsolidationMode};
use belay_controllers::ControlLoop;
use belay_input::karpenter_metrics;
use belay_plan::{Plan, PlanOptions, PoolSummary};
use belay_planner::{next_change_time, plan, savings, summarize_pools};
use jiff::Timestamp;
use kube::Api;
use kube::runtime::watcher;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::job::Job;
use self::planner::{JobInput, wait_for_leadership};
use self::truncate::MAX_PLAN_BYTES;

pub use self::planner::Model;
pub use self::planner::Planner;
pub use self::publish::Publisher;
pub use self::truncate::MAX_MOVES_BYTES;

/// Retry delay after failing to compute or publish a plan. A few requests at this rate are a negligible load.
const RETRY: Duration = Duration::from_secs(5);

/// How long the cache can be out of sync before a warning is logged. A large cache needs part of this time to fill.
const SYNC_WARNING_DELAY: Duration = Duration::from_mins(1);

/// Plan inputs other than objects, each with the message to show if it cannot be read.
const EXTRA_INPUTS: [(&str, &str); 2] = [
    (
        karpenter_metrics::KIND,
        "Karpenter's instance prices are unavailable; set rbac.karpenterNamespace or consolidation.instanceTypes",
    ),
    (
        cache::INSTANCE_TYPES,
        "only the instance types of existing nodes are considered",
    ),
];

/// The controller that computes and publishes consolidation plans.
pub struct Controller {
    pub planner: Planner,
    /// The pods that block the removal of their nodes.
    pub busy_pods: crate::busy_pods::BusyPods,
    pub publisher: Publisher,
    pub config: Consolidation,
    /// The reloadable settings, which include the excluded namespaces.
    pub settings: Arc<ArcSwap<Settings>>,
    pub leadership: Arc<Leadership>,
    pub metrics: PlanMetrics,
    pub watch_metrics: WatchMetrics,
    /// The nodes of the last published command. Empty while another replica is the leader.
    pub last_command_nodes: parking_lot::Mutex<Vec<String>>,
}

/// The result of one planning run.
struct PlanOutcome {
    plan: Plan,
    published: Published,
    pools: BTreeMap<String, PoolSummary>,
    next_change_at: Option<Timestamp>,
    /// The pods that were treated as busy.
    busy_pods: Vec<(String, String)>,
    /// The cache's change counter at the start of the run.
    changes: u64,
    duration: Duration,
}

impl PlanOutcome {
    fn has_same_inputs(&self, later: &Self) -> bool {
        let is_cluster_unchanged =
            self.changes == later.changes && self.busy_pods == later.busy_pods;
        let has_expired = self
            .next_change_at
            .is_some_and(|moment| later.plan.planned_for >= moment);
        is_cluster_unchanged && !has_expired
    }

    /// Returns whether a search of `later` timed out without finding anything better.
    fn is_as_good_as(&self, later: &Self) -> bool {
        if self.plan.next_lane.is_none() && later.plan.next_lane.is_none() {
            self.plan.exhausted == later.plan.exhausted
                && status::is_no_cheaper(&self.published.savings, &later.published.savings)
        } else {
            status::is_no_better(&self.plan, &later.plan)
        }
    }
}

impl Controller {
    /// Runs until `stop` is cancelled.
    pub fn run(self, stop: CancellationToken) -> ControlLoop {
        Box::pin(async move {
            let mut leadership = self.leadership.changes();
            while wait_for_leadership(&mut leadership, &stop).await {
                let plan_deleted = Arc::new(Notify::new());
                let health = Health::new(
                    "ConsolidationPlan",
                    self.watch_metrics.failing("ConsolidationPlan".into()),
                );
                let api: Api<ConsolidationPlan> = Api::all(self.publisher.client.clone());
                let config = watcher::Config::default().fields(&format!("metadata.name={NAME}"));
                let sink = DeletionSink(Arc::clone(&plan_deleted));

                tokio::select! {
                    _ = leadership.wait_for(|is_leader| !*is_leader) => {}
                    () = watches::run(api, config, |_| Some(()), sink, health.clone(), stop.clone()) => {}
                    () = self.run_as_leader(&plan_deleted) => {}
                }

                health.mark_absent();
                self.metrics.clear_plan();
                self.last_command_nodes.lock().clear();
            }
        })
    }

    async fn run_as_leader(&self, plan_deleted: &Notify) {
        let mut changes = self.planner.changes();
        let mut options = options::plan_options(&self.config);
        let mut previous: Option<PlanOutcome> = None;

        loop {
            let new = self.compute_plan_when_synced(&options, &mut changes).await;
            let min_interval = sleep(self.config.interval);
            let is_incomplete = new.plan.next_lane.is_some();
            options.first_lane.clone_from(&new.plan.next_lane);

            let best = match previous.take() {
                Some(old) if old.has_same_inputs(&new) && old.is_as_good_as(&new) => old,
                _ => new,
            };

            let next_plan_due = async {
                min_interval.await;
                if !is_incomplete {
                    self.wait_for_input_change(&best, &mut changes).await;
                }
            };
            self.keep_published(&best, plan_deleted, next_plan_due)
                .await;
            previous = Some(best);
        }
    }

    /// Publishes the plan, and again after a failure or a deletion. Returns when the next plan is due or requested.
    async fn keep_published(
        &self,
        outcome: &PlanOutcome,
        plan_deleted: &Notify,
        next_plan_due: impl Future<Output = ()>,
    ) {
        tokio::pin!(next_plan_due);
        loop {
            let is_published = self.publish(outcome).await;
            tokio::select! {
                () = &mut next_plan_due => return,
                () = self.planner.replan_requested() => return,
                () = plan_deleted.notified() => {}
                () = sleep(RETRY), if !is_published => {}
            }
        }
    }

    /// Waits until the cluster, the time or the busy pods could lead to a different plan.
    async fn wait_for_input_change(
        &self,
        outcome: &PlanOutcome,
        changes: &mut watch::Receiver<u64>,
    ) {
        tokio::select! {
            _ = changes.changed() => {}
            () = sleep_until_wall_time(outcome.next_change_at) => {}
            () = self.wait_for_busy_pods_change(&outcome.busy_pods) => {}
        }
    }

    /// Waits until the set of busy pods differs from `known`. It polls, because a pod's state can depend on time and on
    /// objects that the planner does not watch.
    async fn wait_for_busy_pods_change(&self, known: &[(String, String)]) {
        loop {
            let busy_pods = self.busy_pods.clone();
            let current = tokio::task::spawn_blocking(move || busy_pods.list()).await;
            if current.is_ok_and(|current| current != known) {
                return;
            }
            sleep(self.config.interval).await;
        }
    }

    /// Computes a plan, and retries until that succeeds. The usual cause of a failure is a cache that is not synced.
    async fn compute_plan_when_synced(
        &self,
        options: &PlanOptions,
        changes: &mut watch::Receiver<u64>,
    ) -> PlanOutcome {
        let start = Instant::now();
        let mut last_logged = None;

        loop {
            changes.mark_unchanged();
            let why = match self.compute_plan(options.clone()).await {
                Ok(outcome) => return outcome,
                Err(why) => why,
            };

            if start.elapsed() >= SYNC_WARNING_DELAY && last_logged.as_ref() != Some(&why) {
                tracing::warn!(%why, "cannot compute a consolidation plan; keeping the previous plan");
                last_logged = Some(why);
            }

            // If the cache is synced, the failure has another cause that the next change is unlikely to fix.
            let is_synced = self.planner.is_synced();
            tokio::select! {
                _ = changes.changed(), if !is_synced => {}
                () = sleep(RETRY) => {}
            }
        }
    }

    async fn compute_plan(&self, options: PlanOptions) -> Result<PlanOutcome, String> {
        let executes = self.config.mode == ConsolidationMode::Execute;
        let reserved_bytes = if executes { MAX_MOVES_BYTES } else { 0 };
        let request = PlanRequest {
            options: PlanOptions {
                namespace_exclusions: namespace_exclusions(&self.settings.load()),
                ..options
            },
            busy_pods: self.busy_pods.clone(),
            changes: *self.planner.changes().borrow(),
            max_bytes: MAX_PLAN_BYTES - reserved_bytes,
        };

        let done = self
            .planner
            .run(|_| true, |input, job| request.compute(input, job))
            .await?;
        let mut outcome = done.result;
        if !done.is_current {
            outcome.plan.exhausted = false;
            outcome.published.plan.exhausted = false;
        }

        self.metrics
            .planned(outcome.plan.planned_for, outcome.duration);
        Ok(outcome)
    }

    /// Publishes the plan. Returns `false` if the caller must retry.
    async fn publish(&self, outcome: &PlanOutcome) -> bool {
        let published = &outcome.published;
        let is_written = match self.publisher.publish(published).await {
            Ok(is_written) => is_written,
            Err(error) => {
                tracing::warn!(
                    %error,
                    "failed to update the ConsolidationPlan; retrying (if this repeats, check the CRD and the \
                     controller's RBAC permissions)"
                );
                return false;
            }
        };

        self.metrics
            .published(&outcome.plan, &published.savings.target, &outcome.pools);

        let command = outcome.plan.command.as_ref();
        let nodes = command
            .map(|command| command.nodes.clone())
            .unwrap_or_default();
        let previous_nodes = std::mem::replace(&mut *self.last_command_nodes.lock(), nodes);
        if is_written {
            tracing::debug!(
                nodes = published.total.nodes,
                "updated the ConsolidationPlan"
            );
            if let Some(command) = command
                && command.nodes != previous_nodes
            {
                self.metrics.pools_chosen(&command.node_pools);
            }
        }

        true
    }
}

/// The controller's input for one planning run.
struct PlanRequest {
    options: PlanOptions,
    busy_pods: crate::busy_pods::BusyPods,
    /// The cache's change counter at the start of the run.
    changes: u64,
    /// The size limit of the published plan.
    max_bytes: usize,
}

impl PlanRequest {
    /// Searches for commands, and then for the target. It runs on the planner's thread.
    fn compute(self, input: JobInput, job: &mut Job) -> PlanOutcome {
        let cluster = input
            .builder
            .clone()
            .finish(input.now, input.options.clone());
        let start = Instant::now();
        let options = PlanOptions {
            busy_pods: self.busy_pods.list(),
            ..self.options
        };

        let mut plan = plan(&cluster, &options, &mut || job.has_time());
        input
            .info
            .add_unread_reasons(&EXTRA_INPUTS, &mut plan.unread);
        let pools = summarize_pools(&cluster, &options, &plan);
        let next_change_at = next_change_time(&cluster);

        // The target search builds its own models, and the executor must not wait for it.
        drop(cluster);
        job.move_to_background();
        let mut has_time = || job.has_time();
        let mut savings = savings(
            input.builder,
            input.now,
            &input.options,
            &options,
            &mut has_time,
        );
        savings.warnings.extend(input.info.input_warnings());
        savings.warnings.extend(input.unreadable.warning());
        savings.warnings.sort_by_key(|warning| warning.reason);

        let kept_by = pools
            .values()
            .filter_map(|pool| pool.kept_by.clone())
            .collect();
        let published = status::published(plan.clone(), savings, kept_by, self.max_bytes);
        PlanOutcome {
            plan,
            published,
            pools,
            next_change_at,
            busy_pods: options.busy_pods,
            changes: self.changes,
            duration: start.elapsed(),
        }
    }
}

/// Waits until the wall clock reaches `moment`, or forever if it is `None`.
async fn sleep_until_wall_time(moment: Option<Timestamp>) {
    let Some(moment) = moment else {
        return std::future::pending().await;
    };
    // Sleep in steps, because the wall clock can be adjusted.
    while let Ok(remaining) = Duration::try_from(moment.duration_since(Clock::wall())) {
        sleep(remaining.min(SYNC_WARNING_DELAY)).await;
    }
}

/// A sink that notifies when the ConsolidationPlan is deleted or missing.
struct DeletionSink(Arc<Notify>);

impl Sink<()> for DeletionSink {
    fn replace(&mut self, objects: Vec<()>) {
        if objects.is_empty() {
            self.0.notify_one();
        }
    }

    fn apply(&mut self, (): ()) {}

    fn delete(&mut self, (): ()) {
        self.0.notify_one();
    }
}
