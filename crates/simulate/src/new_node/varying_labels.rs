//! Finds the labels that a new node does not get from its reference node, because the pool's nodes differ in them.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::labels::{CAPACITY_TYPE, HOSTNAME};

use super::reference_node::{ReferenceNode, is_job_label, is_zonal};
use crate::ids::{IdVec, NodeId};
use crate::model::Node;
use crate::model::expression::Labels;
use crate::model::offers::VaryingLabel;
use crate::names::{Name, Names};

impl ReferenceNode {
    /// Returns the labels that differ between the peers of the reference node's instance type, sorted by key.
    ///
    /// Omits the labels that contain the node's name, and the zone and capacity type, which the autoscaler chooses.
    pub(crate) fn varying_labels(
        &self,
        names: &Names,
        nodes: &IdVec<NodeId, Node>,
    ) -> Vec<VaryingLabel> {
        let reference = &nodes[self.node];
        let peers = self.peers.iter().map(|peer| &nodes[*peer]);
        // A starting node may lack a label only because it is added later.
        let mut started = 0;
        let mut seen: BTreeMap<Name, (BTreeSet<Name>, usize)> = BTreeMap::new();
        for peer in peers.filter(|peer| peer.instance_type == reference.instance_type) {
            started += usize::from(!peer.is_starting);
            for (key, value) in &peer.labels {
                let (values, count) = seen.entry(*key).or_default();
                values.insert(*value);
                *count += usize::from(!peer.is_starting);
            }
        }
        let varying = seen.into_iter().filter_map(|(key, (values, count))| {
            let text = names.text(key);
            let is_predictable = [HOSTNAME, CAPACITY_TYPE].contains(&text)
                || is_zonal(text)
                || reference.label(key) == Some(reference.name);
            let is_optional = count < started || is_job_label(text);
            (!is_predictable && (is_optional || values.len() > 1)).then(|| VaryingLabel {
                key,
                values: values.into_iter().collect(),
                is_optional,
            })
        });
        let mut varying: Vec<VaryingLabel> = varying.collect();
        varying.sort_by_key(|label| names.text(label.key));
        varying
    }
}

/// Removes the labels that only some nodes have. The other varying labels keep the reference node's value, so that a
/// new node has capacity for the DaemonSet that selects its value.
pub(crate) fn without_optional(labels: &[(Name, Name)], varying: &[VaryingLabel]) -> Labels {
    let is_optional = |key: Name| {
        varying
            .iter()
            .any(|label| label.key == key && label.is_optional)
    };
    labels
        .iter()
        .copied()
        .filter(|(key, _)| !is_optional(*key))
        .collect()
}
