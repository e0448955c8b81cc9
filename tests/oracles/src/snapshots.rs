//! Generates clusters deterministically, as API objects.
//!
//! A snapshot is a plain cluster with spare capacity, plus some [features](FEATURES). Most snapshots have two or three
//! features, so that results are understandable and nodes can often be removed. Each feature has a separate random
//! stream, seeded from its name, so removing one feature does not change the others. [`Recipe::shrink`] relies on that to
//! find the smallest snapshot.

mod disruption;
mod draw;
mod nodes;
pub(crate) mod objects;
mod plain;
mod pools;
mod scheduling;
mod shrink;
mod topology;
mod volumes;
mod workloads;

use belay_testing::chance::SeededRng;
use serde::Serialize;
use serde_json::Value;

pub use objects::{ZONE, name};
pub use plain::grid;

/// The input for both Karpenter and Belay.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    /// API objects, each with its `kind`.
    pub objects: Vec<Value>,
    /// In the format of Karpenter's kwok provider.
    pub instance_types: Vec<Value>,
    /// RFC 3339.
    pub now: String,
    /// Karpenter's `PREFERENCE_POLICY`.
    pub preferences: &'static str,
    /// Karpenter's feature gate `SpotToSpotConsolidation`.
    pub spot_to_spot: bool,
}

/// A named modification of a generated cluster.
pub struct Feature {
    pub name: &'static str,
    apply: fn(&mut Snapshot, &mut SeededRng),
}

impl std::fmt::Debug for Feature {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name)
    }
}

/// The feature that prevents new nodes. It is drawn more often, because it exposes obstacles other than a new node's price.
const NO_NEW_NODES: &str = "no new nodes";

/// All features, in the order in which they are applied. Later features see the changes of earlier ones.
pub static FEATURES: &[Feature] = &[
    Feature {
        name: NO_NEW_NODES,
        apply: pools::full,
    },
    Feature {
        name: "node affinity",
        apply: scheduling::node_affinity,
    },
    Feature {
        name: "preferred node affinity",
        apply: scheduling::preferred_node_affinity,
    },
    Feature {
        name: "node selectors",
        apply: scheduling::node_selectors,
    },
    Feature {
        name: "taints",
        apply: scheduling::taints,
    },
    Feature {
        name: "containers",
        apply: workloads::containers,
    },
    Feature {
        name: "host ports",
        apply: workloads::host_ports,
    },
    Feature {
        name: "stateful sets",
        apply: workloads::stateful_sets,
    },
    Feature {
        name: "ended pods",
        apply: workloads::ended,
    },
    Feature {
        name: "zonal volumes",
        apply: volumes::zonal,
    },
    Feature {
        name: "local volumes",
        apply: volumes::local,
    },
    Feature {
        name: "volumes of one pod",
        apply: volumes::read_write_once_pod,
    },
    Feature {
        name: "volume limits",
        apply: volumes::limits,
    },
    Feature {
        name: "missing volumes",
        apply: volumes::missing,
    },
    Feature {
        name: "devices",
        apply: workloads::devices,
    },
    Feature {
        name: "hard spread",
        apply: topology::hard_spread,
    },
    Feature {
        name: "soft spread",
        apply: topology::soft_spread,
    },
    Feature {
        name: "details of spread",
        apply: topology::spread_details,
    },
    Feature {
        name: "pod affinity",
        apply: topology::pod_affinity,
    },
    Feature {
        name: "pod anti-affinity",
        apply: topology::pod_anti_affinity,
    },
    Feature {
        name: "preferred pod affinity",
        apply: topology::preferred_pod_affinity,
    },
    Feature {
        name: "pod disruption budgets",
        apply: disruption::pod_budgets,
    },
    Feature {
        name: "pods not to disrupt",
        apply: disruption::do_not_disrupt,
    },
    Feature {
        name: "deletion costs",
        apply: disruption::deletion_costs,
    },
    Feature {
        name: "priorities",
        apply: disruption::priorities,
    },
    Feature {
        name: "pending pods",
        apply: workloads::pending,
    },
    Feature {
        name: "unbound volumes",
        apply: volumes::unbound,
    },
    Feature {
        name: "weights",
        apply: pools::weights,
    },
    Feature {
        name: "limits",
        apply: pools::limits,
    },
    Feature {
        name: "requirements",
        apply: pools::requirements,
    },
    Feature {
        name: "spot",
        apply: pools::spot,
    },
    Feature {
        name: "budgets",
        apply: pools::budgets,
    },
    Feature {
        name: "policies",
        apply: pools::policies,
    },
    Feature {
        name: "consolidate after",
        apply: pools::consolidate_after,
    },
    Feature {
        name: "static pool",
        apply: pools::static_pool,
    },
    Feature {
        name: "pool not ready",
        apply: pools::not_ready,
    },
    Feature {
        name: "nodes not to disrupt",
        apply: nodes::do_not_disrupt,
    },
    Feature {
        name: "nominated node",
        apply: nodes::nominated,
    },
    Feature {
        name: "unknown node",
        apply: nodes::unknown,
    },
    Feature {
        name: "pods for one node",
        apply: nodes::pinned_pods,
    },
    Feature {
        name: "cordoned nodes",
        apply: nodes::cordoned,
    },
    Feature {
        name: "node not ready",
        apply: nodes::not_ready,
    },
    Feature {
        name: "uninitialized node",
        apply: nodes::uninitialized,
    },
    Feature {
        name: "deleting node",
        apply: nodes::deleting,
    },
    Feature {
        name: "foreign nodes",
        apply: nodes::foreign,
    },
    Feature {
        name: "daemon sets",
        apply: workloads::daemon_sets,
    },
    Feature {
        name: "static pods",
        apply: workloads::static_pods,
    },
    Feature {
        name: "preferences ignored",
        apply: scheduling::preferences,
    },
];

/// The seed and features from which a snapshot is generated.
#[derive(Clone, Debug)]
pub struct Recipe {
    pub seed: u64,
    pub features: Vec<&'static Feature>,
}

impl Recipe {
    /// Draws a random seed and a few features.
    pub fn draw(chance: &mut SeededRng) -> Self {
        let feature_count = chance.choose(&[0, 1, 2, 2, 2, 3, 3, 3, 5]);
        let mut drawn = vec![false; FEATURES.len()];
        for _ in 0..feature_count {
            drawn[chance.below(FEATURES.len())] = true;
        }
        let prevents_new_nodes = chance.one_in(4);
        let features = FEATURES.iter().zip(drawn);
        let features = features.filter(|(feature, drawn)| {
            *drawn || (prevents_new_nodes && feature.name == NO_NEW_NODES)
        });
        let features = features.map(|(feature, _)| feature);
        Self {
            seed: chance.next_u64(),
            features: features.collect(),
        }
    }

    /// Generates the snapshot deterministically.
    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = plain::cluster(&mut SeededRng::from_seed(self.seed));
        for feature in &self.features {
            let feature_seed = feature.name.bytes().fold(self.seed, |seed, byte| {
                seed.rotate_left(7) ^ u64::from(byte)
            });
            (feature.apply)(&mut snapshot, &mut SeededRng::from_seed(feature_seed));
        }
        snapshot
    }
}

impl Snapshot {
    /// Returns the objects of a kind.
    pub fn of_kind(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.objects
            .iter()
            .filter(move |object| object["kind"] == kind)
    }

    /// Returns the objects of a kind, mutably.
    pub fn of_kind_mut(&mut self, kind: &str) -> impl Iterator<Item = &mut Value> {
        self.objects
            .iter_mut()
            .filter(move |object| object["kind"] == kind)
    }
}
