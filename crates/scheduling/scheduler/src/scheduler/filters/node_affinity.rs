//! Node selectors, node affinity and declared features (kube-scheduler's NodeAffinity and NodeDeclaredFeatures plugins).

use super::{Cycle, NewNodeError, PodRequirements};
use crate::ids::NodeId;
use crate::model::Cluster;
use crate::model::expression::Expression;
use crate::model::shape::{NodeTerm, Shape};
use crate::names::Name;
use crate::new_node::NewNode;
use crate::node_set::NodeSet;

/// A requirement that a node does not meet, and the node's value for its key.
type Mismatch<'a> = (&'a Expression, Option<Name>);

/// The maximum number of requirements in one message.
const MAX_SHOWN: usize = 3;

/// Applies the affinity that the DaemonSet controller gives a pod for its node. The level has applied the rest.
pub(super) fn narrow(cycle: &Cycle<'_>, open: &mut NodeSet) {
    if let Some(node) = cycle.info.only_on {
        open.retain_only(node);
    }
}

pub(super) fn passing(cycle: &Cycle<'_>) -> NodeSet {
    let mut selected = cycle.level.selected.clone();
    narrow(cycle, &mut selected);
    selected
}

pub(super) fn check_new_node(
    cluster: &Cluster,
    pod: &PodRequirements<'_>,
    node: &NewNode,
) -> Result<(), NewNodeError> {
    let is_known = |key| cluster.offers.well_known.contains(&key);
    let matches = node
        .requirements
        .is_compatible(&cluster.names, pod.requirements, is_known);
    if matches {
        Ok(())
    } else {
        Err(NewNodeError::NodeAffinity)
    }
}

/// Returns the node that comes closest to the pod's requirements: it fails the fewest, and lacks the fewest labels.
pub(super) fn example_node(cycle: &Cycle<'_>, nodes: &[NodeId]) -> Option<NodeId> {
    nodes
        .iter()
        .copied()
        .min_by_key(|node| count_mismatches(cycle.cluster, cycle.shape, *node))
}

/// Returns how many requirements a node fails, and for how many of those it lacks the label.
fn count_mismatches(cluster: &Cluster, shape: &Shape, node: NodeId) -> (usize, usize) {
    let by_selector = label_mismatches(cluster, &shape.node_selector, node);
    let by_affinity = closest_term(cluster, shape, node)
        .into_iter()
        .flat_map(|term| term_mismatches(cluster, term, node));

    let mut failed = 0;
    let mut missing = 0;
    for (_, value) in by_selector.chain(by_affinity) {
        failed += 1;
        missing += usize::from(value.is_none());
    }
    (failed, missing)
}

/// Explains why a node does not match, such as `nodeSelector disktype=SSD does not match: n1 has disktype=ssd`.
pub(super) fn explain(cycle: &Cycle<'_>, node: NodeId) -> String {
    let Cycle { cluster, shape, .. } = *cycle;
    if let Some(only_node) = cycle.info.only_on
        && only_node != node
    {
        return format!(
            "the DaemonSet pod can only run on {}",
            cluster.node_name(only_node)
        );
    }

    let node_name = cluster.node_name(node);
    for (feature, nodes) in &cluster.declared_features {
        if shape.required_features.contains(feature) && !nodes.contains(node) {
            return format!("{node_name} does not list {feature} in status.declaredFeatures");
        }
    }

    explain_labels(cluster, shape, node).unwrap_or_else(|| {
        format!("the pod's node selector or affinity does not match {node_name}")
    })
}

/// Describes the node selector or the node affinity term that a node does not match.
fn explain_labels(cluster: &Cluster, shape: &Shape, node: NodeId) -> Option<String> {
    let by_selector = label_mismatches(cluster, &shape.node_selector, node);
    if let Some(message) = describe(cluster, "nodeSelector", by_selector, node) {
        return Some(message);
    }

    let describe_term = |field: &str, term: &NodeTerm| {
        describe(cluster, field, term_mismatches(cluster, term, node), node)
    };
    if let Some(term) = closest_term(cluster, shape, node)
        && let Some(message) = describe_term("nodeAffinity", term)
    {
        return Some(message);
    }

    // A level can also enforce a preferred term, or accept only one of the required terms.
    if let Some(term) = shape.preferred_terms.first()
        && let Some(message) = describe_term("preferred nodeAffinity", term)
    {
        return Some(message);
    }
    let required = shape.required_terms.as_deref()?;
    required
        .iter()
        .find_map(|term| describe_term("nodeAffinity", term))
}

/// Returns the required node affinity term of which the node fails the fewest requirements.
fn closest_term<'a>(cluster: &'a Cluster, shape: &'a Shape, node: NodeId) -> Option<&'a NodeTerm> {
    let terms = shape.required_terms.as_deref()?;
    terms
        .iter()
        .filter(|term| !term.is_empty())
        .min_by_key(|term| term_mismatches(cluster, term, node).count())
}

fn label_mismatches<'a>(
    cluster: &'a Cluster,
    expressions: &'a [Expression],
    node: NodeId,
) -> impl Iterator<Item = Mismatch<'a>> {
    expressions
        .iter()
        .map(move |expression| (expression, cluster.nodes[node].label(expression.key)))
        .filter(move |(expression, value)| !expression.matches(&cluster.names, *value))
}

fn term_mismatches<'a>(
    cluster: &'a Cluster,
    term: &'a NodeTerm,
    node: NodeId,
) -> impl Iterator<Item = Mismatch<'a>> {
    let name = Some(cluster.nodes[node].name);
    let by_fields = term
        .fields
        .iter()
        .filter(move |field| !field.matches(&cluster.names, name))
        .map(move |field| (field, name));
    label_mismatches(cluster, &term.expressions, node).chain(by_fields)
}

/// Describes the first [`MAX_SHOWN`] mismatches of a field, or returns `None` if there are none.
fn describe<'a>(
    cluster: &Cluster,
    field: &str,
    mismatches: impl Iterator<Item = Mismatch<'a>>,
    node: NodeId,
) -> Option<String> {
    let mut required = Vec::new();
    let mut actual = Vec::new();
    for (expression, value) in mismatches.take(MAX_SHOWN) {
        let key = cluster.text(expression.key);
        required.push(expression.describe(&cluster.names));
        actual.push(match value {
            Some(value) => format!("{key}={}", cluster.text(value)),
            None => format!("no label {key}"),
        });
    }
    if required.is_empty() {
        return None;
    }

    Some(format!(
        "{field} {} does not match: {} has {}",
        required.join(", "),
        cluster.node_name(node),
        actual.join(" and ")
    ))
}
