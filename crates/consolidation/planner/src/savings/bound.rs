//! Computes an hourly cost that no cluster with the same pods is below.
//!
//! The bound includes the price of every worker node that is neither a candidate nor being deleted. It ignores
//! disruption budgets and placement rules, and assumes that a pod can be split across nodes.

use belay_packing::{Relaxation, Supply};
use belay_plan::PlanOptions;
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::shape::Shape;
use belay_scheduler::model::{Cluster, Node};
use belay_scheduler::node_set::NodeSet;

use crate::blockers::NodePartition;
use crate::candidate::{is_worker, movable_pods};

#[derive(Clone, Copy)]
pub(super) struct LowerBound {
    pub(super) per_hour: f64,
    /// Whether the bound includes the price of a worker node that is not a candidate.
    pub(super) keeps_blocked_nodes: bool,
}

/// Returns the bound for the known instance types. Worker nodes that cannot be removed are paid for, but their movable
/// pods can still move to other nodes.
pub(super) fn lower_bound(cluster: &Cluster, options: &PlanOptions) -> LowerBound {
    let nodes = NodePartition::of(cluster, options);
    let mut removable = cluster.selection.none();
    for candidate in nodes.candidates() {
        removable.insert(candidate.node);
    }

    let mut relaxation = Relaxation {
        demand: vec![0.0; cluster.resources.len()],
        offers: new_node_supplies(cluster),
        ..Relaxation::default()
    };
    for (id, node) in cluster.nodes.iter_enumerated() {
        if !is_worker(node) && !is_tolerated(cluster, node, &removable) {
            continue;
        }

        let supply = node_supply(cluster, id, &mut relaxation.demand);
        if removable.contains(id) || node.is_deleting {
            relaxation.optional.push(supply);
        } else {
            relaxation.required.push(supply);
        }
    }

    let keeps_blocked_nodes = nodes
        .excluded
        .iter()
        .map(|(id, _)| &cluster.nodes[*id])
        .any(|node| is_worker(node) && !node.is_deleting);
    LowerBound {
        per_hour: relaxation.lower_bound(),
        keeps_blocked_nodes,
    }
}

/// Returns whether any pod that could move off the `removable` nodes tolerates the taints of this node.
fn is_tolerated(cluster: &Cluster, node: &Node, removable: &NodeSet) -> bool {
    let tolerates = |shape: &Shape| {
        node.taints
            .iter()
            .filter(|taint| !taint.is_preference(&cluster.names))
            .all(|taint| taint.is_tolerated(&cluster.names, &shape.tolerations))
    };

    removable
        .iter()
        .flat_map(|id| movable_pods(cluster, &cluster.nodes[id]))
        .any(|pod| tolerates(cluster.shape(&cluster.pods[pod])))
}

/// Returns what an existing node offers, and adds the requests of a worker's movable pods to `demand`. A node that is
/// not a worker costs nothing, keeps its pods, and offers only its free capacity.
fn node_supply(cluster: &Cluster, id: NodeId, demand: &mut [f64]) -> Supply {
    let node = &cluster.nodes[id];
    let mut amounts: Vec<f64> = cluster
        .free_of(id)
        .iter()
        .map(|free| (*free).max(0) as f64)
        .collect();
    if !is_worker(node) {
        return Supply {
            price: 0.0,
            amounts,
        };
    }

    for pod in movable_pods(cluster, node) {
        for (resource, amount) in &cluster.shape(&cluster.pods[pod]).requests {
            amounts[usize::from(resource.0)] += *amount as f64;
            demand[usize::from(resource.0)] += *amount as f64;
        }
    }

    Supply {
        price: node.price.unwrap_or_default(),
        amounts,
    }
}

/// Returns what each priced instance type of each pool offers, after its DaemonSet overhead.
fn new_node_supplies(cluster: &Cluster) -> Vec<Supply> {
    let mut supplies = Vec::new();
    for template in &cluster.offers.templates {
        for (type_id, overhead) in &template.types {
            let instance_type = &cluster.offers.types[*type_id as usize];
            let Some(price) = instance_type.cheapest(cluster, &template.requirements) else {
                continue;
            };

            let amounts = instance_type
                .allocatable
                .iter()
                .zip(&template.overheads[*overhead as usize].requests)
                .map(|(allocatable, used)| allocatable.saturating_sub(*used).max(0) as f64)
                .collect();
            supplies.push(Supply { price, amounts });
        }
    }
    supplies
}
