//! Node selectors, node affinity and declared features (kube-scheduler's NodeAffinity and NodeDeclaredFeatures plugins).

use super::{Cycle, NewNodeError, PodRequirements};
use crate::ids::{NodeId, PodId};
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
pub(super) fn closest_node(cluster: &Cluster, pod: PodId, nodes: &[NodeId]) -> Option<NodeId> {
    let shape = cluster.shape(&cluster.pods[pod]);
    nodes.iter().copied().min_by_key(|&node| {
        let term = closest_term(cluster, shape, node);
        let by_term = term
            .into_iter()
            .flat_map(|term| term_mismatches(cluster, term, node));
        let all = label_mismatches(cluster, &shape.node_selector, node).chain(by_term);
        all.fold((0_usize, 0_usize), |(failed, missing), (_, value)| {
            (failed + 1, missing + usize::from(value.is_none()))
        })
    })
}

/// Explains why a node does not match, such as `nodeSelector disktype=SSD does not match: n1 has disktype=ssd`.
pub(super) fn explain(cluster: &Cluster, pod: PodId, node: NodeId) -> String {
    let pod = &cluster.pods[pod];
    if let Some(only_node) = pod.only_on.filter(|only_node| *only_node != node) {
        return format!(
            "the DaemonSet pod can only run on {}",
            cluster.node_name(only_node)
        );
    }
    let shape = cluster.shape(pod);
    let mut features = cluster.declared_features.iter();
    if let Some((feature, _)) = features.find(|&(feature, nodes)| {
        shape.required_features.contains(feature) && !nodes.contains(node)
    }) {
        return format!(
            "{} does not list {feature} in status.declaredFeatures",
            cluster.node_name(node)
        );
    }
    let by_term = |field: &str, term: &NodeTerm| {
        describe(cluster, field, term_mismatches(cluster, term, node), node)
    };
    let mut required = shape.required_terms.iter().flatten();
    describe(
        cluster,
        "nodeSelector",
        label_mismatches(cluster, &shape.node_selector, node),
        node,
    )
    .or_else(|| by_term("nodeAffinity", closest_term(cluster, shape, node)?))
    // Karpenter's rules also enforce a preferred term, and try the required terms one at a time.
    .or_else(|| by_term("preferred nodeAffinity", shape.preferred_terms.first()?))
    .or_else(|| required.find_map(|term| by_term("nodeAffinity", term)))
    .unwrap_or_else(|| {
        format!(
            "the pod's node selector or affinity does not match {}",
            cluster.node_name(node)
        )
    })
}

/// Returns the required node affinity term of which the node fails the fewest requirements.
fn closest_term<'a>(cluster: &'a Cluster, shape: &'a Shape, node: NodeId) -> Option<&'a NodeTerm> {
    let terms = shape
        .required_terms
        .iter()
        .flatten()
        .filter(|term| !term.is_empty());
    terms.min_by_key(|term| term_mismatches(cluster, term, node).count())
}

fn label_mismatches<'a>(
    cluster: &'a Cluster,
    expressions: &'a [Expression],
    node: NodeId,
) -> impl Iterator<Item = Mismatch<'a>> {
    let values = expressions
        .iter()
        .map(move |expression| (expression, cluster.nodes[node].label(expression.key)));
    values.filter(move |(expression, value)| !expression.matches(&cluster.names, *value))
}

fn term_mismatches<'a>(
    cluster: &'a Cluster,
    term: &'a NodeTerm,
    node: NodeId,
) -> impl Iterator<Item = Mismatch<'a>> {
    let name = Some(cluster.nodes[node].name);
    let fields = term
        .fields
        .iter()
        .filter(move |field| !field.matches(&cluster.names, name));
    label_mismatches(cluster, &term.expressions, node).chain(fields.map(move |field| (field, name)))
}

/// Returns `None` if there are no mismatches.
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
    let node = cluster.node_name(node);
    (!required.is_empty()).then(|| {
        format!(
            "{field} {} does not match: {node} has {}",
            required.join(", "),
            actual.join(" and ")
        )
    })
}
