//! A large synthetic cluster. Objects are generated as JSON, then parsed and projected as in the `belay` binary.

use belay_cache::index::{Index, IndexSink, ObservedNode};
use belay_cache::project;
use belay_cache::project::intern::Interner;
use belay_cache::project::scale_down::CostExclusions;
use belay_cache::second_cache::{SecondCache as _, TeeSink};
use belay_cache::subset::{NodeSubset, PodSubset, ReplicaSetSubset};
use belay_client::watch::Sink as _;
use belay_cost_controller::cache::DeletionCostCache;
use belay_cost_controller::watches::CostFeed;
use belay_cost_ranking::Options;
use belay_cost_ranking::cluster::{Cluster, KnownPod};
use belay_holds::view::PodView;
use jiff::{SignedDuration, Timestamp};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Returns the fixed current time of the benchmarks.
pub(crate) fn now() -> Timestamp {
    Timestamp::from_second(1_796_047_200).unwrap_or_default()
}

/// A cluster's size, with 30 pods per node and per ReplicaSet. Every third ReplicaSet is spread over three zones.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub(crate) pods: usize,
}

/// Pods per node and per ReplicaSet. This is typical of a mid-size node and of a Deployment.
const PODS_PER_GROUP: usize = 30;

impl Size {
    pub(crate) fn nodes(self) -> usize {
        self.pods.div_ceil(PODS_PER_GROUP)
    }

    fn sets(self) -> usize {
        self.pods.div_ceil(PODS_PER_GROUP)
    }

    /// Returns the index of a pod's node. A ReplicaSet's pods run on 30 different nodes.
    pub(crate) fn node_of(self, pod: usize) -> usize {
        let (set, replica) = (pod / PODS_PER_GROUP, pod % PODS_PER_GROUP);
        (set + replica * (self.nodes() / PODS_PER_GROUP).max(1)) % self.nodes()
    }
}

pub(crate) fn read<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value)
        .unwrap_or_else(|error| unreachable!("invalid generated object: {error}"))
}

/// Returns a deterministic UID.
fn uid(kind: u32, index: usize) -> String {
    format!("{kind:08x}-5c1f-4e0b-9d7a-{index:012x}")
}

pub(crate) fn node_name(index: usize) -> String {
    format!(
        "ip-10-{}-{}-{}.eu-central-1.compute.internal",
        index >> 16,
        index >> 8 & 255,
        index & 255
    )
}

pub(crate) fn node_json(index: usize) -> Value {
    let zone = ["eu-central-1a", "eu-central-1b", "eu-central-1c"][index % 3];
    json!({
        "metadata": {"name": node_name(index), "uid": uid(1, index), "creationTimestamp": "2026-11-01T00:00:00Z",
            "labels": {
                "kubernetes.io/hostname": node_name(index), "topology.kubernetes.io/zone": zone,
                "topology.kubernetes.io/region": "eu-central-1", "kubernetes.io/arch": "amd64",
                "kubernetes.io/os": "linux", "node.kubernetes.io/instance-type": "m7i.2xlarge",
                "karpenter.sh/nodepool": "default", "karpenter.sh/capacity-type": "on-demand"}},
        "spec": {},
    })
}

pub(crate) fn set_json(index: usize) -> Value {
    let labels = json!({"app.kubernetes.io/name": format!("service-{index}"), "pod-template-hash": "6d4cf56db6"});
    let spread = json!([{"topologyKey": "topology.kubernetes.io/zone", "maxSkew": 1,
        "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": labels}}]);
    json!({
        "metadata": {"namespace": format!("team-{}", index % 40), "name": format!("service-{index}-6d4cf56db6"),
            "uid": uid(2, index), "labels": labels, "ownerReferences": [{"apiVersion": "apps/v1",
                "kind": "Deployment", "name": format!("service-{index}"), "uid": uid(3, index), "controller": true}]},
        "spec": {"replicas": PODS_PER_GROUP, "template": {"metadata": {"labels": labels},
            "spec": {"topologySpreadConstraints": if index.is_multiple_of(3) { spread } else { json!([]) }}}},
    })
}

pub(crate) fn pod_json(size: Size, index: usize) -> Value {
    let set = index / PODS_PER_GROUP;
    json!({
        "metadata": {"namespace": format!("team-{}", set % 40),
            "name": format!("service-{set}-6d4cf56db6-{:05x}", index % PODS_PER_GROUP), "uid": uid(4, index),
            "resourceVersion": format!("{}", 700_000_000 + index), "creationTimestamp": "2026-11-20T08:00:00Z",
            "labels": {"app.kubernetes.io/name": format!("service-{set}"), "app.kubernetes.io/part-of": "shop",
                "pod-template-hash": "6d4cf56db6"},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet",
                "name": format!("service-{set}-6d4cf56db6"), "uid": uid(2, set), "controller": true}]},
        "spec": {"nodeName": node_name(size.node_of(index)), "priority": 0},
        "status": {"phase": "Running",
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-11-20T08:00:20Z"}],
            "containerStatuses": [{"name": "service", "restartCount": 0}]},
    })
}

pub(crate) fn node(index: usize) -> NodeSubset {
    read(node_json(index))
}

fn set(index: usize) -> ReplicaSetSubset {
    read(set_json(index))
}

pub(crate) fn pod(size: Size, index: usize) -> PodSubset {
    read(pod_json(size, index))
}

/// Returns the populated index and deletion cost cache.
pub(crate) fn populated_caches(size: Size) -> (Index, DeletionCostCache) {
    let index = Index::new(Vec::new());
    let costs = DeletionCostCache::new(Cluster::new(
        Options::default(),
        SignedDuration::from_mins(10),
    ));
    populate(&index, &costs, size);
    (index, costs)
}

/// Populates both caches in the same way as the watches.
fn populate(index: &Index, costs: &DeletionCostCache, size: Size) {
    let feed = CostFeed::new(costs.clone(), CostExclusions::default());
    let mut sinks = TeeSink(IndexSink(index.clone()), Some(feed.sink()));
    let interner = Interner::default();
    let nodes = (0..size.nodes()).map(node).map(|node| {
        let mut observed = ObservedNode {
            view: project::node(&node),
            at: now(),
        };
        interner.node(&mut observed.view);
        (Some(observed), Some(feed.node(&node, &interner)))
    });
    sinks.replace(nodes.collect());
    let sets = (0..size.sets()).map(set).map(|set| {
        let mut view = project::replica_set(&set);
        interner.replica_set(&mut view);
        (Some(view), Some(feed.replica_set(&set, &interner)))
    });
    sinks.replace(sets.collect());
    sinks.replace(pod_views(size, feed, interner).collect());
}

/// Projects every pod for both caches.
fn pod_views(
    size: Size,
    feed: CostFeed,
    interner: Interner,
) -> impl Iterator<Item = (Option<PodView>, Option<KnownPod>)> {
    (0..size.pods).map(move |index| {
        let pod = pod(size, index);
        let mut view = project::pod(&pod, true);
        interner.pod(&mut view);
        let known = feed.pod(&pod, Some(&view), &interner);
        (Some(view), Some(known))
    })
}
