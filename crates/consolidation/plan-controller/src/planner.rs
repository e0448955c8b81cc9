//! A handle to the planner's cache and simulation thread.
//!
//! Only the leader has the cache. Jobs run one at a time, each on a dedicated thread, so that they never delay a hold.
//! A job in the background pauses while another job runs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::objects::Entry;
use arc_swap::ArcSwapOption;
use belay_client::clock::Clock;
use belay_client::lease::Leadership;
use belay_client::tasks::{Tasks, lower_thread_priority};
use belay_client::watch::{Health, Watches};
use belay_config::Consolidation;
use belay_controllers::ControlLoop;
use belay_input::InputInfo;
use belay_objects::{Kind, Object, Options, SettingStyle};
use belay_scheduler::Builder;
use jiff::Timestamp;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::cache::{Cache, ClusterInfo};
use super::job::Job;
use super::unreadable::UnreadableObjects;

/// Interval for checking whether the cache is synced. Its watches send no notification for that.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Gives the thread about a tenth of the default CPU weight, so a plan still finishes on a fully loaded core.
const NICENESS: i32 = 10;

/// The planner. Cheap to clone.
#[derive(Clone)]
pub struct Planner(Arc<Inner>);

struct Inner {
    config: Consolidation,
    /// `None` while another replica is the leader.
    cache: ArcSwapOption<LeaderCache>,
    changes: watch::Sender<u64>,
    replan: Notify,
    /// Held by the running job.
    job_lock: Arc<Mutex<()>>,
}

/// The cache of one term as the leader.
struct LeaderCache {
    cache: Cache,
    /// Stops the watches and the jobs when the term ends.
    stop: CancellationToken,
}

/// The input of a planner job.
pub(super) struct JobInput {
    pub(super) builder: Builder,
    pub(super) now: Timestamp,
    pub(super) options: Options,
    pub(super) info: InputInfo,
    /// The objects that are missing from `builder`.
    pub(super) unreadable: UnreadableObjects,
}

/// The objects and settings from which [`Builder::finish`] builds a model of the cluster.
pub struct Model {
    pub builder: Builder,
    pub now: Timestamp,
    pub options: Options,
}

/// The result of a planner job.
pub(super) struct JobResult<T> {
    pub(super) result: T,
    /// Whether the cache has not changed since the job started.
    pub(super) is_current: bool,
}

impl Planner {
    /// Creates a planner. It has no cache until [`Planner::maintain_cache`] runs.
    pub fn new(config: Consolidation) -> Self {
        Self(Arc::new(Inner {
            config,
            cache: ArcSwapOption::empty(),
            changes: watch::Sender::new(0),
            replan: Notify::new(),
            job_lock: Arc::default(),
        }))
    }

    /// Runs `job` on the current objects. `edit` can modify each object, or drop it by returning `false`.
    ///
    /// `job` receives a closure that returns whether to continue. That closure returns `false` after
    /// `consolidation.deadline` or on cancellation, such as when leadership is lost or this future is dropped.
    ///
    /// Returns `None` if the job could not start or finish, as when the cache is not synced or the job is cancelled.
    /// Returns a message instead of running the job if an object that could forbid a node's removal cannot be parsed.
    pub async fn on_model<T: Send + 'static>(
        &self,
        edit: impl FnMut(&mut Object) -> bool + Send + 'static,
        job: impl FnOnce(Model, &mut dyn FnMut() -> bool) -> T + Send + 'static,
    ) -> Option<Result<T, String>> {
        let simulate = |input: JobInput, running: &mut Job| {
            if let Some(message) = input.unreadable.refusal() {
                return Err(message);
            }
            let model = Model {
                builder: input.builder,
                now: input.now,
                options: input.options,
            };
            Ok(job(model, &mut || running.has_time()))
        };

        match self.run(edit, simulate).await {
            Ok(done) => Some(done.result),
            Err(why) => {
                tracing::debug!(%why, "skipped a consolidation simulation");
                None
            }
        }
    }

    /// Like [`Planner::on_model`], but also runs if objects cannot be parsed. Fails with a one-line reason.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        edit: impl FnMut(&mut Object) -> bool + Send + 'static,
        job: impl FnOnce(JobInput, &mut Job) -> T + Send + 'static,
    ) -> Result<JobResult<T>, String> {
        let job_guard = Arc::clone(&self.0.job_lock).lock_owned().await;
        let leader = self
            .0
            .cache
            .load_full()
            .ok_or("this replica is not the leader")?;
        let cancelled = leader.stop.child_token();

        let info = leader.cache.cluster_info().await?;
        let changes_at_start = *self.0.changes.borrow();
        let entries = leader.cache.objects.all();
        let config = self.0.config.clone();

        let (sender, receiver) = oneshot::channel();
        let _cancel_when_dropped = cancelled.clone().drop_guard();
        let work = move || {
            let mut running = Job::new(job_guard, cancelled, config.deadline);
            lower_thread_priority(NICENESS);

            let input = JobInput::new(entries, info, &config, edit);
            let output = job(input, &mut running);

            let result = if running.is_cancelled() {
                Err("the simulation was cancelled")
            } else {
                Ok(output)
            };
            // The receiver is gone if the caller was cancelled.
            drop(sender.send(result));
        };
        std::thread::Builder::new()
            .name("planner".to_owned())
            .spawn(work)
            .map_err(|error| format!("cannot start the planner thread: {error}"))?;

        let result = receiver.await.map_err(
            |_| "the planner thread panicked; this is a bug in Belay, see the log for details",
        )?;
        Ok(JobResult {
            result: result?,
            is_current: *self.0.changes.borrow() == changes_at_start,
        })
    }

    /// Calls `read` with the cache. Returns `None` while another replica is the leader.
    fn with_cache<T>(&self, read: impl FnOnce(&Cache) -> T) -> Option<T> {
        self.0
            .cache
            .load()
            .as_ref()
            .map(|leader| read(&leader.cache))
    }

    /// Returns a cached cluster-scoped object, including its `resourceVersion`.
    pub fn object(&self, kind: Kind, name: &str) -> Option<Object> {
        self.namespaced(kind, "", name)
    }

    /// Returns a cached namespaced object.
    pub fn namespaced(&self, kind: Kind, namespace: &str, name: &str) -> Option<Object> {
        let entry = self
            .with_cache(|cache| cache.objects.get(kind, namespace, name))
            .flatten()?;
        entry.object().ok()
    }

    /// Returns the cached objects of a kind, sorted by name. Omits those that cannot be parsed.
    pub fn objects(&self, kind: Kind) -> Vec<Object> {
        self.entries(kind)
            .iter()
            .filter_map(|entry| entry.object().ok())
            .collect()
    }

    /// Like [`Planner::objects`], but returns all entries without parsing them.
    pub fn entries(&self, kind: Kind) -> Vec<Entry> {
        self.with_cache(|cache| cache.objects.of_kind(kind))
            .unwrap_or_default()
    }

    /// Returns the cached pods whose `NAMESPACE/NAME` starts with `prefix`.
    pub fn pods_with_prefix(&self, prefix: &str) -> Vec<Object> {
        self.with_cache(|cache| cache.objects.with_prefix(Kind::Pod, prefix))
            .unwrap_or_default()
            .iter()
            .filter_map(|entry| entry.object().ok())
            .collect()
    }

    /// Returns whether the cache exists and is synced. Until then, an object that is not found may still exist.
    pub fn is_synced(&self) -> bool {
        self.with_cache(|cache| cache.denied_kinds().is_ok())
            .unwrap_or(false)
    }

    /// Returns a counter of changes to the planner's inputs. It also notifies when the cache's sync state changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// Requests a new plan without waiting for `consolidation.interval`.
    pub fn request_replan(&self) {
        self.0.replan.notify_one();
    }

    /// Waits for [`Planner::request_replan`].
    pub(super) async fn replan_requested(&self) {
        self.0.replan.notified().await;
    }

    /// Maintains the cache while this replica is the leader, until `stop` is cancelled or a watch ends unexpectedly.
    pub fn maintain_cache(
        self,
        base_watches: Watches,
        namespace: String,
        leadership: Arc<Leadership>,
        stop: CancellationToken,
    ) -> ControlLoop {
        Box::pin(async move {
            let mut leadership_changes = leadership.changes();
            while wait_for_leadership(&mut leadership_changes, &stop).await {
                let stop_watches = stop.child_token();
                let watches = Watches {
                    client: base_watches.client.clone(),
                    metrics: base_watches.metrics.clone(),
                    tasks: Tasks::new(stop_watches.clone()),
                    stop: stop_watches.clone(),
                };
                let cache = Cache::start(
                    &watches,
                    &namespace,
                    &self.0.config.instance_types,
                    self.0.changes.clone(),
                );
                let leader = Arc::new(LeaderCache {
                    cache,
                    stop: stop_watches,
                });
                self.0.cache.store(Some(Arc::clone(&leader)));

                let failed_task = tokio::select! {
                    () = stop.cancelled() => None,
                    _ = leadership_changes.wait_for(|is_leader| !*is_leader) => None,
                    () = poll_unwatched_changes(&leader.cache) => None,
                    task = watches.tasks.failed() => Some(task),
                };

                leader.stop.cancel();
                self.0.cache.store(None);
                // Do not report stopped watches as failing.
                leader.cache.health().for_each(Health::mark_absent);

                if let Some(task) = failed_task {
                    tracing::error!(
                        task,
                        "a watch of the consolidation planner ended unexpectedly; this is a bug in Belay, see the \
                         earlier log lines"
                    );
                    return;
                }
            }
        })
    }
}

impl JobInput {
    /// Parses the cached objects, and adds them to a builder. `edit` is as in [`Planner::on_model`].
    fn new(
        entries: Vec<Entry>,
        ClusterInfo { info, types }: ClusterInfo,
        config: &Consolidation,
        edit: impl FnMut(&mut Object) -> bool,
    ) -> Self {
        let mut builder = Builder::for_evictions();
        builder.set_instance_types(types);
        let unreadable = add_objects(&mut builder, entries, &info, edit);
        builder.set_context(info.context());

        let options = Options {
            setting_style: SettingStyle::HelmValue,
            ..config.simulation_options(info.options())
        };
        Self {
            builder,
            now: Clock::wall(),
            options,
            info,
            unreadable,
        }
    }
}

/// Waits until this replica is the leader. Returns `false` if `stop` is cancelled or leader election ends first.
pub(super) async fn wait_for_leadership(
    leadership: &mut watch::Receiver<bool>,
    stop: &CancellationToken,
) -> bool {
    let becomes_leader = async { leadership.wait_for(|is_leader| *is_leader).await.is_ok() };
    stop.run_until_cancelled(becomes_leader).await == Some(true)
}

/// Wakes the controllers on changes that no watch reports: the cache's sync state, denied kinds and new prices.
async fn poll_unwatched_changes(cache: &Cache) {
    let mut previous = None;
    let mut last_poll = Instant::now();
    loop {
        let denied_kinds = cache.denied_kinds().ok();
        if denied_kinds != previous {
            cache.objects.wake();
            previous = denied_kinds;
        }

        if last_poll.elapsed() > super::cache::REFRESH_INTERVAL {
            last_poll = Instant::now();
            // The plan controller reports any error.
            drop(cache.cluster_info().await);
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn add_objects(
    builder: &mut Builder,
    entries: Vec<Entry>,
    input_info: &InputInfo,
    mut edit: impl FnMut(&mut Object) -> bool,
) -> UnreadableObjects {
    let mut unreadable = UnreadableObjects::default();
    for entry in entries {
        // Skip kinds that Belay can no longer read, because their cached objects are stale.
        if input_info.why_unread(entry.kind().name()).is_some() {
            continue;
        }
        if let Some(mut object) = unreadable.parse(&entry)
            && edit(&mut object)
        {
            builder.add_object(object);
        }
    }
    unreadable
}
