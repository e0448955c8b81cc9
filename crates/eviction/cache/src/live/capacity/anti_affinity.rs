//! Finds the topology domains that a replacement cannot use because of its anti-affinity to its workload's pods.

use std::collections::BTreeSet;

use belay_kube_rules::labels::HOSTNAME;
use belay_objects::{Expression, LabelSelector, PodTerm};
use kube::{Client, ResourceExt as _};

use super::{Exclusion, MAX_NODES, get_node};
use crate::live::placement::PodPlacement;
use belay_client::call::ApplyError;

/// For the topology key of each required anti-affinity term that [`selects_own_pods`] accepts, returns a `NotIn`
/// requirement with the domains of `own_nodes`. Omits a key that none of those nodes has. Returns nothing if
/// `own_nodes` has more than [`MAX_NODES`] nodes.
pub(super) async fn free_domains(
    client: &Client,
    namespace: &str,
    pod: &PodPlacement,
    own_nodes: &BTreeSet<String>,
) -> Result<Vec<Expression>, ApplyError> {
    let terms = &pod.spec.affinity.pod_anti_affinity.required;
    let keys: BTreeSet<&String> = terms
        .iter()
        .filter(|term| selects_own_pods(term, namespace, pod))
        .map(|term| &term.topology_key)
        .collect();
    if keys.is_empty() || own_nodes.len() > MAX_NODES {
        return Ok(Vec::new());
    }

    let mut node_labels = Vec::new();
    for name in own_nodes {
        if let Some(node) = get_node(client, name).await? {
            node_labels.push(node.metadata.labels);
        }
    }

    let requirements = keys.into_iter().map(|key| Expression {
        key: key.clone(),
        operator: "NotIn".to_owned(),
        values: node_labels
            .iter()
            .filter_map(|labels| labels.get(key).cloned())
            .collect(),
    });
    Ok(requirements
        .filter(|requirement| !requirement.values.is_empty())
        .collect())
}

/// Returns what would resolve the exclusion. Every new node has a new hostname.
pub(super) fn exclusion(free_domains: &[Expression]) -> Exclusion {
    if free_domains.iter().all(|domain| domain.key == HOSTNAME) {
        Exclusion::NeedsNewNode
    } else {
        Exclusion::NeedsNewDomain
    }
}

fn selects_own_pods(term: &PodTerm, namespace: &str, pod: &PodPlacement) -> bool {
    let includes_namespace = match &term.namespace_selector {
        None if term.namespaces.is_empty() => true,
        Some(selector) if *selector == LabelSelector::default() => true,
        _ => term.namespaces.iter().any(|listed| listed == namespace),
    };
    // These fields can exclude the held pod from the term, for example by its `pod-template-hash`.
    let is_narrowed = !term.match_label_keys.is_empty() || !term.mismatch_label_keys.is_empty();
    let selects_pod = term
        .label_selector
        .as_ref()
        .is_some_and(|selector| selector.matches(pod.labels()));

    includes_namespace && !is_narrowed && selects_pod
}
