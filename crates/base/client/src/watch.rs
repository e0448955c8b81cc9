//! Watches that recover from failures.
//!
//! kube's watcher recovers from most failures, but handles an expired resourceVersion poorly (HTTP 410, for example
//! after an API server restart, an etcd restore or a long outage). If the *start* of a watch fails with 410, it retries
//! the same version forever. If a running watch receives 410, it re-lists only after the backoff that accumulated
//! during the outage. So this module discards such a watcher and starts a new one with a list.

pub mod discovery;
mod metrics;
pub mod mounted;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use backon::BackoffBuilder as _;
use futures::{StreamExt, pin_mut};
use kube::core::Status;
use kube::runtime::watcher::{self, Event, watcher as watch_objects};
use kube::{Api, Client, Resource};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use self::metrics::WatchMetrics;
use crate::tasks::Tasks;

/// Initial delay after a watch fails.
const MIN_BACKOFF: Duration = Duration::from_millis(200);
/// Maximum delay, which jitter can double. Evictions are decided from stale data while a watch is down, so it must
/// reconnect soon after the API server recovers. One request per watch at this interval is a negligible load.
const MAX_BACKOFF: Duration = Duration::from_millis(2500);
/// Limit for a delay that the server requests. Priority and fairness requests at most this.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(32);

/// An error that lasts this long is persistent. An API server restart or upgrade takes only seconds.
const PERSISTENT_AFTER: Duration = Duration::from_secs(30);

/// How long a failed watch can be silent before it is restarted with a list.
///
/// A reconnected watch sends no event if nothing changes, so only a list confirms the recovery. This is shorter than
/// [`PERSISTENT_AFTER`], and long enough not to overload an API server that hangs.
const RELIST_AFTER_SILENCE: Duration = if cfg!(test) {
    Duration::from_millis(100)
} else {
    Duration::from_secs(10)
};

/// A receiver for the objects of a watch.
pub trait Sink<K>: Send {
    /// Replaces all objects with the result of a list.
    fn replace(&mut self, objects: Vec<K>);
    /// Adds or updates an object.
    fn apply(&mut self, object: K);
    /// Removes a deleted object.
    fn delete(&mut self, object: K);
}

/// The sync state of a watch, and its current error.
#[derive(Clone, Debug)]
pub struct Health {
    /// A human-readable name of the watched objects.
    pub what: Arc<str>,
    state: Arc<Mutex<State>>,
    /// Canceled when the first list completes.
    first_sync: CancellationToken,
    /// Canceled once it is known whether the watch can sync.
    settled: CancellationToken,
    failing: Gauge,
    /// See [`Health::optional`].
    optional: bool,
}

#[derive(Debug, Default)]
struct State {
    synced: bool,
    /// Whether a list is in progress, so that the cache predates it.
    is_listing: bool,
    error: Option<String>,
    /// Since when the error has been one that needs intervention, such as a missing permission.
    needs_intervention_since: Option<Instant>,
    /// Since when the watch has been failing.
    failing_since: Option<Instant>,
}

impl Health {
    /// Creates the state of a watch that has not synced. The `failing` gauge is 1 while the watch fails.
    pub fn new(what: impl Into<Arc<str>>, failing: Gauge) -> Self {
        Self {
            what: what.into(),
            state: Arc::default(),
            first_sync: CancellationToken::new(),
            settled: CancellationToken::new(),
            failing,
            optional: false,
        }
    }

    /// Makes the watch optional: it is treated as synced once it is known that the objects cannot be listed.
    #[must_use]
    pub fn optional(self) -> Self {
        Self {
            first_sync: self.settled.clone(),
            optional: true,
            ..self
        }
    }

    /// Returns whether the watch is optional and has never completed a list.
    pub fn is_skipped(&self) -> bool {
        self.optional && !self.state.lock().synced
    }

    /// Returns whether a list has completed at least once, or an optional watch is known to be unable to sync.
    pub fn is_synced(&self) -> bool {
        self.state.lock().synced || (self.optional && self.settled.is_cancelled())
    }

    /// Returns a one-line error until the watch has synced.
    pub fn ready(&self) -> Result<(), String> {
        if self.is_synced() {
            return Ok(());
        }

        match &self.state.lock().error {
            Some(message) => Err(format!("cache of {} has not synced: {message}", self.what)),
            None => Err(format!("cache of {} has not synced yet", self.what)),
        }
    }

    /// Returns the current error if it has outlasted an API server restart, or is known to block the first sync.
    pub fn persistent_error(&self) -> Option<String> {
        let state = self.state.lock();
        let is_persistent = state
            .failing_since
            .is_some_and(|since| since.elapsed() >= PERSISTENT_AFTER);
        let blocks_first_sync = !state.synced && self.settled.is_cancelled();

        if is_persistent || blocks_first_sync {
            state.error.clone()
        } else {
            None
        }
    }

    /// Returns whether the cache is up to date, as far as the watch can tell.
    pub fn is_current(&self) -> bool {
        let state = self.state.lock();
        state.synced && !state.is_listing && state.error.is_none()
    }

    /// Returns a one-line error if the watch has failed since it synced, so that its cache may be out of date.
    pub fn stale_error(&self) -> Option<String> {
        let state = self.state.lock();
        if !state.synced {
            return None;
        }
        let error = state.error.as_ref()?;
        Some(format!("the watch of {} is failing: {error}", self.what))
    }

    /// Returns whether a re-list is in progress while the cache still serves the previous objects.
    fn is_relisting(&self) -> bool {
        let state = self.state.lock();
        state.synced && state.is_listing
    }

    /// Returns the error if access to the objects is denied. After a watch has synced, only a persistent denial counts,
    /// because a starting API server denies all requests until it has loaded the RBAC roles.
    pub fn access_error(&self) -> Option<String> {
        let state = self.state.lock();
        let is_confirmed = state
            .needs_intervention_since
            .is_some_and(|since| !state.synced || since.elapsed() >= PERSISTENT_AFTER);
        if is_confirmed {
            state.error.clone()
        } else {
            None
        }
    }

    /// Returns whether the watch has failed and not yet recovered.
    pub(super) fn is_failing(&self) -> bool {
        self.state.lock().error.is_some()
    }

    /// Returns a one-line error until it is known whether the watch can sync.
    pub fn settled(&self) -> Result<(), String> {
        if self.settled.is_cancelled() {
            Ok(())
        } else {
            self.ready()
        }
    }

    /// Marks the watch as synced and healthy, because there are currently no objects to watch.
    pub fn mark_absent(&self) {
        self.failing.set(0);
        self.mark_synced();
    }

    /// Records an error, and logs it if it is new. `is_final` means that the error needs intervention.
    pub fn report_error(&self, message: &str, is_final: bool) {
        if self.record_error(message, is_final) {
            tracing::warn!(
                what = %self.what,
                error = %message,
                "watch failed; retrying (if this repeats, check the RBAC permissions, the CRD and the API server)"
            );
        }
    }

    fn mark_synced(&self) {
        *self.state.lock() = State {
            synced: true,
            ..State::default()
        };
        self.first_sync.cancel();
        self.settled.cancel();
    }

    /// Records an error, and returns whether it differs from the previous one.
    fn record_error(&self, message: &str, is_final: bool) -> bool {
        let mut state = self.state.lock();
        let failing_since = state.failing_since.get_or_insert_with(Instant::now);
        let is_persistent = failing_since.elapsed() >= PERSISTENT_AFTER;
        let is_new = state.error.as_deref() != Some(message);

        self.failing.set(1);
        state.error = Some(message.to_owned());
        if is_final {
            state
                .needs_intervention_since
                .get_or_insert_with(Instant::now);
        } else {
            state.needs_intervention_since = None;
        }

        if is_final || is_persistent {
            self.settled.cancel();
        }
        is_new
    }

    /// Clears the error, and returns whether there was one.
    fn clear_error(&self) -> bool {
        self.failing.set(0);
        let mut state = self.state.lock();
        state.failing_since = None;
        state.needs_intervention_since = None;
        state.error.take().is_some()
    }
}

/// Waits until every watch has synced. Returns false if `stop` is canceled first.
///
/// A decision based on a partial cache would treat objects that are not listed yet as deleted.
pub async fn synced(health: &[Health], stop: &CancellationToken) -> bool {
    wait_for_all(health.iter().map(|health| &health.first_sync), stop).await
}

/// Waits until it is known for every watch whether it can sync. Returns false if `stop` is canceled first.
pub async fn settled(health: impl Iterator<Item = &Health>, stop: &CancellationToken) -> bool {
    wait_for_all(health.map(|health| &health.settled), stop).await
}

/// Waits until every watch has synced. Returns false on timeout.
pub async fn synced_within(health: &[Health], limit: Duration) -> bool {
    let never = CancellationToken::new();
    tokio::time::timeout(limit, synced(health, &never))
        .await
        .is_ok()
}

async fn wait_for_all(
    tokens: impl Iterator<Item = &CancellationToken>,
    stop: &CancellationToken,
) -> bool {
    for token in tokens {
        tokio::select! {
            () = token.cancelled() => {}
            () = stop.cancelled() => return false,
        }
    }
    true
}

/// The shared context for starting watches.
#[derive(Clone)]
pub struct Watches {
    pub client: Client,
    /// The supervisor that detects a watch task that exits.
    pub tasks: Tasks,
    /// The metrics that report failing watches.
    pub metrics: WatchMetrics,
    /// Stops all watches.
    pub stop: CancellationToken,
}

impl Watches {
    /// Starts a watch. Skips objects for which `project` returns `None`.
    pub fn start<K, V>(
        &self,
        what: &'static str,
        api: Api<K>,
        config: watcher::Config,
        project: impl Fn(&K) -> Option<V> + Send + Sync + 'static,
        sink: impl Sink<V> + 'static,
    ) -> Health
    where
        K: Resource + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
        V: Send + 'static,
    {
        self.start_named(what, what.into(), api, config, project, sink)
    }

    /// Like [`Self::start`], but names the task separately, so that several watches can share a task name.
    pub fn start_named<K, V>(
        &self,
        task: &'static str,
        what: Arc<str>,
        api: Api<K>,
        config: watcher::Config,
        project: impl Fn(&K) -> Option<V> + Send + Sync + 'static,
        sink: impl Sink<V> + 'static,
    ) -> Health
    where
        K: Resource + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
        V: Send + 'static,
    {
        let health = Health::new(Arc::clone(&what), self.metrics.failing(what));
        let watch_task = run(
            api,
            config,
            project,
            sink,
            health.clone(),
            self.stop.clone(),
        );

        let task_health = health.clone();
        self.tasks
            .spawn_with_bulk(task, watch_task, move || task_health.is_relisting());
        health
    }
}

/// Watches until `stop`, feeding changes into `sink`. Skips objects for which `project` returns `None`.
pub async fn run<K, V>(
    api: Api<K>,
    config: watcher::Config,
    project: impl Fn(&K) -> Option<V> + Send,
    mut sink: impl Sink<V>,
    health: Health,
    stop: CancellationToken,
) where
    K: Resource + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let mut delays = backoff();
    while !stop.is_cancelled() {
        // Each new watcher starts with a list.
        let stream = watch_objects(api.clone(), config.clone());
        pin_mut!(stream);
        // Buffers a list until it completes. The sink keeps the previous objects in the meantime.
        let mut listed = Vec::new();

        loop {
            // Do not restart a list in progress, because an overloaded API server would be as slow with the next one.
            let may_relist = health.is_failing() && !health.state.lock().is_listing;
            let event = tokio::select! {
                event = stream.next() => event,
                () = stop.cancelled() => return,
                () = tokio::time::sleep(RELIST_AFTER_SILENCE), if may_relist => break,
            };

            match event {
                Some(Ok(event)) => {
                    // `Init` is emitted before the list request is sent, so it does not indicate recovery.
                    if !matches!(event, Event::Init) {
                        delays = backoff();
                        if health.clear_error() {
                            tracing::info!(what = %health.what, "watch recovered");
                        }
                    }
                    feed_sink(event, &project, &mut listed, &mut sink, &health);
                }
                Some(Err(error)) => {
                    health.report_error(&describe(&error), is_denied(&error));

                    // Always wait, to avoid a tight loop if the API server rejects even a new list as too old.
                    let delay = delays
                        .next()
                        .unwrap_or(MAX_BACKOFF)
                        .max(retry_after(&error));
                    tokio::select! {
                        () = tokio::time::sleep(delay) => {}
                        () = stop.cancelled() => return,
                    }
                    if is_gone(&error) {
                        break;
                    }
                }
                None => break,
            }
        }
    }
}

/// Passes a change to `sink`. The objects of a list are collected in `listed`, and passed when the list completes.
fn feed_sink<K, V>(
    event: Event<K>,
    project: &impl Fn(&K) -> Option<V>,
    listed: &mut Vec<V>,
    sink: &mut impl Sink<V>,
    health: &Health,
) {
    match event {
        Event::Init => {
            *listed = Vec::new();
            health.state.lock().is_listing = true;
        }
        Event::InitApply(object) => listed.extend(project(&object)),
        Event::InitDone => {
            sink.replace(std::mem::take(listed));
            health.mark_synced();
        }
        Event::Apply(object) => {
            if let Some(view) = project(&object) {
                sink.apply(view);
            }
        }
        Event::Delete(object) => {
            if let Some(view) = project(&object) {
                sink.delete(view);
            }
        }
    }
}

/// Returns the delays for consecutive failures. kube's own backoff resets with every list attempt.
pub(super) fn backoff() -> impl Iterator<Item = Duration> {
    backon::ExponentialBuilder::default()
        .with_min_delay(MIN_BACKOFF)
        .with_max_delay(MAX_BACKOFF)
        .with_jitter()
        .without_max_times()
        .build()
}

/// Returns the delay that the server requested, or zero.
fn retry_after(error: &watcher::Error) -> Duration {
    let seconds = api_status(error)
        .and_then(|status| status.details.as_ref())
        .map_or(0, |details| details.retry_after_seconds);
    Duration::from_secs(seconds.into()).min(MAX_RETRY_AFTER)
}

fn api_status(error: &watcher::Error) -> Option<&Status> {
    match error {
        watcher::Error::InitialListFailed(kube::Error::Api(status))
        | watcher::Error::WatchStartFailed(kube::Error::Api(status))
        | watcher::Error::WatchFailed(kube::Error::Api(status))
        | watcher::Error::WatchError(status) => Some(status),
        _ => None,
    }
}

/// Returns whether the resourceVersion of the watch has expired.
fn is_gone(error: &watcher::Error) -> bool {
    match error {
        watcher::Error::WatchStartFailed(kube::Error::Api(status))
        | watcher::Error::WatchError(status) => status.code == 410,
        _ => false,
    }
}

/// Returns whether the request was denied, which lasts until someone grants the permission.
fn is_denied(error: &watcher::Error) -> bool {
    match error {
        watcher::Error::InitialListFailed(kube::Error::Api(status))
        | watcher::Error::WatchStartFailed(kube::Error::Api(status)) => {
            matches!(status.code, 401 | 403)
        }
        _ => false,
    }
}

/// Describes a watch error in one line, with the fix if it is known.
fn describe(error: &watcher::Error) -> String {
    let source = match error {
        watcher::Error::InitialListFailed(source)
        | watcher::Error::WatchStartFailed(source)
        | watcher::Error::WatchFailed(source) => Some(source),
        watcher::Error::WatchError(_) | watcher::Error::NoResourceVersion => None,
    };

    match source {
        Some(kube::Error::Api(status)) if status.code == 403 => {
            format!(
                "missing permission: {}; grant it in the chart's ClusterRole or install the chart's RBAC",
                status.message
            )
        }
        Some(kube::Error::Api(status)) if status.code == 404 => {
            format!(
                "{}; check that the CRD is installed (to install Belay's CRDs, run `belay crds | kubectl apply -f -`)",
                status.message
            )
        }
        Some(source) => crate::connection::describe(source),
        None => error.to_string(),
    }
}
