//! Finds the labels that a pod depends on and that a new node may not have.

use belay_core::wording::abbreviated_list;
use belay_plan_types::Reason;

use crate::model::Cluster;
use crate::model::expression::Expression;
use crate::model::offers::{Template, VaryingLabel};
use crate::model::provider_labels::is_instance_type_label;
use crate::model::requirement::{Requirement, Requirements};
use crate::names::Name;
use crate::new_node::NewNode;
use crate::new_node::reference_node::is_zonal;
use crate::scheduler::filters::{Cycle, Filter};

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
    /// Returns a label that the pod depends on, and that a new node lacks or has with an unpredictable value.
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
        template.varying_labels.iter().find_map(|label| {
            Some(LabelObstacle {
                key: label.key,
                reason: self.selector_of(label)?,
                varying: Some(label),
            })
        })
    }

    /// Returns the pod's check that accepts some of the label's values but not all, if there is one.
    fn selector_of(&self, label: &VaryingLabel) -> Option<Reason> {
        let names = &self.cluster.names;
        let by_affinity = self
            .level
            .requirements
            .get(label.key)
            .is_some_and(|required| {
                label.is_divided_by(|value| {
                    value.map_or(required.allows_missing(), |value| {
                        required.allows(names, value)
                    })
                })
            });
        let divides = |terms: &[Box<[Expression]>]| {
            let mut expressions = terms
                .iter()
                .flatten()
                .filter(|expression| expression.key == label.key);
            expressions
                .any(|expression| label.is_divided_by(|value| expression.matches(names, value)))
        };
        let by_volumes = self
            .volumes
            .is_some_and(|volumes| volumes.terms.iter().any(|terms| divides(terms)));
        let by_claims = self.state.claiming(self.pod).is_some_and(|claiming| {
            let held = claiming
                .claims
                .shared()
                .filter_map(|(_, index)| claiming.states[index].held.as_ref());
            held.filter_map(|held| held.reach.as_ref())
                .any(|reach| divides(&reach.terms))
        });
        let checks = [
            (by_affinity, Reason::NodeAffinity),
            (by_volumes, Reason::VolumeAffinity),
            (by_claims, Reason::Devices),
        ];
        checks
            .into_iter()
            .find_map(|(applies, reason)| applies.then_some(reason))
    }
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

/// Returns each label for which no instance type of the node meets the requirement, with a clause such as
/// `disk=ssd, but a new node would have disk=hdd`. The result is sorted by key.
pub(super) fn label_mismatches(
    cluster: &Cluster,
    node: &NewNode,
    required: &Requirements,
) -> Vec<(Name, String)> {
    let names = &cluster.names;
    let offers = &cluster.offers;
    let types = || {
        node.types
            .iter()
            .map(|(index, _)| &offers.types[*index as usize].requirements)
    };
    let mismatches = required.iter().filter_map(|(key, requirement)| {
        let mut single = Requirements::default();
        single.add(names, key, requirement);
        let offered = if !node
            .requirements
            .is_compatible(names, &single, |key| offers.well_known.contains(&key))
        {
            node.requirements
                .get(key)
                .map(|offered| offered.to_operators(names))
                .unwrap_or_default()
        } else if node.types.is_empty() || types().any(|one| one.intersects(names, &single)) {
            return None;
        } else {
            let values = types()
                .filter_map(|one| one.get(key))
                .filter(|one| one.is_listed());
            let mut values: Vec<&str> = values
                .flat_map(Requirement::values)
                .map(|value| names.text(*value))
                .collect();
            values.sort_unstable();
            values.dedup();
            vec![("In", values.into_iter().map(str::to_owned).collect())]
        };
        let is_node_name = node
            .requirements
            .get(key)
            .is_some_and(|offered| offered.values() == [node.name]);
        let offered = if is_node_name {
            "its own name in that label".to_owned()
        } else {
            describe(names.text(key), &offered)
        };
        let required = describe(names.text(key), &requirement.to_operators(names));
        Some((
            key,
            format!("{required}, but a new node would have {offered}"),
        ))
    });
    let mut mismatches: Vec<(Name, String)> = mismatches.collect();
    mismatches.sort_by_key(|(key, _)| names.text(*key));
    mismatches
}

/// Formats the result of `Requirement::to_operators` like a label selector.
fn describe(key: &str, operators: &[(&'static str, Vec<String>)]) -> String {
    let parts =
        operators
            .iter()
            .filter_map(|(operator, values)| match (*operator, values.as_slice()) {
                ("Exists", _) => (operators.len() == 1).then(|| format!("label {key}")),
                (_, []) => None,
                ("In", [value]) => Some(format!("{key}={value}")),
                _ => Some(format!("{key} {operator} ({})", abbreviated_list(values))),
            });
    let parts: Vec<String> = parts.collect();
    if parts.is_empty() {
        format!("no label {key}")
    } else {
        parts.join(" and ")
    }
}
