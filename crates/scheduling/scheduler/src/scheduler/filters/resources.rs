//! Resource requests (kube-scheduler's NodeResourcesFit plugin).

use std::cmp::Reverse;

use belay_objects::quantity::humanize;

use super::{Cycle, Explanation};
use crate::ids::NodeId;
use crate::model::Resource;
use crate::model::offers::OfferedType;
use crate::model::overhead::DaemonOverhead;
use crate::model::shape::Shape;
use crate::new_node::DaemonPod;
use crate::node_set::NodeSet;

/// A request that some nodes cannot satisfy.
#[derive(Clone, Copy)]
struct Shortage {
    resource: Resource,
    requested: i64,
    /// The number of nodes that have too little.
    node_count: usize,
    /// The one of those nodes that has the most.
    example: NodeId,
}

pub(super) fn passing(cycle: &Cycle<'_>) -> NodeSet {
    let cluster = cycle.cluster;
    let mut nodes = NodeSet::from_fn(cluster.nodes.len(), |node| {
        cycle.state.free().fits(node, &cycle.shape.requests)
    });
    nodes.subtract(&cluster.overcommitted);
    nodes
}

/// Returns the total requests of a new node's pods with one more pod.
pub(super) fn total(requests: &[i64], shape: &Shape) -> Vec<i64> {
    let mut totals = requests.to_vec();
    for (resource, amount) in &shape.requests {
        let total = &mut totals[usize::from(resource.0)];
        *total = total.saturating_add(*amount);
    }
    totals
}

/// Returns whether the total requests of a new node's pods fit on an instance type.
pub(super) fn fit_on_type(
    requests: &[i64],
    daemons: &DaemonOverhead,
    instance_type: &OfferedType,
) -> bool {
    requests
        .iter()
        .zip(&daemons.requests)
        .zip(&instance_type.allocatable)
        .all(|((requested, overhead), allocatable)| {
            requested.saturating_add(*overhead) <= *allocatable
        })
}

pub(super) fn explain_daemon(pod: &DaemonPod<'_>) -> Option<String> {
    for &(resource, amount) in &pod.shape.requests {
        let index = usize::from(resource.0);
        let available = pod.allocatable[index].saturating_sub(pod.earlier.requests[index]);
        if amount > available {
            let name = pod.names.text(pod.resources[index]);
            return Some(format!(
                "insufficient {name}: {} requested, {} available",
                humanize(name, amount),
                humanize(name, available)
            ));
        }
    }
    None
}

pub(super) fn explain(cycle: &Cycle<'_>, nodes: &[NodeId], node: NodeId) -> Explanation {
    match explain_shortages(cycle, nodes) {
        Some(message) => Explanation::Complete(message),
        None => Explanation::Example(explain_overcommitted(cycle, node)),
    }
}

/// Returns the node that comes closest to having the resource that most of `nodes` lack.
pub(super) fn example_node(cycle: &Cycle<'_>, nodes: &[NodeId]) -> Option<NodeId> {
    shortages(cycle, nodes)
        .first()
        .map(|shortage| shortage.example)
}

/// Describes every requested resource that any of `nodes` lacks. One clause can cover several resources that its
/// example node lacks.
fn explain_shortages(cycle: &Cycle<'_>, nodes: &[NodeId]) -> Option<String> {
    let mut remaining = shortages(cycle, nodes);
    if remaining.is_empty() {
        return None;
    }

    let mut clauses = Vec::new();
    while let Some(&first) = remaining.first() {
        // The pod limit has its own wording, so it shares a clause with no other resource.
        let is_pod_limit = first.resource == Resource::PODS;
        let shares_clause = |other: &Shortage| {
            (other.resource == Resource::PODS) == is_pod_limit
                && cycle.state.free().get(first.example, other.resource) < other.requested
        };
        let (described, others): (Vec<Shortage>, Vec<Shortage>) =
            remaining.into_iter().partition(shares_clause);

        clauses.push(if is_pod_limit {
            describe_pod_limit(cycle, first)
        } else {
            describe_shortages(cycle, first, &described)
        });
        remaining = others;
    }
    Some(clauses.join("; "))
}

/// Explains why a plan places no pod on a node, although the node has the resources that the pod requests.
fn explain_overcommitted(cycle: &Cycle<'_>, node: NodeId) -> String {
    let cluster = cycle.cluster;
    let names: Vec<&str> = cluster
        .resources
        .iter()
        .zip(cluster.free_of(node))
        .filter(|(_, free)| **free < 0)
        .map(|(name, _)| cluster.text(*name))
        .collect();

    format!(
        "{} accepts no pods, because it is overcommitted on {}",
        cluster.node_name(node),
        names.join(" and ")
    )
}

/// Returns the requests that some of `nodes` cannot satisfy, the most common first.
fn shortages(cycle: &Cycle<'_>, nodes: &[NodeId]) -> Vec<Shortage> {
    let mut shortages: Vec<Shortage> = cycle
        .shape
        .requests
        .iter()
        .filter_map(|&(resource, requested)| shortage(cycle, nodes, resource, requested))
        .collect();
    shortages.sort_by_key(|shortage| Reverse(shortage.node_count));
    shortages
}

/// Returns the shortage of one resource, or `None` if all of `nodes` have the requested amount free.
fn shortage(
    cycle: &Cycle<'_>,
    nodes: &[NodeId],
    resource: Resource,
    requested: i64,
) -> Option<Shortage> {
    let free = |node: NodeId| cycle.state.free().get(node, resource);
    let lacking = nodes.iter().copied().filter(|node| free(*node) < requested);

    // A node whose GPUs are in use is a better example than a node without GPUs.
    let has_resource = |node: NodeId| cycle.cluster.allocatables[node][usize::from(resource.0)] > 0;
    let example = lacking
        .clone()
        .max_by_key(|&node| (has_resource(node), free(node), Reverse(node)))?;

    Some(Shortage {
        resource,
        requested,
        node_count: lacking.count(),
        example,
    })
}

fn describe_pod_limit(cycle: &Cycle<'_>, shortage: Shortage) -> String {
    let node = shortage.example;
    let limit = cycle.cluster.allocatables[node][usize::from(Resource::PODS.0)];
    let used = limit.saturating_sub(cycle.state.free().get(node, Resource::PODS));

    let others = match shortage.node_count {
        1 => String::new(),
        count => format!(" ({count} nodes are at their limit)"),
    };
    format!(
        "too many pods: {} runs {} of at most {}{others}",
        cycle.cluster.node_name(node),
        humanize("pods", used),
        humanize("pods", limit)
    )
}

/// Describes `shortages` as they are on the example node of `first`. `shortages` must include `first`.
fn describe_shortages(cycle: &Cycle<'_>, first: Shortage, shortages: &[Shortage]) -> String {
    let cluster = cycle.cluster;
    let name_of = |resource: Resource| cluster.text(cluster.resources[usize::from(resource.0)]);
    // A single resource is named only once, with the request.
    let suffix = |resource: Resource| match shortages {
        [_] => String::new(),
        _ => format!(" {}", name_of(resource)),
    };

    let mut requested = Vec::new();
    let mut free = Vec::new();
    for shortage in shortages {
        let name = name_of(shortage.resource);
        let left = cycle.state.free().get(first.example, shortage.resource);
        requested.push(format!("{} {name}", humanize(name, shortage.requested)));
        free.push(humanize(name, left.max(0)) + &suffix(shortage.resource));
    }

    let others = match first.node_count {
        1 => String::new(),
        count => format!(" (the most{} among {count} nodes)", suffix(first.resource)),
    };
    let requested = requested.join(" and ");
    let free = free.join(" and ");
    format!(
        "the pod requests {requested}, but {} has only {free} free{others}",
        cluster.node_name(first.example)
    )
}
