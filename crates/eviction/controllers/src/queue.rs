//! The work queue shared by controllers that manage many objects. It reconciles a key when its object changes or its
//! timer expires. Keys are reconciled concurrently, and only on the leader.
//!
//! The queue keeps no state except for when to reconcile. A replica that gains or regains leadership reconciles every
//! key once.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::fmt::Display;
use std::hash::Hash;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use belay_cache::index::PodKey;
use belay_client::call::ApplyError;
use belay_client::clock::Clock;
use belay_client::lease::Leadership;
use belay_client::watch::{Health, synced};
use belay_writes::Superseded;

/// Maximum number of concurrent reconciles. They mostly wait for the API server, and the token bucket limits the rate.
const CONCURRENCY: usize = 16;

/// Maximum time to wait for the cache to reflect a write, which normally takes milliseconds. After this long, the watch
/// is broken or etcd was restored from a backup, and risking a conflict is better than waiting.
const CACHE_SYNC_TIMEOUT: Duration = Duration::from_secs(30);

/// Retry delay after a transient write failure.
pub const RETRY: SignedDuration = SignedDuration::from_secs(2);

/// Retry delay after a rejected write. A user must first fix permissions or objects.
const RETRY_REFUSED: SignedDuration = SignedDuration::from_secs(15);

/// Retry delay after the API server rejects a pod patch, such as when the annotations are too large. The pod must change
/// first, and that change enqueues it anyway.
const RETRY_POD: SignedDuration = SignedDuration::from_mins(5);

/// Maximum backoff for consecutive failed writes to one pod, so that a fix takes effect within minutes.
const MAX_BACKOFF: SignedDuration = SignedDuration::from_mins(5);

/// Maximum backoff while the API server is unreachable. It is shorter because the pod itself needs no fix.
const MAX_UNREACHABLE_BACKOFF: SignedDuration = SignedDuration::from_secs(30);

/// Maximum sleep, so that a forward jump of the wall clock is noticed in time.
const MAX_SLEEP: Duration = Duration::from_secs(10);

/// Limits the calls of [`Reconciler::observe`], which can visit all keys.
const OBSERVATION_INTERVAL: Duration = Duration::from_millis(200);

/// A controller that the queue drives.
pub trait Reconciler {
    /// The identifier of an object to reconcile.
    type Key: Clone + Ord + Hash + Display;

    /// Waits until an object changes.
    fn changed(&self) -> impl Future<Output = ()> + Send;
    /// Removes and returns the keys that changed.
    fn take(&self) -> BTreeSet<Self::Key>;
    /// Marks every key as changed.
    fn enqueue_all(&self);
    /// Reconciles one key and returns the time to requeue it.
    fn reconcile(&self, key: &Self::Key) -> impl Future<Output = Option<Timestamp>> + Send;
    /// Receives the leadership state when it changes, and soon after each reconcile.
    fn observe(&self, leading: bool);
    /// Returns whether the key has priority over other due keys, such as when an eviction is waiting for it.
    fn is_urgent(&self, _key: &Self::Key) -> bool {
        false
    }
}

/// Decides when the queue calls [`Reconciler::observe`].
#[derive(Default)]
struct Observations {
    /// The leadership state of the latest call, and its time.
    latest: Option<(bool, Instant)>,
    is_postponed: bool,
}

impl Observations {
    /// Returns whether to call now. Otherwise, the queue must wake up again after [`Self::sleep`].
    fn is_due(&mut self, leading: bool, now: Instant) -> bool {
        self.is_postponed = self.latest.is_some_and(|(was_leading, at)| {
            was_leading == leading && now.duration_since(at) < OBSERVATION_INTERVAL
        });
        if !self.is_postponed {
            self.latest = Some((leading, now));
        }
        !self.is_postponed
    }

    fn sleep(&self) -> Duration {
        if self.is_postponed {
            OBSERVATION_INTERVAL
        } else {
            MAX_SLEEP
        }
    }
}

/// Runs the reconciler until `stop` is cancelled, then finishes the reconciles in progress.
pub async fn run<W: Reconciler>(
    reconciler: W,
    leadership: &Leadership,
    health: &[Health],
    stop: CancellationToken,
) {
    let mut leadership_changes = leadership.changes();
    if !synced(health, &stop).await {
        return;
    }
    // There is no notification if leadership was acquired before this subscription.
    leadership_changes.mark_changed();

    let mut timers = RequeueTimers::default();
    let mut in_flight = FuturesUnordered::new();
    let mut in_flight_keys: HashSet<W::Key> = HashSet::new();
    let mut due = DueQueue::default();
    // Set at the start and while this replica is a follower, because changes may have been missed.
    let mut needs_resync = true;
    let mut observations = Observations::default();

    loop {
        let sleep = timers.sleep(Clock::wall()).min(observations.sleep());
        tokio::select! {
            () = reconciler.changed() => {}
            () = tokio::time::sleep(sleep) => {}
            _ = leadership_changes.changed() => {}
            Some((key, requeue_at)) = in_flight.next() => {
                in_flight_keys.remove(&key);
                if let Some(at) = requeue_at {
                    timers.insert(key, at);
                }
            }
            () = stop.cancelled() => break,
        }

        let leading = leadership.is_leader();
        if observations.is_due(leading, Instant::now()) {
            reconciler.observe(leading);
        }
        if !leading {
            // Discard the changes. The next leader reconciles every key anyway.
            reconciler.take();
            due = DueQueue::default();
            timers = RequeueTimers::default();
            needs_resync = true;
            continue;
        }
        if needs_resync {
            needs_resync = false;
            reconciler.enqueue_all();
        }

        let now = Clock::wall();
        for key in reconciler.take().into_iter().chain(timers.take_due(now)) {
            let is_urgent = reconciler.is_urgent(&key);
            due.insert(key, is_urgent);
        }

        let free_slots = CONCURRENCY.saturating_sub(in_flight_keys.len());
        for key in due.take(free_slots, &in_flight_keys) {
            timers.remove(&key);
            in_flight_keys.insert(key.clone());
            let reconciler = &reconciler;
            in_flight.push(async move {
                let requeue_at = reconciler.reconcile(&key).await;
                tracing::debug!(controller = std::any::type_name::<W>(), %key, started_at = %now, "reconciled");
                (key, requeue_at)
            });
        }
    }

    while in_flight.next().await.is_some() {}
}

/// A FIFO queue of due keys, in which urgent keys come first.
struct DueQueue<K> {
    urgent: VecDeque<K>,
    others: VecDeque<K>,
    /// Each queued key, and whether it is urgent.
    queued: HashMap<K, bool>,
}

impl<K> Default for DueQueue<K> {
    fn default() -> Self {
        Self {
            urgent: VecDeque::new(),
            others: VecDeque::new(),
            queued: HashMap::new(),
        }
    }
}

impl<K: Clone + Eq + Hash> DueQueue<K> {
    fn insert(&mut self, key: K, is_urgent: bool) {
        match self.queued.get(&key) {
            None => {}
            // A key that becomes urgent leaves a stale entry in `others`, which `take` skips.
            Some(false) if is_urgent => {}
            Some(_) => return,
        }

        self.queued.insert(key.clone(), is_urgent);
        if is_urgent {
            self.urgent.push_back(key);
        } else {
            self.others.push_back(key);
        }
    }

    /// Removes and returns up to `limit` keys, skipping those in `in_flight`.
    fn take(&mut self, limit: usize, in_flight: &HashSet<K>) -> Vec<K> {
        let mut taken = Vec::new();
        for (queue, is_urgent) in [(&mut self.urgent, true), (&mut self.others, false)] {
            let mut deferred = VecDeque::new();
            while taken.len() < limit
                && let Some(key) = queue.pop_front()
            {
                let is_stale = self.queued.get(&key) != Some(&is_urgent);
                if is_stale {
                    continue;
                }
                if in_flight.contains(&key) {
                    deferred.push_back(key);
                } else {
                    self.queued.remove(&key);
                    taken.push(key);
                }
            }

            // The skipped keys keep their places at the front.
            deferred.append(queue);
            *queue = deferred;
        }
        taken
    }
}

/// The requeue time of each key, ordered by time.
struct RequeueTimers<K> {
    by_key: BTreeMap<K, Timestamp>,
    by_time: BTreeSet<(Timestamp, K)>,
}

impl<K> Default for RequeueTimers<K> {
    fn default() -> Self {
        Self {
            by_key: BTreeMap::new(),
            by_time: BTreeSet::new(),
        }
    }
}

impl<K: Clone + Ord> RequeueTimers<K> {
    fn insert(&mut self, key: K, at: Timestamp) {
        self.remove(&key);
        self.by_time.insert((at, key.clone()));
        self.by_key.insert(key, at);
    }

    fn remove(&mut self, key: &K) {
        if let Some(at) = self.by_key.remove(key) {
            self.by_time.remove(&(at, key.clone()));
        }
    }

    fn take_due(&mut self, now: Timestamp) -> BTreeSet<K> {
        let mut due = BTreeSet::new();
        while self.by_time.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, key)) = self.by_time.pop_first()
        {
            self.by_key.remove(&key);
            due.insert(key);
        }
        due
    }

    fn sleep(&self, now: Timestamp) -> Duration {
        let Some((next, _)) = self.by_time.first() else {
            return MAX_SLEEP;
        };
        // Sleep slightly longer, so that the timer is due on wakeup.
        let wait = Duration::try_from(next.duration_since(now)).unwrap_or_default();
        wait.saturating_add(Duration::from_millis(5)).min(MAX_SLEEP)
    }
}

/// Returns the time to retry a failed write.
pub fn retry_at(error: &ApplyError, now: Timestamp) -> Timestamp {
    now.saturating_add(retry_delay(error))
        .unwrap_or(Timestamp::MAX)
}

fn retry_delay(error: &ApplyError) -> SignedDuration {
    // A restarting API server is back within seconds, and a drain may be waiting for this write.
    let is_transient = error.is_benign() || matches!(error, ApplyError::Unreachable { .. });
    if is_transient { RETRY } else { RETRY_REFUSED }
}

/// Logs a failed write of `what` to a pod or its hold, and returns the time to retry. The delay doubles for each of the
/// consecutive `previous_failures`, up to a limit that depends on the error.
pub fn handle_pod_write_error(
    pod: &PodKey,
    what: &str,
    error: &ApplyError,
    previous_failures: u32,
    now: Timestamp,
) -> Timestamp {
    if error.is_benign() {
        tracing::debug!(%pod, %error, "write skipped; requeueing");
    } else {
        tracing::warn!(
            %pod,
            what,
            %error,
            "failed to reconcile the pod; retrying (if this repeats, check that RBAC and admission policies allow the \
             controller to patch pods)"
        );
    }

    let (initial_delay, max_delay) = match error {
        ApplyError::Refused { .. } => (RETRY_POD, MAX_BACKOFF),
        ApplyError::Unreachable { .. } => (retry_delay(error), MAX_UNREACHABLE_BACKOFF),
        _ => (retry_delay(error), MAX_BACKOFF),
    };
    // Ten doublings already exceed every maximum backoff.
    let factor = 1 << previous_failures.min(10);
    let delay = (initial_delay * factor).min(max_delay);
    now.saturating_add(delay).unwrap_or(Timestamp::MAX)
}

/// The number of consecutive failed writes for each key.
pub struct Failures<K>(Mutex<HashMap<K, u32>>);

impl<K> Default for Failures<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone + Eq + Hash> Failures<K> {
    /// Records a failure and returns the previous count.
    pub fn add(&self, key: &K) -> u32 {
        let mut counts = self.0.lock();
        let count = counts.entry(key.clone()).or_default();
        let previous = *count;
        *count = previous.saturating_add(1);
        previous
    }

    /// Resets the count after a successful write, or when no write is needed any more.
    pub fn forget(&self, key: &K) {
        self.0.lock().remove(key);
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

/// The object versions that Belay's writes have superseded, by key.
///
/// The response to a write arrives before its watch event. A decision based on the old version would cause a conflict,
/// so the key is skipped until the cache reflects the write.
pub struct PendingWrites<K>(Mutex<HashMap<K, (Instant, Vec<Superseded>)>>);

impl<K> Default for PendingWrites<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone + Eq + Hash> PendingWrites<K> {
    /// Stops waiting for the key's writes.
    pub fn forget(&self, key: &K) {
        self.0.lock().remove(key);
    }

    /// Records the versions that a write superseded.
    pub fn add(&self, key: &K, superseded: Vec<Superseded>) {
        if superseded.is_empty() {
            return;
        }

        let mut pending = self.0.lock();
        let (since, known) = pending
            .entry(key.clone())
            .or_insert_with(|| (Instant::now(), Vec::new()));
        *since = Instant::now();
        known.extend(superseded);
    }

    /// Returns whether any of these cached `(UID, version)` pairs has been superseded. Once the cache has caught up or
    /// the wait has timed out, clears the key's entry and returns `false`.
    pub fn is_cache_stale(
        &self,
        key: &K,
        mut versions: impl Iterator<Item = (String, String)>,
    ) -> bool {
        let mut pending = self.0.lock();
        let Some((since, superseded)) = pending.get(key) else {
            return false;
        };

        let is_stale = versions.any(|(uid, version)| {
            superseded
                .iter()
                .any(|old| old.uid == uid && old.version == version)
        });
        if !is_stale || since.elapsed() > CACHE_SYNC_TIMEOUT {
            pending.remove(key);
            return false;
        }

        true
    }
}
