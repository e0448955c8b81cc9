//! Generates clusters deterministically, as API objects.
//!
//! A snapshot is a plain cluster with spare capacity, plus some [features](FEATURES). Most have two or three, so that
//! results are understandable and nodes can often be removed. Each feature has a separate random stream, so removing one
//! does not change the others. [`Recipe::shrink`] relies on that to find the smallest snapshot.

mod disruption;
mod draw;
mod nodes;
mod objects;
mod plain;
mod pools;
mod scheduling;
mod shrink;
mod topology;
mod volumes;
mod workloads;

use belay_testing::chance::Chance;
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
    put: fn(&mut Snapshot, &mut Chance),
}

impl std::fmt::Debug for Feature {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name)
    }
}

/// The feature that prevents new nodes. It is drawn more often, because it exposes obstacles other than a new node's price.
const FULL: &str = "no new nodes";

/// All features, in the order in which they are applied. Later features see the changes of earlier ones.
pub static FEATURES: &[Feature] = &[
    Feature { name: FULL, put: pools::full },
    Feature { name: "node affinity", put: scheduling::node_affinity },
    Feature { name: "preferred node affinity", put: scheduling::preferred_node_affinity },
    Feature { name: "node selectors", put: scheduling::node_selectors },
    Feature { name: "taints", put: scheduling::taints },
    Feature { name: "containers", put: workloads::containers },
    Feature { name: "host ports", put: workloads::host_ports },
    Feature { name: "stateful sets", put: workloads::stateful_sets },
    Feature { name: "ended pods", put: workloads::ended },
    Feature { name: "zonal volumes", put: volumes::zonal },
    Feature { name: "local volumes", put: volumes::local },
    Feature { name: "volumes of one pod", put: volumes::of_one_pod },
    Feature { name: "volume limits", put: volumes::limits },
    Feature { name: "missing volumes", put: volumes::missing },
    Feature { name: "devices", put: workloads::devices },
    Feature { name: "hard spread", put: topology::hard_spread },
    Feature { name: "soft spread", put: topology::soft_spread },
    Feature { name: "details of spread", put: topology::spread_details },
    Feature { name: "pod affinity", put: topology::pod_affinity },
    Feature { name: "pod anti-affinity", put: topology::pod_anti_affinity },
    Feature { name: "preferred pod affinity", put: topology::preferred_pod_affinity },
    Feature { name: "pod disruption budgets", put: disruption::pod_budgets },
    Feature { name: "pods not to disrupt", put: disruption::do_not_disrupt },
    Feature { name: "deletion costs", put: disruption::deletion_costs },
    Feature { name: "priorities", put: disruption::priorities },
    Feature { name: "pending pods", put: workloads::pending },
    Feature { name: "unbound volumes", put: volumes::unbound },
    Feature { name: "weights", put: pools::weights },
    Feature { name: "limits", put: pools::limits },
    Feature { name: "requirements", put: pools::requirements },
    Feature { name: "spot", put: pools::spot },
    Feature { name: "budgets", put: pools::budgets },
    Feature { name: "policies", put: pools::policies },
    Feature { name: "consolidate after", put: pools::consolidate_after },
    Feature { name: "static pool", put: pools::static_pool },
    Feature { name: "pool not ready", put: pools::not_ready },
    Feature { name: "nodes not to disrupt", put: nodes::do_not_disrupt },
    Feature { name: "nominated node", put: nodes::nominated },
    Feature { name: "unknown node", put: nodes::unknown },
    Feature { name: "pods for one node", put: nodes::lonely },
    Feature { name: "cordoned nodes", put: nodes::cordoned },
    Feature { name: "node not ready", put: nodes::not_ready },
    Feature { name: "uninitialized node", put: nodes::uninitialized },
    Feature { name: "deleting node", put: nodes::deleting },
    Feature { name: "foreign nodes", put: nodes::foreign },
    Feature { name: "daemon sets", put: workloads::daemon_sets },
    Feature { name: "static pods", put: workloads::static_pods },
    Feature { name: "preferences ignored", put: scheduling::preferences },
];

/// The seed and features from which a snapshot is generated.
#[derive(Clone, Debug)]
pub struct Recipe {
    pub seed: u64,
    pub features: Vec<&'static Feature>,
}

impl Recipe {
    /// Draws a random seed and a few features.
    pub fn draw(chance: &mut Chance) -> Self {
        let wanted = chance.of(&[0, 1, 2, 2, 2, 3, 3, 3, 5]);
        let mut drawn = vec![false; FEATURES.len()];
        for _ in 0..wanted {
            drawn[chance.below(FEATURES.len())] = true;
        }
        let is_full = chance.one_in(4);
        let features = FEATURES.iter().zip(drawn);
        let features = features.filter(|(feature, drawn)| *drawn || (is_full && feature.name == FULL));
        let features = features.map(|(feature, _)| feature);
        Self { seed: chance.number(), features: features.collect() }
    }

    /// Generates the snapshot deterministically.
    pub fn snapshot(&self) -> Snapshot {
        let mut snapshot = plain::cluster(&mut Chance::of_seed(self.seed));
        for feature in &self.features {
            let own = feature.name.bytes().fold(self.seed, |seed, byte| seed.rotate_left(7) ^ u64::from(byte));
            (feature.put)(&mut snapshot, &mut Chance::of_seed(own));
        }
        snapshot
    }
}

impl Snapshot {
    /// Returns the objects of a kind.
    pub fn of(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(move |object| object["kind"] == kind)
    }

    /// Returns the objects of a kind, mutably.
    pub fn of_mut(&mut self, kind: &str) -> impl Iterator<Item = &mut Value> {
        self.objects.iter_mut().filter(move |object| object["kind"] == kind)
    }
}
