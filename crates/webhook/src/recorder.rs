//! Writes EvictionHolds and their `status.lastRequestedAt` outside the request path.
//!
//! A handler puts the hold into a bounded queue and responds, and background tasks write it. The hold's name is derived
//! from the pod's name and UID, so concurrent replicas create only one object. If a write is lost because the queue is
//! full or the API server is unavailable, the eviction client's next retry queues it again.
//!
//! Retries update `status.lastRequestedAt` at a limited rate. The final request is written once the limit allows it,
//! because a drain is considered abandoned `abandonAfter` after that request.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use belay_decide::drain::Moment;
use belay_decide::policy::DefaultPolicy;
use belay_decide::view::ObjectRef;
use belay_decide::view::hold::{HoldReason, HoldSpec, HoldTrigger, HoldView, hold_name};
use jiff::{SignedDuration, Timestamp};
use kube::Client;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::memory::{Aged, Victims};
use belay_cluster::apply::{ApplyError, holds, within};
use belay_cluster::cache::index::{Index, PodKey};
use belay_cluster::clock::Clock;
use belay_cluster::metrics::Metrics;
use belay_cluster::rate::TokenBucket;
use belay_cluster::tasks::Tasks;

/// Maximum number of queued writes. At 20 writes per second this is 50 s of work, which is longer than an eviction
/// client's retry interval. Further entries would be stale.
const QUEUE: usize = 1024;

/// Delays before the second, third and fourth attempt. They fit in the 30 seconds that an unrecorded hold lasts.
const RETRIES: [Duration; 3] = [Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(4)];

/// Timeout of one attempt. The retries must fit in the grace period of an unrecorded hold.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum interval between updates of `status.lastRequestedAt`. Eviction clients retry every few seconds, but readers
/// of the field need only minute precision.
pub const NOTE_EVERY: SignedDuration = SignedDuration::from_mins(1);

/// How often to flush pending request times. It is short compared with [`NOTE_EVERY`].
const CATCH_UP_EVERY: Duration = Duration::from_secs(5);

/// Number of concurrent writers. A drain evicts all pods of a node concurrently, and a write mostly waits for I/O.
const WRITERS: usize = 8;

/// A handle to the write queue. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Recorder {
    queue: mpsc::Sender<Entry>,
    waiting: Arc<Mutex<HashSet<Key>>>,
    noted: Arc<Victims<Noted>>,
    /// The latest request time of each pod, until its hold's status shows it.
    unnoted: Arc<Mutex<HashMap<PodKey, Timestamp>>>,
    metrics: Arc<Metrics>,
}

/// A queued write.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Entry {
    pub(super) namespace: String,
    pub(super) what: What,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum What {
    /// Creates a hold. First deletes the hold of an earlier drain that has the same name, if one is given.
    Hold(Box<HoldSpec>, Option<ObjectRef>),
    /// Sets the hold's `status.lastRequestedAt`.
    Asked { name: String, uid: String, at: Timestamp },
}

/// The deduplication key: the pod's UID and the hold reason, or the hold's UID.
type Key = (String, Option<HoldReason>);

impl Entry {
    fn key(&self) -> Key {
        match &self.what {
            What::Hold(spec, _) => (spec.victim_uid.clone(), Some(spec.reason)),
            What::Asked { uid, .. } => (uid.clone(), None),
        }
    }
}

/// The process uptime at which this replica last queued a status update for a hold.
#[derive(Clone, Copy, Debug)]
struct Noted(Duration);

impl Aged for Noted {
    fn first(&self) -> Duration {
        self.0
    }
}

impl Recorder {
    /// Creates the queue and spawns its writers, which run until `stop` is canceled.
    pub fn start(
        client: &Client,
        writes_per_second: u32,
        metrics: Arc<Metrics>,
        tasks: &Tasks,
        stop: &CancellationToken,
    ) -> Self {
        let (recorder, entries) = Self::queue(metrics);
        let writer = Writer {
            client: client.clone(),
            entries: Arc::new(tokio::sync::Mutex::new(entries)),
            rate: Arc::new(TokenBucket::new(writes_per_second)),
            waiting: Arc::clone(&recorder.waiting),
            metrics: Arc::clone(&recorder.metrics),
            stop: stop.clone(),
        };
        for _ in 0..WRITERS {
            drop(tasks.spawn("recorder", writer.clone().run()));
        }
        recorder
    }

    /// Creates the queue without writers.
    pub(super) fn queue(metrics: Arc<Metrics>) -> (Self, mpsc::Receiver<Entry>) {
        let (queue, entries) = mpsc::channel(QUEUE);
        (Self { queue, waiting: Arc::default(), noted: Arc::default(), unnoted: Arc::default(), metrics }, entries)
    }

    /// Queues the creation of a hold, unless it is already queued. Does not block.
    pub fn record(&self, namespace: &str, spec: HoldSpec) {
        self.replace(namespace, None, spec);
    }

    /// Queues the creation of a hold that replaces the hold of an earlier drain, if there is one.
    pub fn replace(&self, namespace: &str, earlier: Option<ObjectRef>, spec: HoldSpec) {
        self.put(Entry { namespace: namespace.to_owned(), what: What::Hold(Box::new(spec), earlier) });
    }

    /// Queues an update of the hold's `status.lastRequestedAt`. Does not block. Updates are limited to one per
    /// [`NOTE_EVERY`] across all replicas, provided that this replica's cache shows the others' writes.
    pub fn record_retry(&self, hold: &HoldView, now: Moment) {
        self.unnoted.lock().insert(PodKey::new(&hold.namespace, &hold.spec.victim_name), now.wall);
        self.note(hold, now.wall, now);
    }

    /// Periodically writes request times that no later request has flushed, until `stop` is canceled.
    pub async fn flush_periodically(self, index: Index, clock: Clock, stop: CancellationToken) {
        while stop.run_until_cancelled(tokio::time::sleep(CATCH_UP_EVERY)).await.is_some() {
            self.flush_retries(&index, clock.now());
        }
    }

    pub(super) fn flush_retries(&self, index: &Index, now: Moment) {
        let unnoted = std::mem::take(&mut *self.unnoted.lock());
        for (pod, at) in unnoted {
            let waits = index.victim(&pod.namespace, &pod.name, &DefaultPolicy::default(), true, |facts| {
                let stands = facts.victim.is_some_and(|victim| !victim.terminating);
                let is_news = |hold: &&HoldView| {
                    at.as_second() > hold.status.last_requested_at.unwrap_or(hold.spec.requested_at).as_second()
                };
                facts.hold.filter(is_news).filter(|_| stands).map(|hold| self.note(hold, at, now)).is_some()
            });
            if waits {
                self.unnoted.lock().entry(pod).or_insert(at);
            }
        }
    }

    fn note(&self, hold: &HoldView, at: Timestamp, now: Moment) {
        // A hold that started without an eviction request has a `requestedAt` that is not the time of a request.
        let first = (hold.spec.trigger == HoldTrigger::Eviction).then_some(hold.spec.requested_at);
        let known = hold.status.last_requested_at.max(first);
        if known.is_some_and(|known| now.wall.duration_since(known) < NOTE_EVERY) {
            return;
        }
        let mut noted = self.noted.lock();
        let is_recent = |noted: Noted| now.uptime.saturating_sub(noted.0) < NOTE_EVERY.unsigned_abs();
        if noted.get(&hold.uid).is_some_and(is_recent) {
            return;
        }
        noted.put(&hold.uid, Noted(now.uptime));
        drop(noted);
        let what = What::Asked { name: hold.name.clone(), uid: hold.uid.clone(), at };
        self.put(Entry { namespace: hold.namespace.clone(), what });
    }

    fn put(&self, entry: Entry) {
        let key = entry.key();
        if !self.waiting.lock().insert(key.clone()) {
            return;
        }
        if self.queue.try_send(entry).is_err() {
            self.waiting.lock().remove(&key);
            self.metrics.record("QueueFull");
        }
    }
}

/// A task that executes queued writes.
#[derive(Clone)]
struct Writer {
    client: Client,
    entries: Arc<tokio::sync::Mutex<mpsc::Receiver<Entry>>>,
    rate: Arc<TokenBucket>,
    waiting: Arc<Mutex<HashSet<Key>>>,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
}

impl Writer {
    async fn run(self) {
        loop {
            let entry = tokio::select! {
                entry = async { self.entries.lock().await.recv().await } => entry,
                () = self.stop.cancelled() => None,
            };
            let Some(entry) = entry else { return };
            self.rate.take().await;
            let result = write_with_retries(&self.client, &entry).await;
            self.metrics.record(result.as_ref().map_or_else(ApplyError::label, |written| written.label()));
            match &entry.what {
                What::Hold(spec, _) => log_hold_write(&entry.namespace, spec, &result),
                What::Asked { name, .. } => log_request_write(&entry.namespace, name, &result),
            }
            self.waiting.lock().remove(&entry.key());
        }
    }
}

/// The outcome of a successful write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Written {
    /// The hold was created.
    Created,
    /// The hold already existed.
    Exists,
    /// `status.lastRequestedAt` was updated.
    Noted,
}

impl Written {
    fn label(self) -> &'static str {
        match self {
            Self::Created => "Created",
            Self::Exists => "Exists",
            Self::Noted => "Noted",
        }
    }
}

fn log_hold_write(namespace: &str, spec: &HoldSpec, result: &Result<Written, ApplyError>) {
    match result {
        // Log each hold once, on the replica that created the EvictionHold.
        Ok(Written::Created) => tracing::info!(
            %namespace,
            victim = %spec.victim_name,
            node = %spec.victim_node,
            reason = spec.reason.as_str(),
            workload = %spec.workload.name,
            evictor = %spec.evictor,
            deadline = %spec.deadline,
            "eviction held"
        ),
        Ok(_) => {}
        Err(error) => tracing::error!(
            %error,
            %namespace,
            victim = %spec.victim_name,
            "hold not recorded: failed to create the EvictionHold; unless a retry succeeds, the eviction is allowed \
             30s after the first request"
        ),
    }
}

fn log_request_write(namespace: &str, hold: &str, result: &Result<Written, ApplyError>) {
    match result {
        Ok(_) => {}
        Err(error) if error.is_benign() => {
            tracing::debug!(%error, %namespace, hold, "skipped status update: the EvictionHold was deleted or replaced");
        }
        Err(error) => tracing::warn!(
            %error,
            %namespace,
            hold,
            "failed to update EvictionHold status.lastRequestedAt; surge replicas may be removed early"
        ),
    }
}

async fn write_with_retries(client: &Client, entry: &Entry) -> Result<Written, ApplyError> {
    let mut pauses = RETRIES.iter();
    loop {
        let error = match write(client, entry).await {
            Ok(written) => return Ok(written),
            Err(error) => error,
        };
        match (pauses.next(), &error) {
            (Some(pause), ApplyError::Unreachable { .. }) => tokio::time::sleep(*pause).await,
            _ => return Err(error),
        }
    }
}

async fn write(client: &Client, entry: &Entry) -> Result<Written, ApplyError> {
    let namespace = &entry.namespace;
    match &entry.what {
        What::Hold(spec, earlier) => {
            let object = holds::name_of(namespace, &hold_name(spec.reason, &spec.victim_name, &spec.victim_uid));
            if let Some(earlier) = earlier {
                match within(WRITE_TIMEOUT, object.clone(), holds::delete(client, earlier)).await {
                    // Another replica deleted the hold first, or its drain has resumed.
                    Err(error) if error.is_benign() => {}
                    deleted => deleted?,
                }
            }
            let created = within(WRITE_TIMEOUT, object, holds::create(client, namespace, spec)).await?;
            Ok(if created { Written::Created } else { Written::Exists })
        }
        What::Asked { name, uid, at } => {
            let write = holds::note_request(client, namespace, name, uid, *at);
            within(WRITE_TIMEOUT, holds::name_of(namespace, name), write).await.map(|()| Written::Noted)
        }
    }
}
