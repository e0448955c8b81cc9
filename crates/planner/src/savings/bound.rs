//! Computes an hourly cost that no cluster with the same pods is below.
//!
//! The bound includes the price of every node that is not a candidate. It ignores disruption budgets and placement
//! rules, and assumes that a pod can be split across nodes.

use belay_packing::{Relaxation, Supply};
use belay_plan_types::PlanOptions;
use belay_simulate::ids::NodeId;
use belay_simulate::model::Cluster;
use belay_simulate::model::shape::Shape;

use crate::blockers::NodePartition;
use crate::candidate::is_worker;

#[derive(Clone, Copy)]
pub(super) struct LowerBound {
    pub(super) per_hour: f64,
    /// Whether the bound includes the price of a worker node that is not a candidate.
    pub(super) keeps_blocked_nodes: bool,
}

/// Returns the bound for the known instance types. Nodes that cannot be removed are paid for, but all movable pods can
/// move to any node.
pub(super) fn lower_bound(cluster: &Cluster, options: &PlanOptions) -> LowerBound {
    let nodes = NodePartition::of(cluster, options);
    let mut removable = cluster.selection.none();
    nodes
        .candidates()
        .for_each(|candidate| removable.insert(candidate.node));
    let movable = |node: NodeId| {
        let pods = cluster.nodes[node]
            .pods
            .iter()
            .map(|pod| &cluster.pods[*pod]);
        pods.filter(|pod| pod.is_movable)
            .map(|pod| cluster.shape(pod))
    };
    let mut relaxation = Relaxation {
        demand: vec![0.0; cluster.resources.len()],
        ..Relaxation::default()
    };
    let is_tolerated = |node: NodeId| {
        let taints = || {
            cluster.nodes[node]
                .taints
                .iter()
                .filter(|taint| !taint.is_preference(&cluster.names))
        };
        let tolerates = |shape: &Shape| {
            taints().all(|taint| taint.is_tolerated(&cluster.names, &shape.tolerations))
        };
        removable.iter().flat_map(movable).any(tolerates)
    };
    for (id, node) in cluster
        .nodes
        .iter_enumerated()
        .filter(|(id, node)| is_worker(node) || is_tolerated(*id))
    {
        let mut amounts: Vec<f64> = cluster
            .free_of(id)
            .iter()
            .map(|free| (*free).max(0) as f64)
            .collect();
        for (resource, amount) in movable(id)
            .flat_map(|shape| &shape.requests)
            .filter(|_| is_worker(node))
        {
            amounts[usize::from(resource.0)] += *amount as f64;
            relaxation.demand[usize::from(resource.0)] += *amount as f64;
        }
        let supply = Supply {
            price: node.price.filter(|_| is_worker(node)).unwrap_or_default(),
            amounts,
        };
        let is_optional = removable.contains(id) || node.is_deleting;
        if is_optional {
            &mut relaxation.optional
        } else {
            &mut relaxation.required
        }
        .push(supply);
    }
    for template in &cluster.offers.templates {
        relaxation
            .offers
            .extend(template.types.iter().filter_map(|(type_id, overhead)| {
                let instance_type = &cluster.offers.types[*type_id as usize];
                let amounts = instance_type
                    .allocatable
                    .iter()
                    .zip(&template.overheads[*overhead as usize].requests);
                let amounts = amounts
                    .map(|(allocatable, used)| allocatable.saturating_sub(*used).max(0) as f64)
                    .collect();
                Some(Supply {
                    price: instance_type.cheapest(cluster, &template.requirements)?,
                    amounts,
                })
            }));
    }
    let mut excluded = nodes.excluded.iter().map(|(id, _)| &cluster.nodes[*id]);
    let keeps_blocked_nodes = excluded.any(|node| is_worker(node) && !node.is_deleting);
    LowerBound {
        per_hour: relaxation.lower_bound(),
        keeps_blocked_nodes,
    }
}
