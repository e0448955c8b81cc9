//! Predicts the next node of a pool that is known only from its nodes: a copy of the newest, in any zone the pool uses.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::labels::HOSTNAME;

use super::host_name;
use super::predictor::{EmptyNode, NewNodeSpec, Predictor};
use super::reference_node::{ReferenceNode, is_zonal};
use super::varying_labels::without_optional;
use crate::ids::PoolId;
use crate::model::Node;
use crate::model::expression::{Expression, Labels, value_of};
use crate::model::offers::{Offer, OfferedType, Offers, Template};
use crate::model::requirement::{Requirement, Requirements};
use crate::names::{Name, Names};

impl Predictor<'_> {
    /// Builds a node group's template and adds one type per zone to `offers`. Returns `None` if the pool has no Node
    /// object.
    pub(super) fn node_group_template(
        &mut self,
        offers: &mut Offers,
        pool: PoolId,
    ) -> Option<Template> {
        let nodes = self.nodes;
        let host = self.names.intern(HOSTNAME);
        let reference = ReferenceNode::for_pool(self.names, nodes, pool)?;
        let node = &nodes[reference.node];
        let static_pods = self.static_pods(&reference);
        let machine = self.machine(Some(&reference), node.instance_type);
        let unnamed = self.names.intern("");
        let names = &*self.names;

        let taints = reference.taints(names, nodes);
        let mut template = Template::new(pool, Requirements::default(), taints);
        template.is_node_group = true;

        let varying = reference.varying_labels(names, nodes);
        let is_varying = |key: Name| varying.iter().any(|label| label.key == key);
        let new_name = host_name(0);
        let reference_labels =
            without_optional(&reference.labels(names, nodes, new_name), &varying);
        let allocatable = self.allocatable(&reference);

        // If the group's nodes lack a well-known label, so does the new node. An unlisted one would allow any value.
        let mut values_by_key: BTreeMap<Name, Vec<Name>> = offers
            .well_known
            .iter()
            .map(|key| (*key, Vec::new()))
            .collect();

        for zone_node in self.zone_references(pool, node) {
            let labels = in_zone(names, &reference_labels, &zone_node.labels);
            template.node_name_labels = keys_with_value(&labels, new_name);

            let mut requirements = Requirements::default();
            for &(key, value) in &labels {
                if value != new_name && !is_varying(key) {
                    requirements.add(names, key, &Requirement::one_of(vec![value]));
                    values_by_key.entry(key).or_default().push(value);
                }
            }

            let node_spec = NewNodeSpec {
                name: new_name,
                labels,
                taints: template.taints.clone(),
            };
            let empty = EmptyNode {
                allocatable: &allocatable,
                machine: machine.clone(),
                matches: &|names: &Names, term: &[Expression]| node_spec.matches(names, term),
            };
            let wanted = self.daemon_sets(&node_spec, Some(&reference));
            let overhead = self.place_daemons(&empty, &static_pods, &wanted);

            let type_id = offers.types.len() as u32;
            let overhead_id = template.overheads.len() as u32;
            template.types.push((type_id, overhead_id));
            template.overheads.push(overhead);
            offers.types.push(OfferedType {
                name: node.instance_type.unwrap_or(unnamed),
                requirements,
                capacity: self.capacities[reference.node].clone(),
                allocatable: allocatable.clone(),
                offers: vec![Offer {
                    requirements: Requirements::default(),
                    price: node.price,
                }],
            });
        }

        for label in &varying {
            values_by_key.insert(label.key, label.values.clone());
        }
        values_by_key.remove(&host);
        for (key, values) in values_by_key {
            let requirement = Requirement::one_of(values);
            template.requirements.add(names, key, &requirement);
        }
        template.varying_labels = varying;

        Some(template)
    }

    /// Returns a reference node for each zone of a pool, sorted by zone. Nodes without a zone are used only if the
    /// pool's reference node has none either, and are then the only ones.
    fn zone_references(&self, pool: PoolId, reference: &Node) -> Vec<&Node> {
        let names = &*self.names;
        let nodes = self.nodes;
        let pool_nodes = || {
            nodes
                .iter_enumerated()
                .filter(|(_, node)| node.pool == Some(pool))
        };
        let zones: BTreeSet<_> = pool_nodes()
            .filter(|(_, node)| node.zone.is_some() == reference.zone.is_some())
            .map(|(_, node)| (node.zone.map(|zone| names.text(zone)), node.zone))
            .collect();

        let mut references = Vec::new();
        for (_, zone) in zones {
            let in_zone = pool_nodes()
                .filter(|(_, node)| node.zone == zone)
                .map(|(id, _)| id);
            if let Some(selected) = ReferenceNode::select(names, nodes, in_zone) {
                references.push(&nodes[selected.node]);
            }
        }
        references
    }
}

impl NewNodeSpec {
    /// Returns whether the node's labels match all expressions of a term.
    pub(crate) fn matches(&self, names: &Names, term: &[Expression]) -> bool {
        term.iter()
            .all(|expression| expression.matches(names, value_of(&self.labels, expression.key)))
    }
}

fn keys_with_value(labels: &[(Name, Name)], wanted: Name) -> Vec<Name> {
    labels
        .iter()
        .filter(|(_, value)| *value == wanted)
        .map(|(key, _)| *key)
        .collect()
}

/// Returns the reference node's labels with the zone labels of another node.
fn in_zone(names: &Names, reference: &[(Name, Name)], other: &[(Name, Name)]) -> Labels {
    let mut labels = Labels::from(reference);
    for (key, value) in &mut labels {
        if is_zonal(names.text(*key))
            && let Some(zone_value) = value_of(other, *key)
        {
            *value = zone_value;
        }
    }
    labels
}
