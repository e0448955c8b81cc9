//! Builds the requirements of a replacement's NodeClaim
//! (Karpenter, `pkg/controllers/provisioning/scheduling/nodeclaimtemplate.go`).

use std::collections::BTreeMap;

use belay_core::labels::{CAPACITY_TYPE, HOSTNAME, INSTANCE_TYPE, ZONE};

use super::PlanContext;
use super::describe::replacement_report;
use crate::cluster::{Cluster, Resource};
use crate::fresh::NewNode;
use crate::fresh::price::Replacement;
use crate::objects::Requirement;
use crate::quantity::format_exact;

/// Labels that are used in the simulation, but that the API server rejects in a NodeClaim.
const ONLY_SIMULATED: [&str; 3] = [HOSTNAME, "karpenter.sh/registered", "karpenter.sh/initialized"];

/// Domains of labels that the cloud provider sets. A value chosen by Belay would override the real one.
const PROVIDER_DOMAINS: [&str; 5] = ["kubernetes.io", "k8s.io", "k8s.aws", "azure.com", "karpenter.sh"];

/// The subdomain that is reserved for administrators' labels (Kubernetes, admission plugin `NodeRestriction`).
const ADMINISTRATOR_DOMAIN: &str = "node-restriction.kubernetes.io";

/// The fields that a NodeClaim needs in addition to its NodePool's template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeClaimNeeds {
    /// The requirements of the pool and the pods, limited to the priced instance types, zones and capacity types.
    pub requirements: Vec<Requirement>,
    /// `spec.resources.requests`.
    pub requests: BTreeMap<String, String>,
    /// A value for each required label that the provider does not set.
    pub labels: BTreeMap<String, String>,
}

pub(super) fn needs(context: &PlanContext<'_>, node: &NewNode, replacement: &Replacement) -> NodeClaimNeeds {
    let cluster = context.cluster;
    let report = replacement_report(context, replacement);
    let priced = [(INSTANCE_TYPE, report.instance_types), (ZONE, report.zones), (CAPACITY_TYPE, report.capacity_types)];
    let (mut requirements, mut labels) = (Vec::new(), BTreeMap::new());
    for (key, values) in priced.into_iter().filter(|(_, values)| !values.is_empty()) {
        let min_values = cluster.names.find(key).and_then(|key| replacement.requirements.get(key)?.min_values);
        requirements.push(Requirement { min_values, ..Requirement::one_of(key, values) });
    }
    for (name, requirement) in replacement.requirements.iter() {
        let key = cluster.text(name);
        if ONLY_SIMULATED.contains(&key) || requirements.iter().any(|known| known.key == key) {
            continue;
        }
        requirements.extend(requirement.to_operators(&cluster.names).into_iter().map(|(operator, values)| {
            Requirement {
                key: key.to_owned(),
                operator: operator.to_owned(),
                values,
                min_values: requirement.min_values,
            }
        }));
        if !cluster.offers.well_known.contains(&name) && !is_provider_label(key) {
            labels.extend(requirement.any_value(&cluster.names).map(|value| (key.to_owned(), value)));
        }
    }
    requirements.sort_by(|one, other| one.key.cmp(&other.key));
    NodeClaimNeeds { requirements, requests: requests(cluster, node, replacement), labels }
}

fn is_provider_label(key: &str) -> bool {
    let Some((domain, _)) = key.split_once('/') else { return false };
    let is_below =
        |parent: &&str| domain.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    !is_below(&ADMINISTRATOR_DOMAIN) && (domain.starts_with("karpenter.") || PROVIDER_DOMAINS.iter().any(is_below))
}

/// Returns the pods' requests, plus the smallest DaemonSet overhead of any of the instance types.
fn requests(cluster: &Cluster, node: &NewNode, replacement: &Replacement) -> BTreeMap<String, String> {
    let overheads = &cluster.offers.templates[node.template as usize].overheads;
    let amount = |(resource, requested): (usize, &i64)| {
        // Karpenter waits until the node reports each requested resource. A node never reports one that a DeviceClass backs.
        let is_reported = !cluster.devices.class_backed.contains(&Resource(resource as u16));
        let types = node.types.iter().filter(|(type_id, _)| replacement.types.contains(type_id));
        let daemons = types.map(|(_, overhead_id)| overheads[*overhead_id as usize].requests[resource]).min();
        let (name, amount) = (cluster.text(cluster.resources[resource]), requested.saturating_add(daemons?));
        (amount > 0 && is_reported).then(|| (name.to_owned(), format_exact(name, amount)))
    };
    node.requests.iter().enumerate().filter_map(amount).collect()
}
