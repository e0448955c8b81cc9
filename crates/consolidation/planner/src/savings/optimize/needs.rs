//! Converts a node that the optimizer planned into the requirements of a NodeClaim.

use belay_kube_rules::labels::{CAPACITY_TYPE, ZONE};
use belay_scheduler::ids::PodId;
use belay_scheduler::model::requirement::Requirements;
use belay_scheduler::model::{Cluster, Pod};
use belay_scheduler::names::Name;
use belay_scheduler::new_node::price::{Replacement, sort_by_price};
use belay_scheduler::new_node::{NewNode, host_name};
use belay_scheduler::scheduler::{PodRequirements, levels};

use crate::context::PlanContext;
use crate::savings::launch::MAX_TYPES;
use crate::{NodeClaimNeeds, node_claim, removal};

/// Returns the needs of a node with these pods. The planned instance type comes first. Unless a pod has volumes, it is
/// followed by alternatives that cost at most `max_price`. Returns `None` if Karpenter's rules do not allow the pods on
/// the planned type.
pub(super) fn for_node(
    context: &PlanContext<'_>,
    planned: &removal::NewNode,
    pods: &[PodId],
    max_price: f64,
) -> Option<NodeClaimNeeds> {
    let cluster = context.cluster;
    let planned_type = *planned.overheads.first()?;

    let mut node = NewNode::unlimited(cluster, planned.replacement.template, host_name(0));
    for (key, value) in planned.replacement.requirements.iter() {
        if is_pinned(cluster, key) {
            node.requirements.add(&cluster.names, key, value);
        }
    }
    for pod in pods {
        node = with_pod(cluster, &node, &cluster.pods[*pod], planned_type)?;
    }

    // Another instance type could have a lower limit for attached volumes.
    let has_volumes = pods.iter().any(|pod| cluster.pods[*pod].volumes.is_some());
    let mut types = Vec::new();
    if !has_volumes {
        for &other in &node.types {
            if other.0 != planned_type.0
                && is_alternative(cluster, &node, planned_type, other, max_price)
            {
                types.push(other.0);
            }
        }
    }
    sort_by_price(cluster, &node.requirements, &mut types);
    types.insert(0, planned_type.0);
    types.truncate(MAX_TYPES);

    let replacement = Replacement {
        requirements: node.requirements.clone(),
        types,
        ..planned.replacement.clone()
    };
    Some(node_claim::needs(context, &node, &replacement))
}

/// Returns whether the node must get the planned value of a label. The other labels depend on the instance type, and
/// only have to match the requirements of the pool and the pods.
fn is_pinned(cluster: &Cluster, key: Name) -> bool {
    [ZONE, CAPACITY_TYPE].contains(&cluster.text(key))
        || !cluster.offers.well_known.contains(&key)
        || cluster
            .topology
            .domains
            .iter()
            .any(|domains| domains.key == key)
}

/// Adds a pod with the first of its required node affinity terms that the planned type matches.
fn with_pod(
    cluster: &Cluster,
    node: &NewNode,
    pod: &Pod,
    planned_type: (u32, u32),
) -> Option<NewNode> {
    let volumes = pod.volumes.map_or(&[][..], |index| {
        cluster.volumes.by_pod[index as usize].terms.as_slice()
    });

    for level in levels(cluster, pod.shape, true) {
        let wanted = PodRequirements {
            shape: pod.shape,
            requirements: &level.strict,
            tolerates_prefer_no_schedule: true,
            volumes,
        };
        // The labels on which topology rules depend are already pinned.
        if let Ok(next) = wanted.add_to(cluster, node, |labels: &Requirements| Some(labels.clone()))
            && next.types.contains(&planned_type)
        {
            return Some(next);
        }
    }
    None
}

/// Returns whether a type has at least the planned type's free resources, uses no more of the pool's limits, and costs
/// at most `max_price` in every offer that the node could get.
fn is_alternative(
    cluster: &Cluster,
    node: &NewNode,
    planned: (u32, u32),
    other: (u32, u32),
    max_price: f64,
) -> bool {
    let types = &cluster.offers.types;
    let template = &cluster.offers.templates[node.template as usize];
    let free = |(id, overhead): (u32, u32), resource: usize| {
        let daemons = template.overheads[overhead as usize].requests[resource];
        types[id as usize].allocatable[resource].saturating_sub(daemons)
    };
    let is_as_large = (0..cluster.resources.len())
        .all(|resource| free(other, resource) >= free(planned, resource));
    if !is_as_large {
        return false;
    }

    let planned_type = &types[planned.0 as usize];
    let other_type = &types[other.0 as usize];
    let uses_no_more_of_limits = template
        .limits
        .iter()
        .map(|(resource, _)| usize::from(resource.0))
        .all(|resource| other_type.capacity[resource] <= planned_type.capacity[resource]);
    if !uses_no_more_of_limits {
        return false;
    }

    other_type
        .offers_for(cluster, &node.requirements)
        .all(|offer| offer.price.is_some_and(|price| price <= max_price))
}
