//! The instance types that both NodePools can launch, with Belay's built-in AWS list prices.

use anyhow::Context as _;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

const LIST_PRICES: &str =
    include_str!("../../../crates/scheduling/scheduler/src/model/prices/aws.txt");

/// Instance families with their GiB per core, and instance sizes with their cores.
const FAMILIES: [(&str, u32); 3] = [("c6a", 2), ("m6a", 4), ("r6a", 8)];
const SIZES: [(&str, u32); 3] = [("large", 2), ("xlarge", 4), ("2xlarge", 8)];

const ZONES: [&str; 3] = ["test-zone-a", "test-zone-b", "test-zone-c"];

pub(crate) struct InstanceType {
    pub(crate) name: String,
    /// The on-demand price in USD per hour.
    pub(crate) price: f64,
    cores: u32,
    memory_gib: u32,
    max_pods: u32,
}

impl InstanceType {
    fn listed(name: String, cores: u32, memory_gib: u32) -> anyhow::Result<Self> {
        let row = LIST_PRICES
            .lines()
            .find_map(|line| line.strip_prefix(name.as_str())?.strip_prefix(' '));
        let cells = row.and_then(|row| row.split_once(' '));
        let (price, max_pods) =
            cells.with_context(|| format!("{name} has no list price or no pod limit"))?;
        Ok(Self {
            name,
            price: price.parse()?,
            cores,
            memory_gib,
            max_pods: max_pods.parse()?,
        })
    }

    /// kwok reserves only 10Mi. This subtracts what a node on EKS loses: 7.5% for the virtual machine, the kubelet's
    /// reservation, and the eviction threshold.
    fn memory_mib(&self) -> u32 {
        self.memory_gib * 1024 * 925 / 1000 - (255 + 11 * self.max_pods) - 100
    }

    /// Returns the millicores and MiB that remain after kwok's reservation.
    pub(crate) fn allocatable(&self) -> [f64; 2] {
        [self.cores * 1000 - 100, self.memory_mib() - 10].map(f64::from)
    }

    /// Returns the type in the format of Karpenter's kwok provider, which Belay also reads.
    pub(crate) fn to_json(&self) -> Value {
        let memory_mib = self.memory_mib();
        let offerings = ZONES.map(|zone| {
            let requirements = [
                on_demand(),
                requirement("topology.kubernetes.io/zone", zone),
            ];
            json!({"Price": self.price, "Available": true, "Requirements": requirements})
        });
        json!({
            "name": self.name, "architecture": "amd64", "operatingSystems": ["linux"], "offerings": offerings,
            "resources": {
                "cpu": self.cores.to_string(), "memory": format!("{memory_mib}Mi"),
                "pods": self.max_pods.to_string(), "ephemeral-storage": "20Gi",
            },
        })
    }
}

pub(crate) fn all() -> anyhow::Result<Vec<InstanceType>> {
    let mut types = Vec::new();
    for (family, gib_per_core) in FAMILIES {
        for (size, cores) in SIZES {
            types.push(InstanceType::listed(
                format!("{family}.{size}"),
                cores,
                cores * gib_per_core,
            )?);
        }
    }
    Ok(types)
}

/// Returns the requirements of random nodes, the same in each zone, with at least 30% more capacity than `requests`.
pub(crate) fn initial_nodes(types: &[InstanceType], requests: [f64; 2], seed: u64) -> Vec<Value> {
    let (mut rng, mut missing, mut nodes) = (
        SeededRng::from_seed(seed),
        requests.map(|amount| 1.3 * amount),
        Vec::new(),
    );
    while missing.iter().any(|amount| *amount > 0.0) {
        let chosen = &types[rng.below(types.len())];
        for zone in ZONES {
            missing = [0, 1].map(|resource| missing[resource] - chosen.allocatable()[resource]);
            nodes.push(json!([
                on_demand(),
                requirement("node.kubernetes.io/instance-type", &chosen.name),
                requirement("topology.kubernetes.io/zone", zone)
            ]));
        }
    }
    nodes
}

/// Returns the requirement for on-demand capacity.
pub(crate) fn on_demand() -> Value {
    requirement("karpenter.sh/capacity-type", "on-demand")
}

fn requirement(key: &str, value: &str) -> Value {
    json!({"key": key, "operator": "In", "values": [value]})
}
