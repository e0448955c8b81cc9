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
    all: Mutex<BTreeSet<u32>>,
    in_flight: Mutex<BTreeSet<u32>>,
    max_in_flight: Mutex<usize>,
}

/// A reconcile in progress.
struct ReconcileCall {
    key: u32,
    end: oneshot::Sender<Option<Timestamp>>,
}

impl ReconcileCall {
    fn end(self, wake: Option<Timestamp>) {
        self.end.send(wake).expect("the queue dropped the reconcile");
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
        let all = self.shared.all.lock().clone();
        self.shared.dirty.lock().extend(all);
    }

    async fn reconcile(&self, key: &u32) -> Option<Timestamp> {
        assert!(self.shared.in_flight.lock().insert(*key), "{key} is reconciled concurrently");
        let now = self.shared.in_flight.lock().len();
        {
            let mut most = self.shared.max_in_flight.lock();
            *most = now.max(*most);
        }
        let (end, ended) = oneshot::channel();
        self.calls.send(ReconcileCall { key: *key, end }).expect("the test dropped the receiver");
        let wake = ended.await.expect("the test dropped the reconcile without ending it");
        self.shared.in_flight.lock().remove(key);
        wake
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
fn start(all: impl IntoIterator<Item = u32>) -> Running {
    let shared = Arc::new(Shared { all: Mutex::new(all.into_iter().collect()), ..Shared::default() });
    let (sender, looks) = mpsc::unbounded_channel();
    let (observing, observed) = watch::channel(None);
    let numbers = MockReconciler { shared: Arc::clone(&shared), calls: sender, observed: observing };
    let (leadership, stop) = (Arc::new(Leadership::default()), CancellationToken::new());
    let health = Health::new("numbers", Gauge::default());
    let task = tokio::spawn({
        let (leadership, stop, health) = (Arc::clone(&leadership), stop.clone(), health.clone());
        async move { run(numbers, &leadership, &[health], stop).await }
    });
    Running { shared, calls: looks, observed, leadership, health, stop, task }
}

/// Starts a queue as the leader with a synced cache.
fn leading(all: impl IntoIterator<Item = u32>) -> Running {
    let running = start(all);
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
        tokio::time::timeout(TIMEOUT, self.calls.recv()).await.expect("no reconcile started").unwrap()
    }

    /// Asserts that this key is reconciled next, and ends that reconcile.
    async fn expect_reconcile(&mut self, key: u32, wake: Option<Timestamp>) {
        let look = self.next().await;
        assert_eq!(look.key, key);
        look.end(wake);
    }

    /// Asserts that these keys are reconciled next, in any order, and ends each reconcile.
    async fn expect_reconciles(&mut self, keys: impl IntoIterator<Item = u32>) {
        let mut keys: BTreeSet<_> = keys.into_iter().collect();
        while !keys.is_empty() {
            let look = self.next().await;
            assert!(keys.remove(&look.key), "unexpected reconcile of {}", look.key);
            look.end(None);
        }
    }

    /// Waits until the queue observes this leadership state.
    async fn observes(&mut self, leading: bool) {
        let seen = self.observed.wait_for(|seen| *seen == Some(leading));
        tokio::time::timeout(TIMEOUT, seen).await.expect("the leadership state was not observed").unwrap();
    }

    /// Waits until the queue has taken all changed keys.
    async fn wait_until_taken(&self) {
        let taken = async {
            while !self.shared.dirty.lock().is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TIMEOUT, taken).await.expect("the changed keys were not taken");
    }

    async fn ended(self) {
        tokio::time::timeout(TIMEOUT, self.task).await.expect("the queue did not stop").unwrap();
    }
}

fn within(millis: i64) -> Timestamp {
    Clock::wall().checked_add(SignedDuration::from_millis(millis)).unwrap()
}

/// Returns a time after the end of any test.
fn never() -> Timestamp {
    within(3_600_000)
}

#[tokio::test]
async fn key_is_reconciled_on_change_and_on_timer() {
    let mut running = leading([]);
    running.touch([1]);
    let wake = within(50);
    running.expect_reconcile(1, Some(wake)).await;
    running.expect_reconcile(1, None).await;
    assert!(Clock::wall() >= wake, "the key was reconciled before its timer expired");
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
    let wake = within(50);
    running.expect_reconcile(1, Some(wake)).await;
    running.expect_reconcile(1, Some(never())).await;
    assert!(Clock::wall() >= wake, "the key was reconciled before its new timer expired");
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
    let mut under_way = Vec::new();
    for _ in 0..CONCURRENCY {
        under_way.push(running.next().await);
    }
    running.touch(50..60);
    let mut seen: BTreeSet<_> = under_way.iter().map(|look| look.key).collect();
    while seen.len() < 60 {
        under_way.pop().expect("no reconcile is in progress").end(None);
        let next = running.next().await;
        assert!(seen.insert(next.key), "{} was reconciled twice", next.key);
        under_way.push(next);
    }
    assert_eq!(*running.shared.max_in_flight.lock(), CONCURRENCY);
}

#[tokio::test]
async fn urgent_key_overtakes_due_keys() {
    let mut running = leading([]);
    running.touch(0..50);
    let mut under_way = Vec::new();
    for _ in 0..CONCURRENCY {
        under_way.push(running.next().await);
    }
    running.touch([URGENT]);
    under_way.pop().expect("no reconcile is in progress").end(None);
    let next = running.next().await;
    assert_eq!(next.key, URGENT);
    for look in under_way.into_iter().chain([next]) {
        look.end(None);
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
    let begun = tokio::time::Instant::now();
    leading([1, 2]).expect_reconciles([1, 2]).await;
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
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
    let look = running.next().await;
    running.leadership.expire();
    running.touch([2]);
    running.observes(false).await;
    look.end(None);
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
    running.ended().await;
}

#[tokio::test]
async fn stop_finishes_running_reconciles_and_starts_none() {
    let mut running = leading([]);
    running.touch([1, 2]);
    let (one, two) = (running.next().await, running.next().await);
    running.stop.cancel();
    for look in [one, two] {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert!(!running.task.is_finished(), "the queue stopped while key {} was being reconciled", look.key);
        running.touch([look.key, 3]);
        look.end(Some(within(0)));
    }
    let mut looks = std::mem::replace(&mut running.calls, mpsc::unbounded_channel().1);
    running.ended().await;
    assert!(looks.recv().await.is_none(), "a reconcile started after the stop");
}

#[test]
fn due_queue_is_fifo_with_urgent_keys_first() {
    let mut due = DueQueue::default();
    for (key, is_urgent) in [("z", false), ("a", false), ("m", false), ("u", true), ("m", true), ("z", false)] {
        due.insert(key, is_urgent);
    }
    assert_eq!(due.take(2, &HashSet::from(["u"])), ["m", "z"], "a key that is being reconciled waits");
    assert_eq!(due.take(9, &HashSet::new()), ["u", "a"]);
    assert!(due.take(9, &HashSet::new()).is_empty() && due.queued.is_empty());
    due.insert("m", false);
    assert_eq!(due.take(9, &HashSet::new()), ["m"], "a taken key can be queued again");
}

#[test]
fn timers_fire_once_and_earliest_sets_the_sleep() {
    let at = |second| Timestamp::from_second(second).unwrap();
    let mut wakes = RequeueTimers::default();
    assert_eq!(wakes.sleep(at(0)), MAX_SLEEP);
    wakes.insert("later", at(3));
    wakes.insert("moved", at(9));
    wakes.insert("moved", at(2));
    assert_eq!(wakes.sleep(at(0)), Duration::from_millis(2005));
    assert_eq!(wakes.take_due(at(2)), BTreeSet::from(["moved"]));
    assert_eq!(wakes.take_due(at(2)), BTreeSet::new());
    wakes.remove(&"later");
    assert_eq!(wakes.sleep(at(0)), MAX_SLEEP);
}

#[test]
fn failed_write_is_retried_soon_unless_rejected() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let (object, message) = (|| "Pod ci/w".to_owned(), || "words".to_owned());
    let table = [
        (ApplyError::NotLeading { object: object() }, RETRY),
        (ApplyError::Conflict { object: object() }, RETRY),
        (ApplyError::Gone { object: object() }, RETRY),
        (ApplyError::Unreachable { object: object(), message: message() }, RETRY),
        (ApplyError::Forbidden { object: object(), message: message() }, RETRY_REFUSED),
        (ApplyError::Refused { object: object(), message: message() }, RETRY_REFUSED),
    ];
    for (error, pause) in table {
        assert_eq!(retry_at(&error, now), now + pause, "{error}");
    }
    assert_eq!(retry_at(&ApplyError::Gone { object: object() }, Timestamp::MAX), Timestamp::MAX);
}

#[test]
fn consecutive_pod_write_failures_back_off() {
    let now = Timestamp::from_second(1_800_000_000).unwrap();
    let pod = PodKey::new("ci", "w");
    let (object, message) = (|| "Pod ci/w".to_owned(), || "words".to_owned());
    let table: [(ApplyError, &[i64]); 4] = [
        (ApplyError::Conflict { object: object() }, &[2, 4, 8]),
        (ApplyError::Unreachable { object: object(), message: message() }, &[2, 4, 8, 16, 30, 30]),
        (ApplyError::Forbidden { object: object(), message: message() }, &[15, 30, 60, 120, 240, 300]),
        (ApplyError::Refused { object: object(), message: message() }, &[300, 300]),
    ];
    for (error, seconds) in table {
        let failures = Failures::default();
        let pause = || {
            handle_pod_write_error(&pod, "not written", &error, failures.add(&pod), now).duration_since(now).as_secs()
        };
        let pauses: Vec<_> = seconds.iter().map(|_| pause()).collect();
        assert_eq!(pauses, seconds, "{error}");
        assert_eq!(handle_pod_write_error(&pod, "not written", &error, u32::MAX, Timestamp::MAX), Timestamp::MAX);
        failures.forget(&pod);
        assert_eq!(failures.add(&pod), 0);
    }
}

#[test]
fn write_is_pending_until_cache_has_new_version() {
    let old = |uid: &str, version: &str| Superseded { uid: uid.into(), version: version.into() };
    let seen = |versions: &[(&str, &str)]| {
        let owned: Vec<_> = versions.iter().map(|(uid, version)| ((*uid).to_owned(), (*version).to_owned())).collect();
        owned.into_iter()
    };
    let written = PendingWrites::default();
    assert!(!written.is_cache_stale(&1, seen(&[("a", "1")])), "nothing was written");
    written.add(&1, vec![old("a", "1")]);
    written.add(&1, vec![old("b", "5"), old("a", "2")]);
    written.add(&2, Vec::new());
    for versions in [[("a", "1"), ("b", "6")], [("a", "2"), ("b", "6")], [("a", "3"), ("b", "5")]] {
        assert!(written.is_cache_stale(&1, seen(&versions)), "{versions:?}");
    }
    assert!(!written.is_cache_stale(&2, seen(&[("a", "1")])), "another key, or a write that changed nothing");
    assert!(!written.is_cache_stale(&1, seen(&[("a", "3"), ("b", "6")])), "the cache has caught up");
    assert!(!written.is_cache_stale(&1, seen(&[("a", "1")])), "the entry is cleared");

    written.add(&1, vec![old("a", "1")]);
    assert!(!written.is_cache_stale(&1, seen(&[])), "the object is gone");
    written.add(&1, vec![old("a", "1")]);
    written.forget(&1);
    assert!(!written.is_cache_stale(&1, seen(&[("a", "1")])));
    assert!(written.0.lock().is_empty(), "no entries are leaked");
}
