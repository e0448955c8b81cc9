//! Enabling deletion costs. The initial writes take minutes, and the decisions must not change during that time.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use proptest::collection::vec;
use proptest::prelude::*;

use super::super::*;
use super::api::*;
use crate::Verdict;
use crate::testing::{node, set};
use belay_testing::runner;

/// Creates a cluster without values. Each node is given as pod count, first ReplicaSet, and whether the node is new.
fn cluster_without_values(nodes: &[(usize, usize, bool)]) -> Api {
    let mut api = Api::new(Options::default());
    for name in ["api", "job", "web"] {
        let known = KnownSet {
            set: set(name, 10_000),
            deployment: None,
        };
        api.sets.insert(known.set.uid.clone(), known);
    }
    for (index, (pods, first_set, young)) in nodes.iter().enumerate() {
        let name = format!("n{index:03}");
        let mut facts = node(&name, "a");
        if *young {
            facts.created = api.now - SignedDuration::from_secs(10);
        }
        api.nodes.insert(name.as_str().into(), facts);
        for pod in 0..*pods {
            api.run(["api", "job", "web"][(first_set + pod) % 3], &name);
        }
    }
    api
}

fn order(cluster: &Cluster) -> Vec<String> {
    cluster.ranking().order().map(str::to_owned).collect()
}

/// Writes the pods in name order, reconciling after each. Returns how often each pod was written.
fn write_all(api: &mut Api, cluster: &mut Cluster) -> BTreeMap<NamespacedName, usize> {
    let mut written = BTreeMap::new();
    while let Some(name) = cluster.pending_writes().pop_first() {
        assert!(api.perform(cluster, &name));
        api.sync_pod(cluster, &name);
        cluster.reconcile(api.now);
        *written.entry(name).or_default() += 1;
        assert!(
            written.len() <= api.pods.len() && written.values().all(|times| *times < 9),
            "writes did not converge"
        );
    }
    written
}

proptest! {
    #![proptest_config(runner(40))]

    #[test]
    fn initial_order_is_stable_and_each_pod_is_written_once(
        nodes in vec((1..6_usize, 0..3_usize, any::<bool>()), 10..120),
    ) {
        let mut api = cluster_without_values(&nodes);
        let mut cluster = api.cluster();
        cluster.reconcile(api.now);
        let initial_order = order(&cluster);
        prop_assert_eq!(initial_order.len(), nodes.len().min(api.options.max_nodes));
        let pending = cluster.pending_writes();
        let written = write_all(&mut api, &mut cluster);
        prop_assert_eq!(order(&cluster), initial_order);
        prop_assert!(written.values().all(|times| *times == 1), "{:?}", written);
        prop_assert_eq!(written.into_keys().collect::<BTreeSet<_>>(), pending);
        // The result no longer depends on in-memory state.
        let mut restarted = api.cluster();
        restarted.reconcile(api.now);
        prop_assert_eq!(restarted.ranking(), cluster.ranking());
    }
}

#[test]
fn new_process_ranks_all_nodes_after_partial_writes() {
    let nodes: Vec<_> = (0..45).map(|index| (1, index % 3, false)).collect();
    let mut api = cluster_without_values(&nodes);
    let mut cluster = api.cluster();
    cluster.reconcile(api.now);
    let initial_order = order(&cluster);
    for name in cluster.pending_writes().into_iter().take(42) {
        api.perform(&cluster, &name);
    }
    let mut restarted = api.cluster();
    restarted.reconcile(api.now);
    assert_eq!(order(&restarted).len(), 45);
    assert_eq!(
        restarted.pending_writes().len(),
        3,
        "only the unwritten pods should need a write"
    );
    write_all(&mut api, &mut restarted);
    assert_eq!(
        order(&restarted).into_iter().collect::<BTreeSet<_>>(),
        initial_order.into_iter().collect()
    );
}

#[test]
fn remembered_position_is_dropped_with_rank() {
    let mut api = cluster_without_values(&[(1, 0, false), (2, 0, false), (3, 0, false)]);
    let mut cluster = api.cluster();
    cluster.reconcile(api.now);
    assert_eq!(order(&cluster), ["n000", "n001", "n002"]);
    // Like a node with written values, the node keeps its position until it is clearly fuller.
    for _ in 0..3 {
        api.run("web", "n000");
    }
    api.sync_all(&mut cluster);
    cluster.reconcile(api.now);
    assert_eq!(order(&cluster), ["n000", "n001", "n002"]);
    api.node("n000").keep = Some(KeepReason::DoNotDisrupt);
    api.sync_all(&mut cluster);
    cluster.reconcile(api.now);
    assert!(matches!(
        cluster.ranking().verdict("n000"),
        Some(Verdict::Protected(_))
    ));
    api.node("n000").keep = None;
    api.sync_all(&mut cluster);
    cluster.reconcile(api.now);
    assert_eq!(order(&cluster), ["n001", "n002", "n000"]);
}
