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

use belay_config::DefaultPolicy;
use belay_holds::hold::Facts;
use belay_holds::view::ObjectRef;
use belay_holds::view::hold::{HoldReason, HoldSpec, HoldTrigger, HoldView, hold_name};
use belay_kube_rules::Moment;
use jiff::{SignedDuration, Timestamp};
use kube::Client;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::memory::{Aged, PodMemory};
use belay_cache::index::{Index, PodKey};
use belay_client::call::{ApplyError, with_custom_timeout};
use belay_client::clock::Clock;
use belay_client::rate::TokenBucket;
use belay_client::tasks::Tasks;
use belay_metrics::Metrics;
use belay_writes::holds;

/// Maximum number of queued writes. At 100 writes per second this is 10 s of work, which is longer than an eviction
/// client's retry interval. Further entries would be stale.
const QUEUE_CAPACITY: usize = 1024;

/// Delays before the second, third and fourth attempt. They fit in the 30 seconds that an unrecorded hold lasts.
const RETRY_DELAYS: [Duration; 3] = [
    Duration::from_millis(250),
    Duration::from_secs(1),
    Duration::from_secs(4),
];

/// Timeout of one attempt. The retries must fit in the grace period of an unrecorded hold.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum interval between updates of `status.lastRequestedAt`. Eviction clients retry every few seconds, but readers
/// of the field need only minute precision.
pub const STATUS_UPDATE_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// How often to flush pending request times. It is short compared with [`STATUS_UPDATE_INTERVAL`].
const FLUSH_INTERVAL: Duration = Duration::from_secs(5);

/// Number of concurrent writers. A drain evicts all pods of a node concurrently, and a write mostly waits for I/O.
const WRITERS: usize = 8;

/// A handle to the write queue. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Recorder {
    queue: mpsc::Sender<Entry>,
    /// The writes that are queued or in progress.
    queued: Arc<Mutex<HashSet<WriteKey>>>,
    last_updates: Arc<PodMemory<LastUpdate>>,
    /// The latest request time of each pod, until its hold's status shows it.
    pending_requests: Arc<Mutex<HashMap<PodKey, Timestamp>>>,
    metrics: Arc<Metrics>,
}

/// A queued write.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub(super) namespace: String,
    pub(super) operation: Operation,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operation {
    /// Creates a hold. First deletes the hold of an earlier drain that has the same name, if one is given.
    CreateHold(Box<HoldSpec>, Option<ObjectRef>),
    /// Sets the hold's `status.lastRequestedAt`.
    SetLastRequestedAt {
        name: String,
        uid: String,
        at: Timestamp,
    },
}

/// The deduplication key: the pod's UID and the hold reason, or the hold's UID.
type WriteKey = (String, Option<HoldReason>);

impl Entry {
    fn key(&self) -> WriteKey {
        match &self.operation {
            Operation::CreateHold(spec, _) => (spec.victim_uid.clone(), Some(spec.reason)),
            Operation::SetLastRequestedAt { uid, .. } => (uid.clone(), None),
        }
    }
}

/// The process uptime at which this replica last queued a status update for a hold.
#[derive(Clone, Copy, Debug)]
struct LastUpdate(Duration);

impl Aged for LastUpdate {
    fn since(&self) -> Duration {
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
            queued: Arc::clone(&recorder.queued),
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
        let (queue, entries) = mpsc::channel(QUEUE_CAPACITY);
        let recorder = Self {
            queue,
            queued: Arc::default(),
            last_updates: Arc::default(),
            pending_requests: Arc::default(),
            metrics,
        };
        (recorder, entries)
    }

    /// Queues the creation of a hold, unless it is already queued. Does not block. The write first deletes `earlier`, the
    /// hold of an earlier drain.
    pub fn record(&self, namespace: &str, earlier: Option<ObjectRef>, spec: HoldSpec) {
        self.enqueue(Entry {
            namespace: namespace.to_owned(),
            operation: Operation::CreateHold(Box::new(spec), earlier),
        });
    }

    /// Queues an update of the hold's `status.lastRequestedAt`. Does not block. Updates are limited to one per
    /// [`STATUS_UPDATE_INTERVAL`] across all replicas, provided that this replica's cache shows the others' writes.
    pub fn record_retry(&self, hold: &HoldView, now: Moment) {
        let pod = PodKey::new(&hold.namespace, &hold.spec.victim_name);
        self.pending_requests.lock().insert(pod, now.wall);
        self.update_if_due(hold, now.wall, now);
    }

    /// Periodically writes request times that no later request has flushed, until `stop` is canceled.
    pub async fn flush_periodically(self, index: Index, clock: Clock, stop: CancellationToken) {
        loop {
            let interval = tokio::time::sleep(FLUSH_INTERVAL);
            if stop.run_until_cancelled(interval).await.is_none() {
                return;
            }
            self.flush_retries(&index, clock.now());
        }
    }

    /// Queues the pending request times that are due, and forgets those that no longer have to be written.
    pub(super) fn flush_retries(&self, index: &Index, now: Moment) {
        let pending = std::mem::take(&mut *self.pending_requests.lock());
        for (pod, requested_at) in pending {
            let is_still_pending = index.with_eviction_facts(
                &pod.namespace,
                &pod.name,
                &DefaultPolicy::default(),
                true,
                |facts| self.flush_retry(facts, requested_at, now),
            );
            if is_still_pending {
                self.pending_requests
                    .lock()
                    .entry(pod)
                    .or_insert(requested_at);
            }
        }
    }

    /// Queues one pod's request time if it is due. Returns whether the pod is active and its hold does not show that
    /// time yet.
    fn flush_retry(&self, facts: &Facts<'_>, requested_at: Timestamp, now: Moment) -> bool {
        let (Some(victim), Some(hold)) = (facts.victim, facts.hold) else {
            return false;
        };
        let recorded_at = hold
            .status
            .last_requested_at
            .unwrap_or(hold.spec.requested_at);
        let is_status_outdated = requested_at.as_second() > recorded_at.as_second();
        if victim.terminating || !is_status_outdated {
            return false;
        }

        self.update_if_due(hold, requested_at, now);
        true
    }

    /// Queues a status update, unless the status is recent or this replica has recently queued one.
    fn update_if_due(&self, hold: &HoldView, requested_at: Timestamp, now: Moment) {
        // `requestedAt` is the time of an Eviction API call only if such a call started the hold.
        let first_request =
            (hold.spec.trigger == HoldTrigger::Eviction).then_some(hold.spec.requested_at);
        let last_recorded = hold.status.last_requested_at.max(first_request);
        let is_status_recent = last_recorded
            .is_some_and(|recorded| now.wall.duration_since(recorded) < STATUS_UPDATE_INTERVAL);
        if is_status_recent {
            return;
        }

        let mut last_updates = self.last_updates.lock();
        let was_queued_recently =
            last_updates
                .get(&hold.uid)
                .is_some_and(|LastUpdate(queued_at)| {
                    now.uptime.saturating_sub(queued_at) < STATUS_UPDATE_INTERVAL.unsigned_abs()
                });
        if was_queued_recently {
            return;
        }
        last_updates.put(&hold.uid, LastUpdate(now.uptime));
        drop(last_updates);

        let operation = Operation::SetLastRequestedAt {
            name: hold.name.clone(),
            uid: hold.uid.clone(),
            at: requested_at,
        };
        self.enqueue(Entry {
            namespace: hold.namespace.clone(),
            operation,
        });
    }

    fn enqueue(&self, entry: Entry) {
        let key = entry.key();
        let is_new = self.queued.lock().insert(key.clone());
        if !is_new {
            return;
        }

        if self.queue.try_send(entry).is_err() {
            self.queued.lock().remove(&key);
            self.metrics.hold_recorded("QueueFull");
        }
    }
}

/// A task that executes queued writes.
#[derive(Clone)]
struct Writer {
    client: Client,
    entries: Arc<tokio::sync::Mutex<mpsc::Receiver<Entry>>>,
    rate: Arc<TokenBucket>,
    queued: Arc<Mutex<HashSet<WriteKey>>>,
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
            self.report(&entry, &result);
            self.queued.lock().remove(&entry.key());
        }
    }

    /// Counts and logs the result of a write.
    fn report(&self, entry: &Entry, result: &Result<WriteOutcome, ApplyError>) {
        let label = match result {
            Ok(outcome) => outcome.label(),
            Err(error) => error.label(),
        };
        self.metrics.hold_recorded(label);

        match &entry.operation {
            Operation::CreateHold(spec, _) => log_hold_write(&entry.namespace, spec, result),
            Operation::SetLastRequestedAt { name, .. } => {
                log_request_write(&entry.namespace, name, result);
            }
        }
    }
}

/// The outcome of a successful write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteOutcome {
    /// The hold was created.
    Created,
    /// The hold already existed.
    Exists,
    /// `status.lastRequestedAt` was updated.
    Noted,
}

impl WriteOutcome {
    fn label(self) -> &'static str {
        match self {
            Self::Created => "Created",
            Self::Exists => "Exists",
            Self::Noted => "Noted",
        }
    }
}

fn log_hold_write(namespace: &str, spec: &HoldSpec, result: &Result<WriteOutcome, ApplyError>) {
    match result {
        // Log each hold once, on the replica that created the EvictionHold.
        Ok(WriteOutcome::Created) => tracing::info!(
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
             30s after the first request (check the CRD, RBAC permissions, quotas and admission policies)"
        ),
    }
}

fn log_request_write(namespace: &str, hold: &str, result: &Result<WriteOutcome, ApplyError>) {
    match result {
        Ok(_) => {}
        Err(error) if error.is_benign() => {
            tracing::debug!(%error, %namespace, hold, "skipped status update: the EvictionHold was deleted or replaced");
        }
        Err(error) => tracing::warn!(
            %error,
            %namespace,
            hold,
            "failed to update EvictionHold status.lastRequestedAt; surge replicas may be removed early (check that the \
             webhook can patch evictionholds/status)"
        ),
    }
}

/// Executes a write. If the API server is unreachable, overloaded or failing, retries after each of [`RETRY_DELAYS`].
async fn write_with_retries(client: &Client, entry: &Entry) -> Result<WriteOutcome, ApplyError> {
    for delay in RETRY_DELAYS {
        match write(client, entry).await {
            Err(ApplyError::Unreachable { .. }) => tokio::time::sleep(delay).await,
            result => return result,
        }
    }
    write(client, entry).await
}

async fn write(client: &Client, entry: &Entry) -> Result<WriteOutcome, ApplyError> {
    let namespace = &entry.namespace;
    match &entry.operation {
        Operation::CreateHold(spec, earlier) => {
            create_hold(client, namespace, spec, earlier.as_ref()).await
        }
        Operation::SetLastRequestedAt { name, uid, at } => {
            let update = holds::note_request(client, namespace, name, uid, *at);
            with_custom_timeout(WRITE_TIMEOUT, holds::display_name(namespace, name), update)
                .await?;
            Ok(WriteOutcome::Noted)
        }
    }
}

/// Creates an EvictionHold, after deleting the `earlier` one that has the same name.
async fn create_hold(
    client: &Client,
    namespace: &str,
    spec: &HoldSpec,
    earlier: Option<&ObjectRef>,
) -> Result<WriteOutcome, ApplyError> {
    let name = hold_name(spec.reason, &spec.victim_name, &spec.victim_uid);
    let display_name = holds::display_name(namespace, &name);

    if let Some(earlier) = earlier {
        let delete = holds::delete(client, earlier);
        match with_custom_timeout(WRITE_TIMEOUT, display_name.clone(), delete).await {
            Ok(()) => {}
            // The hold was already deleted, or has changed, for example because its drain has resumed.
            Err(error) if error.is_benign() => {}
            Err(error) => return Err(error),
        }
    }

    let create = holds::create(client, namespace, spec);
    let was_created = with_custom_timeout(WRITE_TIMEOUT, display_name, create).await?;
    if was_created {
        Ok(WriteOutcome::Created)
    } else {
        Ok(WriteOutcome::Exists)
    }
}
