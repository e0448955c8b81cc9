//! Finds the labels that a pod depends on and that a new node may not have.

use belay_messages::Reason;
use belay_messages::wording::abbreviated_list;

use crate::model::Cluster;
use crate::model::expression::Expression;
use crate::model::offers::{Template, VaryingLabel};
use crate::model::provider_labels::is_instance_type_label;
use crate::model::requirement::{Requirement, Requirements};
use crate::names::{Name, Names};
use crate::new_node::NewNode;
use crate::new_node::reference_node::is_zonal;
use crate::scheduler::filters::{Cycle, Filter};

/// A requirement in the form that `Requirement::to_operators` returns.
type Operators = Vec<(&'static str, Vec<String>)>;

/// A label because of which a pod is not placed on a template's new nodes.
#[derive(Clone, Copy, Debug)]
pub(super) struct LabelObstacle<'a> {
    pub(super) key: Name,
    /// The check that reads the label.
    pub(super) reason: Reason,
    /// The label's values on the pool's nodes. `None` if it is certain that a new node lacks the label.
    pub(super) varying: Option<&'a VaryingLabel>,
}

impl<'a> Cycle<'a> {
    /// Returns a label that the pod depends on and whose value on a new node is unpredictable, or a topology spread or
    /// pod affinity key that a new node lacks.
    pub(super) fn label_obstacle(&self, template: u32) -> Option<LabelObstacle<'a>> {
        let cluster = self.cluster;
        let template = &cluster.offers.templates[template as usize];

        for &group in &self.level.groups {
            let kind = cluster.topology.groups[group].kind;
            let key = cluster.topology.domains_of(group).key;
            let varying = template
                .varying_labels
                .iter()
                .find(|label| label.key == key);
            let is_obstacle = if kind.is_anti_affinity() {
                varying.is_some() && !self.state.counts(group).is_empty()
            } else {
                varying.is_some() || !is_defined(cluster, template, key)
            };
            if is_obstacle {
                return Some(LabelObstacle {
                    key,
                    reason: Filter::for_group(kind).reason(),
                    varying,
                });
            }
        }

        for label in &template.varying_labels {
            if let Some(reason) = self.check_that_divides(label) {
                return Some(LabelObstacle {
                    key: label.key,
                    reason,
                    varying: Some(label),
                });
            }
        }
        None
    }

    /// Returns the pod's check that accepts some of the label's values but not all, if there is one.
    fn check_that_divides(&self, label: &VaryingLabel) -> Option<Reason> {
        let names = &self.cluster.names;
        if let Some(required) = self.level.requirements.get(label.key)
            && requirement_divides(names, required, label)
        {
            return Some(Reason::NodeAffinity);
        }

        if let Some(volumes) = self.volumes
            && volumes
                .terms
                .iter()
                .any(|terms| terms_divide(names, terms, label))
        {
            return Some(Reason::VolumeAffinity);
        }

        let claims = self.state.claims_of(self.pod)?;
        let by_claims = self
            .state
            .allocated_reaches(claims)
            .any(|reach| terms_divide(names, &reach.terms, label));
        by_claims.then_some(Reason::Devices)
    }
}

fn requirement_divides(names: &Names, required: &Requirement, label: &VaryingLabel) -> bool {
    label.is_divided_by(|value| match value {
        Some(value) => required.allows(names, value),
        None => required.allows_missing(),
    })
}

fn terms_divide(names: &Names, terms: &[Box<[Expression]>], label: &VaryingLabel) -> bool {
    terms
        .iter()
        .flatten()
        .filter(|expression| expression.key == label.key)
        .any(|expression| label.is_divided_by(|value| expression.matches(names, value)))
}

/// Returns whether the template's requirements determine if a new node has a label. Karpenter launches no node for a
/// topology key that is neither well known nor in the NodePool (`pkg/scheduling/requirements.go`, `Compatible`).
fn is_defined(cluster: &Cluster, template: &Template, key: Name) -> bool {
    cluster.host == Some(key)
        || template.requirements.get(key).is_some()
        || template.node_name_labels.contains(&key)
        || cluster
            .offers
            .well_known
            .contains(&cluster.offers.normalize(key))
        || (!template.is_node_group && is_provider_label(cluster.text(key)))
}

/// Returns whether Karpenter's cloud provider probably sets a label, although no known instance type may have it.
pub(super) fn is_provider_label(key: &str) -> bool {
    is_zonal(key) || is_instance_type_label(key)
}

/// Returns each label whose requirement the node cannot meet, with a clause such as
/// `disk=ssd, but a new node would have disk=hdd`. The result is sorted by key.
pub(super) fn label_mismatches(
    cluster: &Cluster,
    node: &NewNode,
    required: &Requirements,
) -> Vec<(Name, String)> {
    let names = &cluster.names;
    let mut mismatches = Vec::new();
    for (key, requirement) in required.iter() {
        let Some(operators) = offered_instead(cluster, node, key, requirement) else {
            continue;
        };

        let is_node_name = node
            .requirements
            .get(key)
            .is_some_and(|offered| offered.values() == [node.name]);
        let offered = if is_node_name {
            "its own name in that label".to_owned()
        } else {
            describe(names.text(key), &operators)
        };
        let wanted = describe(names.text(key), &requirement.to_operators(names));
        mismatches.push((
            key,
            format!("{wanted}, but a new node would have {offered}"),
        ));
    }

    mismatches.sort_by_key(|(key, _)| names.text(*key));
    mismatches
}

/// Returns what a new node can have for a label, if that does not meet the requirement.
fn offered_instead(
    cluster: &Cluster,
    node: &NewNode,
    key: Name,
    requirement: &Requirement,
) -> Option<Operators> {
    let names = &cluster.names;
    let offers = &cluster.offers;
    let mut required = Requirements::default();
    required.add(names, key, requirement);

    let is_well_known = |key| offers.well_known.contains(&key);
    if !node
        .requirements
        .is_compatible(names, &required, is_well_known)
    {
        let operators = node
            .requirements
            .get(key)
            .map(|offered| offered.to_operators(names));
        return Some(operators.unwrap_or_default());
    }

    let type_labels = node
        .types
        .iter()
        .map(|(index, _)| &offers.types[*index as usize].requirements);
    let has_matching_type = type_labels
        .clone()
        .any(|labels| labels.intersects(names, &required));
    if node.types.is_empty() || has_matching_type {
        return None;
    }

    let mut values: Vec<&str> = type_labels
        .filter_map(|labels| labels.get(key))
        .filter(|offered| offered.is_listed())
        .flat_map(Requirement::values)
        .map(|value| names.text(*value))
        .collect();
    values.sort_unstable();
    values.dedup();
    Some(vec![(
        "In",
        values.into_iter().map(str::to_owned).collect(),
    )])
}

/// Formats the result of `Requirement::to_operators` like a label selector.
fn describe(key: &str, operators: &[(&'static str, Vec<String>)]) -> String {
    let mut parts = Vec::new();
    for (operator, values) in operators {
        match (*operator, values.as_slice()) {
            ("Exists", _) if operators.len() == 1 => parts.push(format!("label {key}")),
            ("Exists", _) | (_, []) => {}
            ("In", [value]) => parts.push(format!("{key}={value}")),
            _ => parts.push(format!("{key} {operator} ({})", abbreviated_list(values))),
        }
    }

    if parts.is_empty() {
        format!("no label {key}")
    } else {
        parts.join(" and ")
    }
}
