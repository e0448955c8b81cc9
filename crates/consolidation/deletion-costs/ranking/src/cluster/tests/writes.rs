//! Writes are performed one at a time. A pod's desired value must not change while other pods are being written.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use proptest::collection::vec;
use proptest::prelude::*;

use super::super::*;
use super::api::*;
use crate::testing::{HOSTNAME, ZONE, node, spread_constraint};
use belay_testing::runner;

/// A change to a settled cluster.
#[derive(Clone, Debug)]
enum Change {
    Keep(usize),
    Cordon(usize),
    Drift(usize),
    RemoveNode(usize),
    AddNode(usize),
    AddPods {
        set: usize,
        node: usize,
        count: usize,
    },
    RemovePods {
        node: usize,
        count: usize,
    },
    Constrain {
        set: usize,
        skew: i32,
    },
    Scale(usize),
    Settle,
}

fn change() -> impl Strategy<Value = Change> {
    let node = 0..6_usize;
    let set = 0..3_usize;
    prop_oneof![
        node.clone().prop_map(Change::Keep),
        node.clone().prop_map(Change::Cordon),
        node.clone().prop_map(Change::Drift),
        node.clone().prop_map(Change::RemoveNode),
        (0..3_usize).prop_map(Change::AddNode),
        (set.clone(), node.clone(), 1..6_usize).prop_map(|(set, node, count)| Change::AddPods {
            set,
            node,
            count
        }),
        (node, 1..6_usize).prop_map(|(node, count)| Change::RemovePods { node, count }),
        (set.clone(), 0..3_i32).prop_map(|(set, skew)| Change::Constrain { set, skew }),
        set.prop_map(Change::Scale),
        Just(Change::Settle),
    ]
}

fn zone(index: usize) -> &'static str {
    ["a", "b", "c"][index % 3]
}

fn apply(api: &mut Api, change: &Change) {
    let name = |at: &usize| format!("n{at}");
    match change {
        Change::Keep(at) => api.node(&name(at)).keep = Some(KeepReason::DoNotDisrupt),
        Change::Cordon(at) => api.node(&name(at)).node.unschedulable = true,
        Change::Drift(at) => api.node(&name(at)).drifted = true,
        Change::RemoveNode(at) => {
            api.nodes.remove(&*name(at));
            api.pods
                .retain(|_, known| known.pod.node.as_deref() != Some(&name(at)));
        }
        Change::AddNode(at) => drop(api.nodes.insert("m".into(), node("m", zone(*at)))),
        Change::AddPods { set, node, count } => {
            for _ in 0..*count {
                api.run(&format!("s{set}"), &name(node));
            }
        }
        Change::RemovePods { node, count } => {
            let on_node = api
                .pods
                .iter()
                .filter(|(_, known)| known.pod.node.as_deref() == Some(&name(node)));
            let removed: Vec<NamespacedName> =
                on_node.map(|(name, _)| name.clone()).take(*count).collect();
            api.pods.retain(|name, _| !removed.contains(name));
        }
        Change::Constrain { set, skew } => {
            let constraints = if *skew == 0 {
                Vec::new()
            } else {
                vec![spread_constraint(ZONE, *skew)]
            };
            api.set(&format!("s{set}")).constraints = constraints;
        }
        Change::Scale(set) => api.set(&format!("s{set}")).replicas = 1,
        Change::Settle => api.now += SignedDuration::from_mins(10),
    }
}

prop_compose! {
    /// Generates a settled cluster. Each pod is given as ReplicaSet, node, and whether the pod is new.
    fn settled_cluster(is_spread: bool)(
        pods in vec((0..3_usize, 0..6_usize, any::<bool>()), 0..40),
        spread in vec(if is_spread { 1..4_usize } else { 0..1 }, 3),
        max_nodes in prop_oneof![2..7_usize, Just(50)],
    ) -> (Api, Cluster) {
        let mut api = Api::new(Options { max_nodes, ..Options::default() });
        for at in 0..6 {
            let name = format!("n{at}");
            api.nodes.insert(name.as_str().into(), node(&name, zone(at)));
        }
        for (at, kind) in spread.iter().enumerate() {
            let name = format!("s{at}");
            api = api.with_set(&name, &[]);
            api.set(&name).constraints = match kind {
                1 => vec![spread_constraint(ZONE, 1)],
                2 => vec![spread_constraint(ZONE, 2)],
                3 => vec![spread_constraint(ZONE, 1), spread_constraint(HOSTNAME, 2)],
                _ => vec![],
            };
        }
        for (set, node, is_young) in pods {
            let name = api.run(&format!("s{set}"), &format!("n{node}"));
            if is_young {
                let now = api.now;
                api.pod(&name).pod.created = now;
            }
        }
        let mut cluster = api.cluster();
        api.settle(&mut cluster);
        (api, cluster)
    }
}

/// Returns the desired value of every pod with a pending write.
fn pending_values(cluster: &Cluster) -> BTreeMap<NamespacedName, Option<i32>> {
    let with_value = |name: NamespacedName| {
        let (_, value) = cluster
            .pending_write(&name.0, &name.1)
            .expect("the write is pending");
        (name, value)
    };
    cluster
        .pending_writes()
        .into_iter()
        .map(with_value)
        .collect()
}

proptest! {
    #![proptest_config(runner(300))]

    #[test]
    fn desired_values_are_stable_under_any_write_order(
        (mut api, mut cluster) in settled_cluster(false),
        change in change(),
        picks in vec((any::<prop::sample::Index>(), any::<bool>(), any::<bool>()), 150),
    ) {
        if let Change::Constrain { .. } = change {
            return Ok(());
        }
        apply(&mut api, &change);
        api.relist(&mut cluster);
        let outcome = cluster.reconcile(api.now);
        let decided = pending_values(&cluster);
        let mut remaining: Vec<NamespacedName> = decided.keys().cloned().collect();
        let mut undelivered: Vec<NamespacedName> = Vec::new();
        for (pick, should_deliver, should_reconcile) in picks {
            if !remaining.is_empty() {
                let name = remaining.swap_remove(pick.index(remaining.len()));
                prop_assert!(api.perform(&cluster, &name));
                undelivered.push(name);
            }
            if should_deliver || remaining.is_empty() {
                for name in undelivered.drain(..) {
                    api.sync_pod(&mut cluster, &name);
                }
            }
            if should_reconcile {
                cluster.reconcile(api.now);
            }
            for (name, value) in pending_values(&cluster) {
                prop_assert_eq!(decided.get(&name), Some(&value), "{:?}, {} left: {:?}", name, remaining.len(), outcome.ranked);
            }
        }
        cluster.reconcile(api.now);
        prop_assert_eq!(pending_values(&cluster), BTreeMap::new());
    }

    /// When tiers change, the values already written can make the remaining ones fit differently.
    #[test]
    fn tiers_converge_with_at_most_two_writes_per_pod(
        (mut api, mut cluster) in settled_cluster(true),
        change in change(),
        picks in vec(any::<prop::sample::Index>(), 150),
    ) {
        apply(&mut api, &change);
        api.relist(&mut cluster);
        cluster.reconcile(api.now);
        let mut writes: BTreeMap<NamespacedName, usize> = BTreeMap::new();
        for pick in picks {
            let remaining: Vec<NamespacedName> = pending_values(&cluster).into_keys().collect();
            if remaining.is_empty() {
                break;
            }
            let name = pick.get(&remaining);
            prop_assert!(api.perform(&cluster, name));
            api.sync_pod(&mut cluster, name);
            cluster.reconcile(api.now);
            *writes.entry(name.clone()).or_default() += 1;
        }
        prop_assert_eq!(pending_values(&cluster), BTreeMap::new());
        prop_assert!(writes.values().all(|count| *count <= 2), "{:?}", writes);
    }
}
