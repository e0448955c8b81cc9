//! Builds the requirements of a replacement's NodeClaim
//! (Karpenter, `pkg/controllers/provisioning/scheduling/nodeclaimtemplate.go`).
//!
//! These features of Karpenter are not modeled:
//!
//! - The size and node class of a capacity reservation. A plan can include too many reserved nodes, whose launch fails.
//! - NodeOverlays. AWS chooses among a replacement's instance types by list price.
//! - `--scheduler-config`. The default filters apply, so a pod can land on another node or remain pending.
//! - `MIN_VALUES_POLICY=BestEffort`. `minValues` is always enforced.

use std::collections::BTreeMap;

use belay_kube_rules::labels::{
    CAPACITY_TYPE, HOSTNAME, INSTANCE_TYPE, KARPENTER_INITIALIZED, KARPENTER_REGISTERED, ZONE,
};
use belay_objects::Requirement;
use belay_objects::quantity::format_exact;
use belay_scheduler::ids::PoolId;
use belay_scheduler::model::provider_labels::well_known::{self, Source};
use belay_scheduler::model::{Cluster, Resource};
use belay_scheduler::names::Name;
use belay_scheduler::new_node::NewNode;
use belay_scheduler::new_node::price::Replacement;

use super::context::PlanContext;
use super::describe::replacement_report;

/// Labels that are used in the simulation, but that the API server rejects in a NodeClaim.
const ONLY_SIMULATED: [&str; 3] = [HOSTNAME, KARPENTER_REGISTERED, KARPENTER_INITIALIZED];

/// The annotation that makes Karpenter wait for the ResourceSlices of these drivers before it initializes the node.
const DRA_DRIVERS: &str = "karpenter.sh/requested-dra-drivers";

/// The fields that a NodeClaim needs in addition to its NodePool's template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeClaimNeeds {
    /// The requirements of the pool and the pods, limited to the priced instance types, zones and capacity types.
    pub requirements: Vec<Requirement>,
    /// `spec.resources.requests`.
    pub requests: BTreeMap<String, String>,
    /// A value for each required label that the provider does not set.
    pub labels: BTreeMap<String, String>,
    /// The annotations that Karpenter derives from the node's pods.
    pub annotations: BTreeMap<String, String>,
}

/// Returns what the NodeClaim of a simulated new node must specify.
pub(super) fn needs(
    context: &PlanContext<'_>,
    node: &NewNode,
    replacement: &Replacement,
) -> NodeClaimNeeds {
    let cluster = context.cluster;
    let template = &cluster.offers.templates[replacement.template as usize];

    let mut requirements = priced_requirements(context, replacement);
    let mut labels = BTreeMap::new();
    for (name, requirement) in replacement.requirements.iter() {
        let key = cluster.text(name);
        let is_omitted = ONLY_SIMULATED.contains(&key) || is_inferred(cluster, template.pool, key);
        if is_omitted || requirements.iter().any(|known| known.key == key) {
            continue;
        }

        for (operator, values) in requirement.to_operators(&cluster.names) {
            requirements.push(Requirement {
                key: key.to_owned(),
                operator: operator.to_owned(),
                values,
                min_values: requirement.min_values,
            });
        }

        // A NodeClaim that lacks a label of its NodePool's requirements can drift. A pod's `NotIn` needs no label.
        let needs_value =
            template.requirements.get(name).is_some() || !requirement.allows_missing();
        if needs_value
            && !is_set_at_launch(cluster, name)
            && let Some(value) = requirement.any_value(&cluster.names)
        {
            labels.insert(key.to_owned(), value);
        }
    }
    requirements.sort_by(|one, other| one.key.cmp(&other.key));

    let mut annotations = BTreeMap::new();
    let drivers = Vec::from_iter(node.dra_drivers(cluster, &replacement.types));
    if !drivers.is_empty() {
        annotations.insert(DRA_DRIVERS.to_owned(), drivers.join(","));
    }

    NodeClaimNeeds {
        requirements,
        requests: requests(cluster, node, replacement),
        labels,
        annotations,
    }
}

/// Returns the requirements that limit a NodeClaim to the priced instance types, zones and capacity types.
fn priced_requirements(context: &PlanContext<'_>, replacement: &Replacement) -> Vec<Requirement> {
    let report = replacement_report(context, replacement);
    let priced = [
        (INSTANCE_TYPE, report.instance_types),
        (ZONE, report.zones),
        (CAPACITY_TYPE, report.capacity_types),
    ];

    let mut requirements = Vec::new();
    for (key, values) in priced {
        if values.is_empty() {
            continue;
        }
        let min_values = context
            .cluster
            .names
            .find(key)
            .and_then(|key| replacement.requirements.get(key)?.min_values);
        requirements.push(Requirement {
            min_values,
            ..Requirement::one_of(key, values)
        });
    }
    requirements
}

/// Returns whether Karpenter or the provider sets a label. A value chosen by Belay would override the real one.
fn is_set_at_launch(cluster: &Cluster, key: Name) -> bool {
    cluster.offers.well_known.contains(&key)
        || cluster.offers.normalized.contains_key(&key)
        || well_known::source(cluster.text(key)).is_some()
}

/// Returns whether a label's value was inferred from the pool's nodes, and no requirement could change it.
fn is_inferred(cluster: &Cluster, pool: PoolId, key: &str) -> bool {
    let mut listed = cluster.pools[pool]
        .object
        .iter()
        .flat_map(|object| &object.spec.template.spec.requirements);
    well_known::source(key) == Some(Source::NodeClass)
        && listed.all(|requirement| requirement.key != key)
}

/// Returns the pods' requests, plus the smallest DaemonSet overhead of any of the instance types.
fn requests(
    cluster: &Cluster,
    node: &NewNode,
    replacement: &Replacement,
) -> BTreeMap<String, String> {
    let overheads = &cluster.offers.templates[node.template as usize].overheads;

    let mut requests = BTreeMap::new();
    for (resource, requested) in node.requests.iter().enumerate() {
        // Karpenter waits until the node reports each requested resource. A node does not report a resource that it
        // provides through a DeviceClass.
        if cluster
            .devices
            .class_backed
            .contains(&Resource(resource as u16))
        {
            continue;
        }

        let smallest_overhead = node
            .types
            .iter()
            .filter(|(type_id, _)| replacement.types.contains(type_id))
            .map(|(_, overhead_id)| overheads[*overhead_id as usize].requests[resource])
            .min();
        let Some(overhead) = smallest_overhead else {
            continue;
        };

        let amount = requested.saturating_add(overhead);
        if amount > 0 {
            let name = cluster.text(cluster.resources[resource]);
            requests.insert(name.to_owned(), format_exact(name, amount));
        }
    }
    requests
}
