use std::sync::Arc;

use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use super::*;

/// Generous timeout for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A reconciler with numeric keys. Each reconcile blocks until the test ends it.
struct MockReconciler {
    shared: Arc<Shared>,
    calls: mpsc::UnboundedSender<ReconcileCall>,
    observed: watch::Sender<Option<bool>>,
}

#[derive(Default)]
struct Shared {
    dirty: Mutex<BTreeSet<u32>>,
    changed: Notify,
    all_keys: Mutex<BTreeSet<u32>>,
    in_flight: Mutex<BTreeSet<u32>>,
    max_in_flight: Mutex<usize>,
}

/// A reconcile in progress.
struct ReconcileCall {
    key: u32,
    end: oneshot::Sender<Option<Timestamp>>,
}

impl ReconcileCall {
    fn end(self, requeue_at: Option<Timestamp>) {
        self.end
            .send(requeue_at)
            .expect("the queue dropped the reconcile");
    }
}

impl Reconciler for MockReconciler {
    type Key = u32;

    async fn changed(&self) {
        self.shared.changed.notified().await;
    }

    fn take(&self) -> BTreeSet<u32> {
        std::mem::take(&mut *self.shared.dirty.lock())
    }

    fn enqueue_all(&self) {
        let all = self.shared.all_keys.lock().clone();
        self.shared.dirty.lock().extend(all);
    }

    async fn reconcile(&self, key: &u32) -> Option<Timestamp> {
        assert!(
            self.shared.in_flight.lock().insert(*key),
            "{key} is reconciled concurrently"
        );
        let in_flight_count = self.shared.in_flight.lock().len();
        {
            let mut max = self.shared.max_in_flight.lock();
            *max = in_flight_count.max(*max);
        }
        let (end, ended) = oneshot::channel();
        self.calls
            .send(ReconcileCall { key: *key, end })
            .expect("the test dropped the receiver");
        let requeue_at = ended
            .await
            .expect("the test dropped the reconcile without ending it");
        self.shared.in_flight.lock().remove(key);
        requeue_at
    }

    fn observe(&self, leading: bool) {
        self.observed.send_replace(Some(leading));
    }

    fn is_urgent(&self, key: &u32) -> bool {
        *key >= URGENT
    }
}

const URGENT: u32 = 1000;

/// A running queue.
struct Running {
    shared: Arc<Shared>,
    calls: mpsc::UnboundedReceiver<ReconcileCall>,
    observed: watch::Receiver<Option<bool>>,
    leadership: Arc<Leadership>,
    health: Health,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

/// Starts a queue for these keys, as a follower with an unsynced cache.
fn start(keys: impl IntoIterator<Item = u32>) -> Running {
    let shared = Arc::new(Shared {
        all_keys: Mutex::new(keys.into_iter().collect()),
        ..Shared::default()
    });
    let (sender, calls) = mpsc::unbounded_channel();
    let (observed_sender, observed) = watch::channel(None);
    let reconciler = MockReconciler {
        shared: Arc::clone(&shared),
        calls: sender,
        observed: observed_sender,
    };
    let (leadership, stop) = (Arc::new(Leadership::default()), CancellationToken::new());
    let health = Health::new("numbers", Gauge::default());
    let task = tokio::spawn({
        let (leadership, stop, health) = (Arc::clone(&leadership), stop.clone(), health.clone());
        async move { run(reconciler, &leadership, &[health], stop).await }
    });
    Running {
        shared,
        calls,
        observed,
        leadership,
        health,
        stop,
        task,
    }
}

/// Starts a queue as the leader with a synced cache.
fn leading(keys: impl IntoIterator<Item = u32>) -> Running {
    let running = start(keys);
    running.health.mark_absent();
    running.leadership.win();
    running
}

impl Running {
    fn touch(&self, keys: impl IntoIterator<Item = u32>) {
        self.shared.dirty.lock().extend(keys);
        self.shared.changed.notify_one();
    }

    /// Waits for the next reconcile to start.
    async fn next(&mut self) -> ReconcileCall {
        tokio::time::timeout(TIMEOUT, self.calls.recv())
            .await
            .expect("no reconcile started")
            .unwrap()
    }

    /// Asserts that this key is reconciled next, and ends that reconcile.
    async fn expect_reconcile(&mut self, key: u32, requeue_at: Option<Timestamp>) {
        let call = self.next().await;
        assert_eq!(call.key, key);
        call.end(requeue_at);
    }

    /// Asserts that these keys are reconciled next, in any order, and ends each reconcile.
    async fn expect_reconciles(&mut self, keys: impl IntoIterator<Item = u32>) {
        let mut keys: BTreeSet<_> = keys.into_iter().collect();
        while !keys.is_empty() {
            let call = self.next().await;
            assert!(
                keys.remove(&call.key),
                "unexpected reconcile of {}",
                call.key
            );
            call.end(None);
        }
    }

    /// Waits until the queue observes this leadership state.
    async fn observes(&mut self, leading: bool) {
        let seen = self.observed.wait_for(|seen| *seen == Some(leading));
        tokio::time::timeout(TIMEOUT, seen)
            .await
            .expect("the leadership state was not observed")
            .unwrap();
    }

    /// Waits until the queue has taken all changed keys.
    async fn wait_until_taken(&self) {
        let taken = async {
            while !self.shared.dirty.lock().is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TIMEOUT, taken)
            .await
            .expect("the changed keys were not taken");
    }

    async fn wait_until_stopped(self) {
        tokio::time::timeout(TIMEOUT, self.task)
            .await
            .expect("the queue did not stop")
            .unwrap();
    }
}

fn millis_from_now(millis: i64) -> Timestamp {
    Clock::wall()
        .checked_add(SignedDuration::from_millis(millis))
        .unwrap()
}

/// Returns a time after the end of any test.
fn never() -> Timestamp {
    millis_from_now(3_600_000)
}

#[tokio::test]
async fn key_is_reconciled_on_change_and_on_timer() {
    let mut running = leading([]);
    running.touch([1]);
    let requeue_at = millis_from_now(50);
    running.expect_reconcile(1, Some(requeue_at)).await;
    running.expect_reconcile(1, None).await;
    assert!(
        Clock::wall() >= requeue_at,
        "the key was reconciled before its timer expired"
    );
    // Without a timer, key 1 is reconciled only when it changes, so key 2 is next.
    running.touch([2]);
    running.expect_reconcile(2, None).await;
    running.touch([1]);
    running.expect_reconcile(1, None).await;
}

#[tokio::test]
async fn change_reconciles_immediately_and_resets_timer() {
    let mut running = leading([]);
    running.touch([1]);
    running.expect_reconcile(1, Some(never())).await;
    running.touch([1]);
    let requeue_at = millis_from_now(50);
    running.expect_reconcile(1, Some(requeue_at)).await;
    running.expect_reconcile(1, Some(never())).await;
    assert!(
        Clock::wall() >= requeue_at,
        "the key was reconciled before its new timer expired"
    );
    running.touch([2]);
    running.expect_reconcile(2, None).await;
}

#[tokio::test]
async fn change_during_reconcile_waits_for_it_to_finish() {
    let mut running = leading([]);
    running.touch([1]);
    let first = running.next().await;
    for other in [2, 3] {
        running.touch([1, other]);
        running.expect_reconcile(other, None).await;
    }
    first.end(Some(never()));
    running.expect_reconcile(1, None).await;
}

#[tokio::test]
async fn concurrency_is_limited_and_no_key_is_lost() {
    let mut running = leading([]);
    running.touch(0..50);
    let mut in_flight = Vec::new();
    for _ in 0..CONCURRENCY {
        in_flight.push(running.next().await);
    }
    running.touch(50..60);
    let mut seen: BTreeSet<_> = in_flight.iter().map(|call| call.key).collect();
    while seen.len() < 60 {
        in_flight
            .pop()
            .expect("no reconcile is in progress")
            .end(None);
        let next = running.next().await;
        assert!(seen.insert(next.key), "{} was reconciled twice", next.key);
        in_flight.push(next);
    }
    assert_eq!(*running.shared.max_in_flight.lock(), CONCURRENCY);
}

#[tokio::test]
async fn urgent_key_overtakes_due_keys() {
    let mut running = leading([]);
    running.touch(0..50);
    let mut in_flight = Vec::new();
    for _ in 0..CONCURRENCY {
        in_flight.push(running.next().await);
    }
    running.touch([URGENT]);
    in_flight
        .pop()
        .expect("no reconcile is in progress")
        .end(None);
    let next = running.next().await;
    assert_eq!(next.key, URGENT);
    for call in in_flight.into_iter().chain([next]) {
        call.end(None);
    }
    running.expect_reconciles(16..50).await;
}

#[tokio::test]
async fn follower_skips_work_and_new_leader_reconciles_every_key() {
    let mut running = start([1, 2, 3]);
    running.health.mark_absent();
    running.touch([1, 9]);
    running.wait_until_taken().await;
    running.leadership.win();
    running.expect_reconciles([1, 2, 3]).await;
    running.touch([9]);
    running.expect_reconcile(9, None).await;
}

#[tokio::test(start_paused = true)]
async fn existing_leader_reconciles_every_key_immediately() {
    let started_at = tokio::time::Instant::now();
    leading([1, 2]).expect_reconciles([1, 2]).await;
    assert!(
        started_at.elapsed() < Duration::from_secs(1),
        "{:?}",
        started_at.elapsed()
    );
}

#[tokio::test]
async fn regained_leadership_reconciles_every_key_once() {
    let mut running = leading([1, 2]);
    running.expect_reconciles([1, 2]).await;
    running.touch([2]);
    let late = running.next().await;
    running.leadership.lose();
    running.observes(false).await;
    running.touch([1, 3]);
    running.wait_until_taken().await;
    // A reconcile that started on the leader finishes, but its requeue time is dropped.
    late.end(Some(never()));
    running.leadership.win();
    running.expect_reconciles([1, 2]).await;
    running.touch([4]);
    running.expect_reconcile(4, None).await;
}

#[tokio::test]
async fn expired_lease_is_detected_without_notification() {
    let mut running = leading([1]);
    let call = running.next().await;
    running.leadership.expire();
    running.touch([2]);
    running.observes(false).await;
    call.end(None);
    running.leadership.win();
    running.expect_reconciles([1]).await;
    running.touch([3]);
    running.expect_reconcile(3, None).await;
}

#[tokio::test]
async fn queue_waits_for_cache_sync() {
    let mut running = start([1]);
    running.leadership.win();
    running.touch([2]);
    // Give the queue many chances to run.
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(running.calls.try_recv().is_err());
    running.health.mark_absent();
    running.expect_reconciles([1, 2]).await;

    let running = start([1]);
    running.stop.cancel();
    running.wait_until_stopped().await;
}

#[tokio::test]
async fn stop_finishes_running_reconciles_and_starts_none() {
    let mut running = leading([]);
    running.touch([1, 2]);
    let (first, second) = (running.next().await, running.next().await);
    running.stop.cancel();
    for call in [first, second] {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert!(
            !running.task.is_finished(),
            "the queue stopped while key {} was being reconciled",
            call.key
        );
        running.touch([call.key, 3]);
        call.end(Some(millis_from_now(0)));
    }
    let mut calls = std::mem::replace(&mut running.calls, mpsc::unbounded_channel().1);
    running.wait_until_stopped().await;
    assert!(
        calls.recv().await.is_none(),
        "a reconcile started after the stop"
    );
}

#[test]
fn due_queue_is_fifo_with_urgent_keys_first() {
    let mut due = DueQueue::default();
    for (key, is_urgent) in [
        ("z", false),
        ("a", false),
        ("m", false),
        ("u", true),
        ("m", true),
        ("z", false),
    ] {
        due.insert(key, is_urgent);
    }
    assert_eq!(
        due.take(2, &HashSet::from(["u"])),
        ["m", "z"],
        "a key that is being reconciled waits"
    );
    assert_eq!(due.take(9, &HashSet::new()), ["u", "a"]);
    assert!(due.take(9, &HashSet::new()).is_empty() && due.queued.is_empty());
    due.insert("m", false);
    assert_eq!(
        due.take(9, &HashSet::new()),
        ["m"],
        "a taken key can be queued again"
    );
}

#[test]
fn timers_fire_once_and_earliest_sets_the_sleep() {
    let at = |second| Timestamp::from_second(second).unwrap();
    let mut timers = RequeueTimers::default();
    assert_eq!(timers.sleep(at(0)), MAX_SLEEP);
    timers.insert("later", at(3));
    timers.insert("moved", at(9));
    timers.insert("moved", at(2));
    assert_eq!(timers.sleep(at(0)), Duration::from_millis(2005));
    assert_eq!(timers.take_due(at(2)), BTreeSet::from(["moved"]));
    assert_eq!(timers.take_due(at(2)), BTreeSet::new());
    timers.remove(&"later");
    assert_eq!(timers.sleep(at(0)), MAX_SLEEP);
}

#[test]
fn failed_write_is_retried_soon_unless_rejected() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let (object, message) = (|| "Pod ci/w".to_owned(), || "words".to_owned());
    let table = [
        (ApplyError::NotLeading { object: object() }, RETRY),
        (ApplyError::Conflict { object: object() }, RETRY),
        (ApplyError::Gone { object: object() }, RETRY),
        (
            ApplyError::Unreachable {
                object: object(),
                message: message(),
            },
            RETRY,
        ),
        (
            ApplyError::Forbidden {
                object: object(),
                message: message(),
            },
            RETRY_REFUSED,
        ),
        (
            ApplyError::Refused {
                object: object(),
                message: message(),
            },
            RETRY_REFUSED,
        ),
    ];
    for (error, delay) in table {
        assert_eq!(retry_at(&error, now), now + delay, "{error}");
    }
    assert_eq!(
        retry_at(&ApplyError::Gone { object: object() }, Timestamp::MAX),
        Timestamp::MAX
    );
}

#[test]
fn consecutive_pod_write_failures_back_off() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let pod = PodKey::new("ci", "w");
    let (object, message) = (|| "Pod ci/w".to_owned(), || "words".to_owned());
    let table: [(ApplyError, &[i64]); 4] = [
        (ApplyError::Conflict { object: object() }, &[2, 4, 8]),
        (
            ApplyError::Unreachable {
                object: object(),
                message: message(),
            },
            &[2, 4, 8, 16, 30, 30],
        ),
        (
            ApplyError::Forbidden {
                object: object(),
                message: message(),
            },
            &[15, 30, 60, 120, 240, 300],
        ),
        (
            ApplyError::Refused {
                object: object(),
                message: message(),
            },
            &[300, 300],
        ),
    ];
    for (error, seconds) in table {
        let failures = Failures::default();
        let next_delay = || {
            handle_pod_write_error(&pod, "not written", &error, failures.add(&pod), now)
                .duration_since(now)
                .as_secs()
        };
        let delays: Vec<_> = seconds.iter().map(|_| next_delay()).collect();
        assert_eq!(delays, seconds, "{error}");
        assert_eq!(
            handle_pod_write_error(&pod, "not written", &error, u32::MAX, Timestamp::MAX),
            Timestamp::MAX
        );
        failures.forget(&pod);
        assert_eq!(failures.add(&pod), 0);
    }
}

#[test]
fn write_is_pending_until_cache_has_new_version() {
    let old = |uid: &str, version: &str| Superseded {
        uid: uid.into(),
        version: version.into(),
    };
    let cached = |versions: &[(&str, &str)]| {
        let owned: Vec<_> = versions
            .iter()
            .map(|(uid, version)| ((*uid).to_owned(), (*version).to_owned()))
            .collect();
        owned.into_iter()
    };
    let pending = PendingWrites::default();
    assert!(
        !pending.is_cache_stale(&1, cached(&[("a", "1")])),
        "nothing was written"
    );
    pending.add(&1, vec![old("a", "1")]);
    pending.add(&1, vec![old("b", "5"), old("a", "2")]);
    pending.add(&2, Vec::new());
    for versions in [
        [("a", "1"), ("b", "6")],
        [("a", "2"), ("b", "6")],
        [("a", "3"), ("b", "5")],
    ] {
        assert!(
            pending.is_cache_stale(&1, cached(&versions)),
            "{versions:?}"
        );
    }
    assert!(
        !pending.is_cache_stale(&2, cached(&[("a", "1")])),
        "another key, or a write that changed nothing"
    );
    assert!(
        !pending.is_cache_stale(&1, cached(&[("a", "3"), ("b", "6")])),
        "the cache has caught up"
    );
    assert!(
        !pending.is_cache_stale(&1, cached(&[("a", "1")])),
        "the entry is cleared"
    );

    pending.add(&1, vec![old("a", "1")]);
    assert!(
        !pending.is_cache_stale(&1, cached(&[])),
        "the object is gone"
    );
    pending.add(&1, vec![old("a", "1")]);
    pending.forget(&1);
    assert!(!pending.is_cache_stale(&1, cached(&[("a", "1")])));
    assert!(pending.0.lock().is_empty(), "no entries are leaked");
}

#[test]
fn burst_of_reconciles_is_observed_once_and_then_again() {
    let start = Instant::now();
    let mut observations = Observations::default();
    assert!(observations.is_due(true, start));
    assert_eq!(observations.sleep(), MAX_SLEEP);

    assert!(!observations.is_due(true, start + OBSERVATION_INTERVAL / 2));
    assert_eq!(observations.sleep(), OBSERVATION_INTERVAL);
    assert!(observations.is_due(true, start + OBSERVATION_INTERVAL));

    // A change of the leadership is never postponed.
    assert!(observations.is_due(false, start + OBSERVATION_INTERVAL));
}
