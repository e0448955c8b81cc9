//! The deletion cost cache: a [`Cluster`] that watches populate, with change notifications.

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;
use std::time::{Duration, Instant};

use belay_cost_ranking::cluster::{
    Budget, Claim, Cluster, KnownDeployment, KnownPod, KnownSet, NamespacedName, ReconcileOutcome,
    ReconcileProgress,
};
use belay_cost_ranking::{NodeFacts, SetKind};
use jiff::Timestamp;
use parking_lot::{RwLock, RwLockWriteGuard};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::project::{PlannedNodes, Pool, ReplicationController};
use belay_cache::LIST_BATCH_SIZE;
use belay_client::clock::Clock;
use belay_client::watch::{Health, Sink, synced};

/// Delay that batches related changes into one ranking. Shorter than the time the scheduler needs to bind the next pod.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// The deletion cost cache. Cheap to clone.
#[derive(Clone)]
pub struct DeletionCostCache {
    cluster: Arc<RwLock<Cluster>>,
    changed: Arc<Notify>,
}

impl DeletionCostCache {
    pub fn new(cluster: Cluster) -> Self {
        Self {
            cluster: Arc::new(RwLock::new(cluster)),
            changed: Arc::default(),
        }
    }

    /// Runs a closure under the read lock.
    pub fn read<R>(&self, query: impl FnOnce(&Cluster) -> R) -> R {
        query(&self.cluster.read())
    }

    /// Runs a closure under the write lock, without sending a change notification.
    pub fn write<R>(&self, change: impl FnOnce(&mut Cluster) -> R) -> R {
        change(&mut self.cluster.write())
    }

    /// Applies `change` to each item, and yields the lock between batches.
    fn write_each<V>(&self, items: Vec<V>, change: impl Fn(&mut Cluster, V)) {
        let mut cluster = self.cluster.write();
        for (position, item) in items.into_iter().enumerate() {
            if position % LIST_BATCH_SIZE == 0 {
                RwLockWriteGuard::bump(&mut cluster);
            }
            change(&mut cluster, item);
        }
    }

    /// Runs [`Cluster::reconcile`] in steps and yields the lock after each one, because the binding webhook reads this
    /// cache while the scheduler waits. Also returns the time taken, excluding the time spent waiting for the lock.
    pub fn reconcile(&self, now: Timestamp) -> (ReconcileOutcome, Duration) {
        let mut progress = ReconcileProgress::default();
        let mut elapsed = Duration::ZERO;
        let mut cluster = self.cluster.write();

        loop {
            let started = Instant::now();
            let step_outcome = cluster.reconcile_step(&mut progress, now);
            elapsed += started.elapsed();
            if let Some(outcome) = step_outcome {
                return (outcome, elapsed);
            }

            RwLockWriteGuard::bump(&mut cluster);
        }
    }

    /// Keeps the ranks up to date until `stop`, in a process that only reads them. `health` tracks the cache's watches.
    pub async fn keep_ranked(self, health: Vec<Health>, stop: CancellationToken) {
        if !synced(&health, &stop).await {
            return;
        }

        loop {
            let now = Clock::wall();
            self.reconcile(now);
            let next = self.read(|cluster| cluster.next_reconcile(now));

            let delay = Duration::try_from(next.duration_since(now)).unwrap_or_default();
            tokio::select! {
                () = self.changed() => tokio::time::sleep(DEBOUNCE).await,
                () = tokio::time::sleep(delay) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Waits until a watch writes to the cache.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }
}

/// A sink that feeds one kind of object into the cache.
#[derive(Clone)]
pub struct CostSink(pub DeletionCostCache);

/// A kind of object that can be stored in the cache.
trait Cached: Sized {
    /// The key that identifies an object of this kind.
    type Key: Eq + Hash;

    fn key(&self) -> Self::Key;

    /// Inserts or updates the object.
    fn put(self, cluster: &mut Cluster, now: Timestamp);

    /// Removes the object.
    fn take(self, cluster: &mut Cluster);

    /// Removes all objects of this kind, except those with these keys.
    fn retain(cluster: &mut Cluster, keys: &HashSet<Self::Key>);
}

impl CostSink {
    fn change(&self, change: impl FnOnce(&mut Cluster)) {
        self.0.write(change);
        self.0.changed.notify_one();
    }
}

impl<V: Cached + Send> Sink<V> for CostSink {
    fn replace(&mut self, objects: Vec<V>) {
        let costs = &self.0;
        let keys = objects.iter().map(Cached::key).collect();
        let now = Clock::wall();

        costs.write(|cluster| V::retain(cluster, &keys));
        costs.write_each(objects, |cluster, object| object.put(cluster, now));
        costs.changed.notify_one();
    }

    fn apply(&mut self, object: V) {
        self.change(|cluster| object.put(cluster, Clock::wall()));
    }

    fn delete(&mut self, object: V) {
        self.change(|cluster| object.take(cluster));
    }
}

/// Pods are so numerous that a re-list skips the unchanged ones, to hold the write lock for less time.
impl Sink<KnownPod> for CostSink {
    fn replace(&mut self, mut pods: Vec<KnownPod>) {
        let costs = &self.0;
        let listed: HashSet<_> = pods
            .iter()
            .map(|known| (&known.pod.namespace, &known.pod.name))
            .collect();

        let deleted = (0..)
            .map_while(|page| costs.read(|cluster| cluster.pod_names(page, LIST_BATCH_SIZE)))
            .flatten()
            .filter(|(namespace, name)| !listed.contains(&(namespace, name)))
            .collect();
        costs.write_each(deleted, |cluster, (namespace, name): NamespacedName| {
            cluster.remove_pod(&namespace, &name);
        });

        // If a pod is listed twice, the last entry wins, even if it equals the cached pod.
        let has_duplicates = listed.len() != pods.len();
        if !has_duplicates {
            pods.retain(|known| !costs.read(|cluster| cluster.is_up_to_date(known)));
        }
        let now = Clock::wall();
        costs.write_each(pods, |cluster, known| cluster.put_pod(known, now));

        costs.changed.notify_one();
    }

    fn apply(&mut self, known: KnownPod) {
        self.change(|cluster| cluster.put_pod(known, Clock::wall()));
    }

    fn delete(&mut self, known: KnownPod) {
        self.change(|cluster| cluster.remove_pod(&known.pod.namespace, &known.pod.name));
    }
}

impl Cached for KnownSet {
    type Key = Arc<str>;

    fn key(&self) -> Arc<str> {
        self.set.uid.clone()
    }

    fn put(self, cluster: &mut Cluster, _now: Timestamp) {
        cluster.put_set(self);
    }

    fn take(self, cluster: &mut Cluster) {
        cluster.remove_set(&self.set.uid);
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<Arc<str>>) {
        cluster.retain_sets(SetKind::ReplicaSet, keys);
    }
}

impl Cached for ReplicationController {
    type Key = Arc<str>;

    fn key(&self) -> Arc<str> {
        self.0.key()
    }

    fn put(self, cluster: &mut Cluster, now: Timestamp) {
        self.0.put(cluster, now);
    }

    fn take(self, cluster: &mut Cluster) {
        self.0.take(cluster);
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<Arc<str>>) {
        cluster.retain_sets(SetKind::ReplicationController, keys);
    }
}

impl Cached for KnownDeployment {
    type Key = Box<str>;

    fn key(&self) -> Box<str> {
        self.uid.clone()
    }

    fn put(self, cluster: &mut Cluster, _now: Timestamp) {
        cluster.put_deployment(self);
    }

    fn take(self, cluster: &mut Cluster) {
        cluster.remove_deployment(&self.uid);
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<Box<str>>) {
        cluster.retain_deployments(keys);
    }
}

impl Cached for NodeFacts {
    type Key = Arc<str>;

    fn key(&self) -> Arc<str> {
        self.node.name.clone()
    }

    fn put(self, cluster: &mut Cluster, _now: Timestamp) {
        cluster.put_node(self);
    }

    fn take(self, cluster: &mut Cluster) {
        cluster.remove_node(&self.node.name);
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<Arc<str>>) {
        cluster.retain_nodes(keys);
    }
}

impl Cached for Budget {
    type Key = NamespacedName;

    fn key(&self) -> NamespacedName {
        (self.namespace.clone(), self.name.clone())
    }

    fn put(self, cluster: &mut Cluster, _now: Timestamp) {
        cluster.put_budget(self);
    }

    fn take(self, cluster: &mut Cluster) {
        cluster.remove_budget(&self.namespace, &self.name);
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<NamespacedName>) {
        cluster.retain_budgets(keys);
    }
}

impl Cached for Claim {
    type Key = Arc<str>;

    fn key(&self) -> Arc<str> {
        self.name.clone()
    }

    fn put(self, cluster: &mut Cluster, _now: Timestamp) {
        cluster.put_claim(self);
    }

    fn take(self, cluster: &mut Cluster) {
        cluster.remove_claim(&self.name);
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<Arc<str>>) {
        cluster.retain_claims(keys);
    }
}

impl Cached for Pool {
    type Key = Box<str>;

    fn key(&self) -> Box<str> {
        self.name.clone()
    }

    fn put(self, cluster: &mut Cluster, _now: Timestamp) {
        cluster.put_pool(&self.name, self.never_consolidates);
    }

    fn take(self, cluster: &mut Cluster) {
        cluster.remove_pool(&self.name);
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<Box<str>>) {
        cluster.retain_pools(keys);
    }
}

impl Cached for Option<PlannedNodes> {
    /// Whether this is the ConsolidationPlan that Belay publishes. There is only one.
    type Key = bool;

    fn key(&self) -> bool {
        self.is_some()
    }

    fn put(self, cluster: &mut Cluster, now: Timestamp) {
        if let Some(PlannedNodes(nodes)) = self {
            cluster.put_plan(&nodes, now);
        }
    }

    fn take(self, cluster: &mut Cluster) {
        if self.is_some() {
            cluster.put_plan(&[], Clock::wall());
        }
    }

    fn retain(cluster: &mut Cluster, keys: &HashSet<bool>) {
        if !keys.contains(&true) {
            cluster.put_plan(&[], Clock::wall());
        }
    }
}
