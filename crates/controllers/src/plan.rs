//! Keeps the ConsolidationPlan current, as long as this replica leads.
//!
//! A plan is made when something has changed, when the last one was not searched to its end, and when time alone makes
//! a difference; but not sooner than `consolidation.interval` after the last one has ended.

mod cache;
mod planner;
mod publish;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use belay_simulate::plan::{Plan, PlanOptions, PoolSummary, by_pool, next_moment, plan};
use jiff::Timestamp;
use kube::Api;
use kube::runtime::watcher;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::planner::Done;
pub use self::planner::Planner;
pub use self::publish::Publisher;
use belay_api::ConsolidationPlan;
use belay_api::config::Consolidation;
use belay_api::consolidation_plan::{NAME, Published};
use belay_cluster::clock::Clock;
use belay_cluster::lease::Leadership;
use belay_cluster::metrics::Metrics;
use belay_cluster::watch::{self as watches, Health, Sink};
use belay_snapshot::karpenter_metrics;

/// The pause after a plan that could not be made or written: a few requests in so long trouble no API server.
const RETRY: Duration = Duration::from_secs(5);

/// A cache that is not current for this long is worth a word; a large one takes some of it to fill.
const PATIENCE: Duration = Duration::from_mins(1);

/// What is read for a plan besides objects, and what cannot be told without it.
const BESIDES: [(&str, &str); 2] = [
    (
        karpenter_metrics::KIND,
        "Karpenter's prices are not known; set rbac.karpenterNamespace or consolidation.instanceTypes",
    ),
    (cache::INSTANCE_TYPES, "only the instance types of the nodes that exist are known"),
];

/// The loop.
pub struct Controller {
    /// What plans.
    pub planner: Planner,
    /// The pods that keep their nodes.
    pub busy_pods: super::busy_pods::BusyPods,
    /// What writes.
    pub publisher: Publisher,
    /// What is searched, and how often.
    pub config: Consolidation,
    /// Whether this replica leads.
    pub leadership: Arc<Leadership>,
    /// The counters.
    pub metrics: Arc<Metrics>,
    /// The nodes of the command that was published last; none while another replica leads.
    pub winner: parking_lot::Mutex<Vec<String>>,
}

/// What comes of planning once.
struct PlanOutcome {
    plan: Plan,
    pools: BTreeMap<String, PoolSummary>,
    next_moment: Option<Timestamp>,
    /// The pods that it took for busy.
    busy_pods: Vec<(String, String)>,
    /// The count of the cache's changes when it was begun.
    changes: u64,
    took: Duration,
}

impl PlanOutcome {
    fn is_of_the_same_cluster(&self, later: &Self) -> bool {
        (self.changes, &self.busy_pods) == (later.changes, &later.busy_pods)
            && self.next_moment.is_none_or(|moment| later.plan.planned_for < moment)
    }
}

impl Controller {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut leads = self.leadership.changes();
        while matches!(stop.run_until_cancelled(async { leads.wait_for(|it| *it).await.is_ok() }).await, Some(true)) {
            let gone = Arc::new(Notify::new());
            let health = Health::new("ConsolidationPlan", self.metrics.watch_failing("ConsolidationPlan".into()));
            let api: Api<ConsolidationPlan> = Api::all(self.publisher.client.clone());
            let config = watcher::Config::default().fields(&format!("metadata.name={NAME}"));
            tokio::select! {
                _ = leads.wait_for(|leads| !*leads) => {}
                () = watches::run(api, config, |_| Some(()), DeletionSink(Arc::clone(&gone)), health.clone(), stop.clone()) => {}
                () = self.lead(&gone) => {}
            }
            health.absent();
            self.metrics.no_plan();
            self.winner.lock().clear();
        }
    }

    async fn lead(&self, gone: &Notify) {
        let (mut changes, mut options) = (self.planner.changes(), self.config.options());
        let mut standing: Option<PlanOutcome> = None;
        loop {
            let new = self.make_when_possible(&options, &mut changes).await;
            let (pause, is_cut) = (sleep(self.config.interval), new.plan.next_lane.is_some());
            options.begin_with.clone_from(&new.plan.next_lane);
            let made = &*match standing.take() {
                Some(old) if old.is_of_the_same_cluster(&new) && status::is_no_better(&old.plan, &new.plan) => {
                    standing.insert(old)
                }
                _ => standing.insert(new),
            };
            let published =
                status::published(&made.plan, made.pools.values().filter_map(|it| it.kept_by.clone()).collect());
            let mut is_published = self.publish(made, &published).await;
            let due = async {
                pause.await;
                if !is_cut {
                    tokio::select! {
                        _ = changes.changed() => {}
                        () = until(made.next_moment) => {}
                        () = self.other_pods_are_busy(&made.busy_pods) => {}
                    }
                }
            };
            tokio::pin!(due);
            loop {
                tokio::select! {
                    () = &mut due => break,
                    () = self.planner.replan_requested() => break,
                    () = gone.notified() => {}
                    () = sleep(RETRY), if !is_published => {}
                }
                is_published = self.publish(made, &published).await;
            }
        }
    }

    /// A pod's state may come from objects that the planner does not watch, and from time alone.
    async fn other_pods_are_busy(&self, known: &[(String, String)]) {
        loop {
            let busy_pods = self.busy_pods.clone();
            if tokio::task::spawn_blocking(move || busy_pods.now()).await.is_ok_and(|now| now != known) {
                return;
            }
            sleep(self.config.interval).await;
        }
    }

    /// Plans as soon as the cache is current.
    async fn make_when_possible(&self, options: &PlanOptions, changes: &mut watch::Receiver<u64>) -> PlanOutcome {
        let (since, mut told) = (Instant::now(), None);
        loop {
            changes.mark_unchanged();
            match self.make(options.clone()).await {
                Ok(made) => return made,
                Err(why) if since.elapsed() >= PATIENCE && told.as_ref() != Some(&why) => {
                    tracing::warn!(%why, "no plan can be made; the last one stays");
                    told = Some(why);
                }
                Err(_) => {}
            }
            // With a current cache it failed for another reason, which the next change is unlikely to end.
            let is_synced = self.planner.is_synced();
            tokio::select! {
                _ = changes.changed(), if !is_synced => {}
                () = sleep(RETRY) => {}
            }
        }
    }

    async fn make(&self, options: PlanOptions) -> Result<PlanOutcome, String> {
        let (busy_pods, changes) = (self.busy_pods.clone(), *self.planner.changes().borrow());
        let job = self.planner.run(
            |_| true,
            move |cluster, about, has_time| {
                let begun = Instant::now();
                let options = PlanOptions { busy_pods: busy_pods.now(), ..options };
                let mut plan = plan(cluster, &options, has_time);
                about.add_unread_reasons(&BESIDES, &mut plan.unread);
                let pools = by_pool(cluster, &options, &plan);
                let (next_moment, busy_pods) = (next_moment(cluster), options.busy_pods);
                PlanOutcome { plan, pools, next_moment, busy_pods, changes, took: begun.elapsed() }
            },
        );
        let Done { result: mut made, is_current } = job.await?;
        made.plan.exhausted &= is_current;
        self.metrics.planned(made.plan.planned_for, made.took);
        Ok(made)
    }

    /// False where it has to be tried again.
    async fn publish(&self, made: &PlanOutcome, published: &Published) -> bool {
        let is_written = match self.publisher.publish(published).await {
            Ok(is_written) => is_written,
            Err(error) => {
                tracing::warn!(%error, "plan not published, trying again");
                return false;
            }
        };
        self.metrics.published(&made.plan, &made.pools);
        let command = made.plan.command.as_ref();
        let nodes: Vec<String> = command.iter().flat_map(|command| command.nodes.clone()).collect();
        let is_another = std::mem::replace(&mut *self.winner.lock(), nodes.clone()) != nodes;
        if is_written {
            tracing::debug!(nodes = published.total.nodes, "plan published");
            command.filter(|_| is_another).inspect(|command| self.metrics.pools_chosen(&command.node_pools));
        }
        true
    }
}

/// Waits until the clock shows this moment; for ever without one.
async fn until(moment: Option<Timestamp>) {
    let Some(moment) = moment else { return std::future::pending().await };
    // The clock may be set meanwhile.
    while let Ok(left) = Duration::try_from(moment.duration_since(Clock::wall())) {
        sleep(left.min(PATIENCE)).await;
    }
}

/// Tells when the object is missing.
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
