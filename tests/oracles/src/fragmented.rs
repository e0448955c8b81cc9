//! Generates fragmented clusters for the savings benchmark: workloads arrive, nodes are launched for them, and then 30%
//! to 50% of the pods are deleted. The prices are Belay's built-in AWS list prices.

use belay_scheduler::Builder;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use crate::planned;
use crate::snapshots::Snapshot;
use crate::snapshots::objects::{self, HOSTNAME, Machine, NODE_POOL, ZONE, ZONES};

const LIST_PRICES: &str =
    include_str!("../../../crates/scheduling/scheduler/src/model/prices/aws.txt");

/// Instance families with their GiB per core, and instance sizes with their cores.
const SERIES: [(&str, usize); 3] = [("c6a", 2), ("m6a", 4), ("r6a", 8)];
const SIZES: [(&str, usize); 5] = [
    ("large", 2),
    ("xlarge", 4),
    ("2xlarge", 8),
    ("4xlarge", 16),
    ("8xlarge", 32),
];

/// Instance types with their cores, GiB and GPUs.
const GPU_TYPES: [(&str, usize, usize, usize); 6] = [
    ("g4dn.2xlarge", 8, 32, 1),
    ("g5.4xlarge", 16, 64, 1),
    ("g4dn.12xlarge", 48, 192, 4),
    ("p3.8xlarge", 32, 244, 4),
    ("g5.48xlarge", 192, 768, 8),
    ("p3.16xlarge", 64, 488, 8),
];

const GPU: &str = "nvidia.com/gpu";

/// The requests of the DaemonSet pod on every node.
const AGENT: Amounts = Amounts {
    cpu: 150,
    memory: 256,
    gpus: 0,
};

/// A pod is placed on one of this many newest nodes of its pool, so generation takes linear time.
const OPEN_NODES: usize = 30;

/// A kind of cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// One NodePool.
    OnePool,
    /// Three to nine tainted NodePools with disruption budgets of 10%.
    TaintedPools,
    /// One NodePool. Some workloads have a zone spread constraint, anti-affinity by hostname, or both.
    Spread,
    /// One node group per GPU instance type, without Karpenter.
    GpuGroups,
}

/// A generated cluster.
pub struct Fragmented {
    pub builder: Builder,
    /// The number of pods, excluding DaemonSet pods.
    pub pods: usize,
}

#[derive(Clone, Copy)]
struct Amounts {
    /// Millicores.
    cpu: usize,
    /// MiB.
    memory: usize,
    gpus: usize,
}

impl Amounts {
    fn checked_sub(self, other: Self) -> Option<Self> {
        Some(Self {
            cpu: self.cpu.checked_sub(other.cpu)?,
            memory: self.memory.checked_sub(other.memory)?,
            gpus: self.gpus.checked_sub(other.gpus)?,
        })
    }
}

struct InstanceType {
    machine: Machine,
    gpus: usize,
}

impl InstanceType {
    fn listed(name: &str, cpu: usize, memory: usize, gpus: usize) -> Self {
        let row = LIST_PRICES
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let dollars = row
            .and_then(|cells| cells.split(' ').next()?.parse::<f64>().ok())
            .expect("the type is listed");
        let price = (dollars * 10_000.0).round() as usize;
        Self {
            machine: Machine {
                name: name.to_owned(),
                cpu,
                memory,
                price,
            },
            gpus,
        }
    }

    /// Returns the capacity of a new node that remains after its DaemonSet pod.
    fn free(&self) -> Amounts {
        let (cpu, memory) = self.machine.allocatable_amounts();
        Amounts {
            cpu: cpu - AGENT.cpu,
            memory: memory - AGENT.memory,
            gpus: self.gpus,
        }
    }

    fn to_json(&self) -> Value {
        let mut instance_type = self.machine.instance_type();
        if self.gpus > 0 {
            instance_type["resources"][GPU] = self.gpus.to_string().into();
        }
        instance_type
    }
}

fn catalog(family: Family) -> Vec<InstanceType> {
    if family == Family::GpuGroups {
        return GPU_TYPES
            .iter()
            .map(|&(name, cpu, memory, gpus)| InstanceType::listed(name, cpu, memory, gpus))
            .collect();
    }
    let sizes = |&(series, ratio): &(&str, usize)| {
        SIZES.map(|(size, cpu)| {
            InstanceType::listed(&format!("{series}.{size}"), cpu, cpu * ratio, 0)
        })
    };
    SERIES.iter().flat_map(sizes).collect()
}

struct Workload {
    app: String,
    pool: usize,
    replicas: usize,
    requests: Amounts,
    has_zone_spread: bool,
    has_anti_affinity: bool,
}

impl Workload {
    fn draw(family: Family, number: usize, pools: usize, chance: &mut SeededRng) -> Self {
        let (requests, replicas) = if family == Family::GpuGroups {
            let gpus: usize = chance.choose(&[1, 1, 1, 1, 1, 1, 2, 2, 4, 8]);
            let cpu = gpus * chance.choose::<usize>(&[2_000, 4_000, 6_000, 7_000]);
            let memory = gpus * chance.choose::<usize>(&[8, 16, 24, 48]) * 1_024;
            (
                Amounts { cpu, memory, gpus },
                chance.choose(&[1, 1, 2, 2, 4]),
            )
        } else {
            let cpu: usize = chance.choose(&[
                50, 100, 100, 200, 250, 250, 500, 500, 1_000, 1_000, 2_000, 3_500,
            ]);
            let memory = (cpu * chance.choose::<usize>(&[1, 2, 2, 4, 4, 8])).next_multiple_of(128);
            (
                Amounts {
                    cpu,
                    memory,
                    gpus: 0,
                },
                chance.choose(&[1, 2, 2, 3, 3, 4, 6, 9, 12, 20]),
            )
        };
        Self {
            app: format!("app-{number}"),
            pool: chance.below(pools),
            replicas,
            requests,
            has_zone_spread: family == Family::Spread && chance.one_in(3),
            has_anti_affinity: family == Family::Spread && replicas <= 6 && chance.one_in(4),
        }
    }

    fn pod(&self, family: Family, replica: usize, node: &str) -> Value {
        let mut pod = objects::pod(
            &self.app,
            replica,
            node,
            self.requests.cpu,
            self.requests.memory,
        );
        let (spec, selector) = (&mut pod["spec"], json!({"matchLabels": {"app": self.app}}));
        if self.requests.gpus > 0 {
            spec["containers"][0]["resources"]["requests"][GPU] =
                self.requests.gpus.to_string().into();
        }
        if family == Family::TaintedPools {
            spec["nodeSelector"] = json!({NODE_POOL: pool_name(self.pool)});
            spec["tolerations"] = taints(self.pool);
        }
        if self.has_zone_spread {
            spec["topologySpreadConstraints"] = json!([
                {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector},
            ]);
        }
        if self.has_anti_affinity {
            spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!([{"topologyKey": HOSTNAME, "labelSelector": selector}]);
        }
        pod
    }
}

fn pool_name(pool: usize) -> String {
    format!("pool-{pool}")
}

/// Returns a pool's taints. The same JSON is valid as the tolerations for them.
fn taints(pool: usize) -> Value {
    json!([{"key": "team", "value": pool_name(pool), "effect": "NoSchedule"}])
}

struct Node {
    name: String,
    zone: &'static str,
    free: Amounts,
    /// The number of the last workload that was placed on the node.
    last_workload: Option<usize>,
}

/// Passes each object to the builder immediately, so the JSON of a large cluster does not count as peak memory.
struct Generator {
    family: Family,
    chance: SeededRng,
    catalog: Vec<InstanceType>,
    builder: Builder,
    /// The nodes of each pool. All node groups share one list, because any of them can run any pod.
    pools: Vec<Vec<Node>>,
    launched: usize,
}

impl Generator {
    fn new(family: Family, pools: usize, seed: u64) -> Self {
        let catalog = catalog(family);
        let instance_types = catalog.iter().map(InstanceType::to_json).collect();
        let mut builder = planned::builder(&Snapshot {
            instance_types,
            ..Snapshot::empty()
        });
        for number in (0..pools).filter(|_| family != Family::GpuGroups) {
            let mut pool = objects::node_pool(&pool_name(number));
            if family == Family::TaintedPools {
                pool["spec"]["disruption"]["budgets"] = json!([{"nodes": "10%"}]);
                pool["spec"]["template"]["spec"]["taints"] = taints(number);
            }
            planned::add_object(&mut builder, &pool);
        }
        let pod = agent_pod(0, "");
        let daemon_set = json!({
            "kind": "DaemonSet",
            "metadata": objects::metadata("DaemonSet", Some("shop"), "agent"),
            "spec": {"template": {"metadata": {"labels": pod["metadata"]["labels"]}, "spec": pod["spec"]}},
        });
        planned::add_object(&mut builder, &daemon_set);
        let pools = (0..pools).map(|_| Vec::new()).collect();
        Self {
            family,
            chance: SeededRng::from_seed(seed),
            catalog,
            builder,
            pools,
            launched: 0,
        }
    }

    /// Launches a node of a random type that fits a workload's pod. In a NodePool, the type has the lowest memory per
    /// core that covers the pod's.
    fn launch(&mut self, workload: &Workload, zone: &'static str) {
        let requests = workload.requests;
        let mut ratios = SERIES.iter().map(|(_, ratio)| *ratio);
        let ratio = ratios
            .find(|ratio| requests.memory <= requests.cpu * ratio)
            .unwrap_or(8);
        let suits = |one: &&InstanceType| {
            one.free().checked_sub(requests).is_some()
                && (one.gpus > 0 || one.machine.memory == one.machine.cpu * ratio)
        };
        let suitable: Vec<&InstanceType> = self.catalog.iter().filter(suits).collect();
        // The smaller of two draws, because small nodes are more common.
        let instance_type = suitable[self
            .chance
            .below(suitable.len())
            .min(self.chance.below(suitable.len()))];
        let name = format!("node-{:04}", self.launched);
        let [mut node, claim] = objects::node(
            &name,
            &pool_name(workload.pool),
            &instance_type.machine,
            zone,
        );
        if self.family == Family::GpuGroups {
            let labels = node["metadata"]["labels"].as_object_mut().expect("labels");
            labels.retain(|key, _| !key.starts_with("karpenter.sh/"));
            labels.insert(
                "eks.amazonaws.com/nodegroup".into(),
                instance_type.machine.name.as_str().into(),
            );
            for field in ["capacity", "allocatable"] {
                node["status"][field][GPU] = instance_type.gpus.to_string().into();
            }
        } else {
            planned::add_object(&mut self.builder, &claim);
        }
        if self.family == Family::TaintedPools {
            node["spec"]["taints"] = taints(workload.pool);
        }
        planned::add_object(&mut self.builder, &node);
        planned::add_object(&mut self.builder, &agent_pod(self.launched, &name));
        self.pools[workload.pool].push(Node {
            name,
            zone,
            free: instance_type.free(),
            last_workload: None,
        });
        self.launched += 1;
    }

    /// Places a pod on a random open node or on a new node, and returns that node's name. Returns `None` if the pod
    /// needs a new node and the cluster already has `max_nodes`.
    fn place(
        &mut self,
        number: usize,
        workload: &Workload,
        replica: usize,
        max_nodes: usize,
    ) -> Option<String> {
        let zone = ZONES[(number + replica) % ZONES.len()];
        let accepts = |node: &Node| {
            node.free.checked_sub(workload.requests).is_some()
                && (!workload.has_zone_spread || node.zone == zone)
                && (!workload.has_anti_affinity || node.last_workload != Some(number))
        };
        let nodes = &self.pools[workload.pool];
        let count = nodes.len();
        let feasible: Vec<usize> = (count.saturating_sub(OPEN_NODES)..count)
            .filter(|index| accepts(&nodes[*index]))
            .collect();
        let index = if !feasible.is_empty() {
            self.chance.choose(&feasible)
        } else if self.launched < max_nodes {
            self.launch(workload, zone);
            count
        } else {
            return None;
        };
        let node = &mut self.pools[workload.pool][index];
        node.free = node
            .free
            .checked_sub(workload.requests)
            .expect("the pod fits");
        node.last_workload = Some(number);
        Some(node.name.clone())
    }
}

fn agent_pod(number: usize, node: &str) -> Value {
    let mut pod = objects::pod("agent", number, node, AGENT.cpu, AGENT.memory);
    pod["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
    pod["metadata"]["ownerReferences"] = json!([
        {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "agent", "uid": "agent", "controller": true},
    ]);
    pod
}

/// Generates a cluster with exactly this many nodes.
pub fn fragmented(family: Family, nodes: usize, seed: u64) -> Fragmented {
    let pools = if family == Family::TaintedPools {
        (nodes / 20).clamp(3, 9)
    } else {
        1
    };
    let mut generator = Generator::new(family, pools, seed);
    let deleted_percent = 30 + generator.chance.below(21);
    let (mut number, mut pods) = (0, 0);
    while generator.launched < nodes {
        let workload = Workload::draw(family, number, pools, &mut generator.chance);
        // The workload is scaled down to its first replicas, which keeps them spread evenly.
        let remaining = (0..workload.replicas)
            .filter(|_| generator.chance.below(100) >= deleted_percent)
            .count();
        for replica in 0..workload.replicas {
            let Some(node) = generator.place(number, &workload, replica, nodes) else {
                break;
            };
            if replica < remaining {
                planned::add_object(
                    &mut generator.builder,
                    &workload.pod(family, replica, &node),
                );
                pods += 1;
            }
        }
        number += 1;
    }
    Fragmented {
        builder: generator.builder,
        pods,
    }
}
