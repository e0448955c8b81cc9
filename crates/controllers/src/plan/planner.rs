//! The handle on the planner's cache, and on the thread on which it is simulated.
//!
//! Only the leader has the cache. One job runs at a time, beside the runtime's threads, so that no hold waits for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use belay_simulate::objects::{Kind, Object};
use belay_simulate::{Builder, Cluster};
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::cache::{Cache, ClusterInfo};
use belay_api::config::Consolidation;
use belay_cluster::cache::objects::Entry;
use belay_cluster::clock::Clock;
use belay_cluster::lease::Leadership;
use belay_cluster::tasks::{Tasks, lower_thread_priority};
use belay_cluster::watch::{Health, Watches};
use belay_snapshot::Read;

/// How often is looked whether the cache has become current, or stale: its watches do not tell.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// About a tenth of the weight of the other threads: a plan still ends on a core that is never idle.
const NICENESS: i32 = 10;

/// The planner. Cheap to clone.
#[derive(Clone)]
pub struct Planner(Arc<Inner>);

struct Inner {
    config: Consolidation,
    /// Absent while another replica leads.
    cache: ArcSwapOption<(Cache, CancellationToken)>,
    changes: watch::Sender<u64>,
    at_once: Notify,
    /// Held by the job that runs.
    turn: Arc<Mutex<()>>,
}

/// What a job has come to.
pub(super) struct Done<T> {
    pub(super) result: T,
    /// Nothing has changed since it began.
    pub(super) is_current: bool,
}

impl Planner {
    /// A planner without a cache, until [`Planner::keep_cache`] runs.
    pub fn new(config: Consolidation) -> Self {
        let (cache, changes) = (ArcSwapOption::empty(), watch::Sender::new(0));
        Self(Arc::new(Inner { config, cache, changes, at_once: Notify::new(), turn: Arc::default() }))
    }

    /// Runs `job` on the cluster of now; `edit` may change each object, and drops it by `false`. The job's closure tells
    /// whether to go on: not after `consolidation.deadline`, nor once it is cancelled, by the end of the lead or by
    /// dropping this future.
    ///
    /// Absent where it was cancelled, or the cache is not current.
    pub async fn on_cluster<T: Send + 'static>(
        &self,
        edit: impl FnMut(&mut Object) -> bool + Send + 'static,
        job: impl FnOnce(&Cluster, &mut dyn FnMut() -> bool) -> T + Send + 'static,
    ) -> Option<T> {
        let done = self.run(edit, |cluster, _, has_time| job(cluster, has_time)).await.map(|done| done.result);
        done.inspect_err(|why| tracing::debug!(%why, "not simulated")).ok()
    }

    /// The same for a job that asks what was read. `Err` with one line where it was not done.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        edit: impl FnMut(&mut Object) -> bool + Send + 'static,
        job: impl FnOnce(&Cluster, &Read, &mut dyn FnMut() -> bool) -> T + Send + 'static,
    ) -> Result<Done<T>, String> {
        let turn = Arc::clone(&self.0.turn).lock_owned().await;
        let kept = self.0.cache.load_full().ok_or("another replica leads")?;
        let (cache, cancelled) = (&kept.0, kept.1.child_token());
        let ClusterInfo { about, types } = cache.cluster_info().await?;
        let changes = *self.0.changes.borrow();
        let (entries, config) = (cache.objects.all(), self.0.config.clone());
        let (done, result) = oneshot::channel();
        let _cancel_when_dropped = cancelled.clone().drop_guard();
        let work = move || {
            let _turn = turn;
            lower_thread_priority(NICENESS);
            let mut builder = Builder::default();
            builder.instance_types(types);
            let result = fill(&mut builder, entries, &about, edit).and_then(|()| {
                let (options, deadline) = (config.rules(about.configure_builder(&mut builder)), config.deadline);
                let (cluster, begun) = (builder.finish(Clock::wall(), options), Instant::now());
                let result = job(&cluster, &about, &mut || !cancelled.is_cancelled() && begun.elapsed() < deadline);
                if cancelled.is_cancelled() { Err("it was cancelled".to_owned()) } else { Ok(result) }
            });
            // Who has gone away needs no answer.
            drop(done.send(result));
        };
        let thread = std::thread::Builder::new().name("planner".to_owned()).spawn(work);
        thread.map_err(|error| format!("cannot start the planner's thread: {error}"))?;
        let result =
            result.await.map_err(|_| "the planner's thread failed, which is a defect; see the log above")??;
        Ok(Done { result, is_current: *self.0.changes.borrow() == changes })
    }

    /// An object of a kind without namespaces, with its `resourceVersion`.
    pub fn object(&self, kind: Kind, name: &str) -> Option<Object> {
        self.namespaced(kind, "", name)
    }

    /// An object of a namespace.
    pub fn namespaced(&self, kind: Kind, namespace: &str, name: &str) -> Option<Object> {
        self.0.cache.load().as_ref()?.0.objects.get(kind, namespace, name)?.object().ok()
    }

    /// All objects of a kind, by name.
    pub fn objects(&self, kind: Kind) -> Vec<Object> {
        let entries = self.0.cache.load().as_ref().map(|kept| kept.0.objects.of(kind));
        entries.iter().flatten().filter_map(|entry| entry.object().ok()).collect()
    }

    /// The cache is there and shows the cluster as it is. Until then an object that is not found may exist.
    pub fn is_synced(&self) -> bool {
        self.0.cache.load().as_ref().is_some_and(|kept| kept.0.refusals().is_ok())
    }

    /// Counts the changes of what the planner reads; it also wakes when the cache becomes current, or stale.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// Has the next plan made without the usual pause.
    pub fn request_replan(&self) {
        self.0.at_once.notify_one();
    }

    /// Waits for [`Planner::request_replan`].
    pub(super) async fn replan_requested(&self) {
        self.0.at_once.notified().await;
    }

    /// Keeps the cache while this replica leads, until `stop` or until a watch ends by itself.
    pub async fn keep_cache(self, like: Watches, namespace: String, lead: Arc<Leadership>, stop: CancellationToken) {
        let mut leads = lead.changes();
        while matches!(stop.run_until_cancelled(async { leads.wait_for(|it| *it).await.is_ok() }).await, Some(true)) {
            let ended = stop.child_token();
            let (client, metrics) = (like.client.clone(), Arc::clone(&like.metrics));
            let watches = Watches { client, metrics, tasks: Tasks::new(ended.clone()), stop: ended.clone() };
            let cache = Cache::start(&watches, &namespace, &self.0.config.instance_types, self.0.changes.clone());
            let kept = Arc::new((cache, ended.clone()));
            self.0.cache.store(Some(Arc::clone(&kept)));
            let failed = tokio::select! {
                () = stop.cancelled() => None,
                _ = leads.wait_for(|leads| !*leads) => None,
                () = poll_unwatched_changes(&kept.0) => None,
                task = watches.tasks.failed() => Some(task),
            };
            ended.cancel();
            self.0.cache.store(None);
            // A watch that is not wanted any more does not fail.
            kept.0.health().for_each(Health::absent);
            if let Some(task) = failed {
                return tracing::error!(task, "a watch of the planner's ended by itself");
            }
        }
    }
}

/// Wakes the loops for what no watch tells of: that the cache is current again, or a kind refused, and new prices.
async fn poll_unwatched_changes(cache: &Cache) {
    let (mut before, mut asked) = (None, Instant::now());
    loop {
        let now = cache.refusals().ok();
        if now != before {
            cache.objects.wake();
            before = now;
        }
        if asked.elapsed() > super::cache::ASK_AGAIN {
            asked = Instant::now();
            // What is wrong is told by who plans.
            drop(cache.cluster_info().await);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn fill(
    builder: &mut Builder,
    entries: Vec<Entry>,
    about: &Read,
    mut edit: impl FnMut(&mut Object) -> bool,
) -> Result<(), String> {
    // What was seen of a kind before it was refused is stale.
    for entry in entries.into_iter().filter(|entry| about.why_unread(entry.kind().name()).is_none()) {
        let wrong = |error| format!("the {} {} cannot be read: {error}", entry.kind().name(), entry.name());
        let mut object = entry.object().map_err(wrong)?;
        if edit(&mut object) {
            builder.take(object);
        }
    }
    Ok(())
}
