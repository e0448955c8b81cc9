//! Clusters without any feature: NodePools, nodes and Deployments, with spare capacity.

use belay_testing::chance::SeededRng;
use serde_json::Value;

use super::Snapshot;
use super::objects::{self, Machine, NOW, ZONES};

/// Instance sizes in cores, and instance families with their GiB per core.
const SIZES: [usize; 3] = [2, 4, 8];
const FAMILIES: [(&str, usize); 3] = [("c", 2), ("m", 4), ("r", 8)];

/// Returns all instance types. A core costs about 4 cents per hour, and a GiB half a cent. Large types cost slightly more
/// than the equivalent small ones, or one large node would almost always be the best choice. No two types of a family have
/// the same price per core, because ties make Karpenter nondeterministic.
fn machines() -> Vec<Machine> {
    let family_machines = |&(family, ratio): &(&str, usize)| {
        SIZES.map(|cpu| Machine {
            name: format!("{family}.{cpu}"),
            cpu,
            memory: cpu * ratio,
            price: cpu * (400 + 50 * ratio) + 5 * cpu * cpu + ratio,
        })
    };
    FAMILIES.iter().flat_map(family_machines).collect()
}

impl Snapshot {
    /// Returns a snapshot with all instance types and no objects.
    pub fn empty() -> Self {
        Self {
            objects: Vec::new(),
            instance_types: machines().iter().map(Machine::instance_type).collect(),
            now: NOW.to_owned(),
            preferences: "Respect",
            spot_to_spot: false,
        }
    }

    /// Adds an object, and returns a mutable reference to it.
    pub fn add(&mut self, object: Value) -> &mut Value {
        let index = self.objects.len();
        self.objects.push(object);
        &mut self.objects[index]
    }

    /// Adds a NodePool with a disruption budget of 100%.
    pub fn add_pool(&mut self, name: &str) -> &mut Value {
        self.add(objects::node_pool(name))
    }

    /// Adds a node of an instance type with its NodeClaim, and returns the node.
    pub fn add_node(&mut self, name: &str, pool: &str, machine: &str, zone: &str) -> &mut Value {
        let machine = machines()
            .into_iter()
            .find(|candidate| candidate.name == machine)
            .expect("the instance type exists");
        let [node, claim] = objects::node(name, pool, &machine, zone);
        self.add(claim);
        self.add(node)
    }

    /// Returns the node that a NodePool would create, with the first of these instance types and zones.
    pub fn new_node(
        &self,
        name: &str,
        pool: &str,
        types: &[String],
        zones: &[String],
    ) -> Option<Value> {
        let machine = machines()
            .into_iter()
            .find(|machine| Some(&machine.name) == types.first())?;
        let [mut node, _] = objects::node(name, pool, &machine, zones.first()?);
        let template = &self
            .of_kind("NodePool")
            .find(|node_pool| objects::name(node_pool) == pool)?["spec"]["template"];
        node["spec"]["taints"] = template["spec"]["taints"].clone();
        for (key, value) in template["metadata"]["labels"]
            .as_object()
            .into_iter()
            .flatten()
        {
            node["metadata"]["labels"][key] = value.clone();
        }
        Some(node)
    }

    /// Adds a running pod of a Deployment that requests `cpu` millicores and twice as many MiB.
    pub fn add_pod(&mut self, app: &str, number: usize, node: &str, cpu: usize) -> &mut Value {
        self.add(objects::pod(app, number, node, cpu, cpu * 2))
    }
}

/// A node's remaining capacity during generation. A tenth is reserved, for example for DaemonSet pods.
struct FreeCapacity {
    node: String,
    /// Millicores.
    cpu: usize,
    /// MiB.
    memory: usize,
}

/// Generates a cluster of 3 to 30 nodes in 1 to 4 NodePools. Many nodes are underutilized.
pub(super) fn cluster(chance: &mut SeededRng) -> Snapshot {
    let machines = machines();
    let mut snapshot = Snapshot::empty();
    let pools = chance.choose(&[1, 1, 2, 2, 3, 4]);
    let names: Vec<String> = ["general", "batch", "memory", "web"][..pools]
        .iter()
        .map(|&name| name.into())
        .collect();
    for name in &names {
        snapshot.add_pool(name);
    }
    let max_nodes = chance.choose(&[10, 10, 30]);
    let nodes = 3 + chance.below(max_nodes - 2);
    // Real clusters use only a few instance types.
    let common: Vec<&Machine> = (0..3)
        .map(|_| &machines[chance.below(machines.len())])
        .collect();
    let mut free_capacities = Vec::new();
    for number in 0..nodes {
        let (node, pool, zone) = (
            format!("node-{number:02}"),
            &names[chance.below(pools)],
            chance.choose(&ZONES),
        );
        let machine = common[chance.below(common.len())];
        snapshot
            .objects
            .extend(objects::node(&node, pool, machine, zone));
        free_capacities.push(FreeCapacity {
            node,
            cpu: machine.cpu * 900,
            memory: machine.memory * 920,
        });
    }
    let total_cpu: usize = free_capacities.iter().map(|free| free.cpu).sum();
    // Pods that do not fit are skipped, so filling a cluster needs a demand above 100%.
    let mut remaining_demand = total_cpu * chance.choose(&[30, 60, 90, 120, 160, 250]) / 100;
    for app in 0.. {
        let cpu = chance.choose(&[50, 100, 250, 250, 500, 500, 1_000, 1_500, 3_000]);
        let memory = cpu * chance.choose(&[1, 2, 4]) + chance.below(64);
        let replicas = 1 + chance.below(6);
        for number in 0..replicas {
            let node_index = chance.below(free_capacities.len());
            let free = &mut free_capacities[node_index];
            if free.cpu >= cpu && free.memory >= memory {
                free.cpu -= cpu;
                free.memory -= memory;
                snapshot.add(objects::pod(
                    &format!("app-{app}"),
                    number,
                    &free.node,
                    cpu,
                    memory,
                ));
            }
        }
        if remaining_demand < cpu * replicas {
            break;
        }
        remaining_demand -= cpu * replicas;
    }
    snapshot
}

/// Generates a uniform cluster for benchmarks. Its nodes are about half full.
pub fn grid(nodes: usize, pods_per_node: usize, pools: usize) -> Snapshot {
    let chance = &mut SeededRng::from_seed(1);
    let machines = machines();
    let mut snapshot = Snapshot::empty();
    let names: Vec<String> = (0..pools)
        .map(|number| format!("pool-{number:02}"))
        .collect();
    for name in &names {
        snapshot.add_pool(name);
    }
    for number in 0..nodes {
        let node = format!("node-{number:04}");
        let machine = &machines[SIZES.len() + 1 + chance.below(2)];
        snapshot.objects.extend(objects::node(
            &node,
            &names[number % pools],
            machine,
            ZONES[number % ZONES.len()],
        ));
        for pod in 0..pods_per_node {
            let share = machine.cpu * 1_000 / pods_per_node;
            let cpu = share / 4 + chance.below(share / 2 + 1);
            let app = format!("app-{}", (number + pod) % (nodes / 2 + 1));
            snapshot.add(objects::pod(
                &app,
                number * pods_per_node + pod,
                &node,
                cpu,
                cpu * 2,
            ));
        }
    }
    snapshot
}
