//! Runs all filters on a new node, in Karpenter's order (`pkg/controllers/provisioning/scheduling/nodeclaim.go`).

use std::sync::Arc;

use super::{Conflict, Cycle, Filter, NewNodeError, PodRequirements, resources, volumes};
use crate::model::Cluster;
use crate::model::requirement::Requirements;
use crate::model::shape::Shape;
use crate::new_node::{NewNode, satisfies_min_values};

impl Cycle<'_> {
    /// Returns a copy of a new node with the pod added.
    pub(in crate::scheduler) fn with_pod(&self, node: &NewNode) -> Result<NewNode, NewNodeError> {
        let mut node = self.with_pod_unreserved(node)?;
        for filter in Filter::ALL {
            filter.reserve_on_new_node(self, &mut node)?;
        }
        Ok(node)
    }

    /// Like [`Self::with_pod`], but reserves no attachments or devices.
    pub(in crate::scheduler) fn with_pod_unreserved(
        &self,
        node: &NewNode,
    ) -> Result<NewNode, NewNodeError> {
        if !self.level.allows_new_nodes {
            return Err(NewNodeError::NodeAffinity);
        }

        let volumes = self.state.volume_terms(self.pod);
        let pod = PodRequirements {
            shape: self.info.shape,
            requirements: &self.level.requirements,
            tolerates_prefer_no_schedule: self.level.tolerates_prefer_no_schedule,
            volumes: &volumes,
        };
        pod.add_to(self.cluster, node, |labels| self.narrow_labels(labels).ok())
    }
}

impl PodRequirements<'_> {
    /// Returns a copy of the node with this pod. `narrow` restricts the labels to satisfy the pod's topology groups.
    pub fn add_to(
        &self,
        cluster: &Cluster,
        node: &NewNode,
        narrow: impl Fn(&Requirements) -> Option<Requirements>,
    ) -> Result<NewNode, NewNodeError> {
        for filter in Filter::ALL {
            filter.check_new_node(cluster, self, node)?;
        }

        let names = &cluster.names;
        let is_well_known = |key| cluster.offers.well_known.contains(&key);
        let mut pod_labels = node.requirements.clone();
        pod_labels.add_all(names, self.requirements);

        let mut refusal = NewNodeError::VolumeAffinity;
        for volume_labels in volumes::alternatives(cluster, self.volumes) {
            if !pod_labels.is_compatible(names, &volume_labels, is_well_known) {
                continue;
            }
            let mut labels = pod_labels.clone();
            labels.add_all(names, &volume_labels);

            let Some(narrowed) = narrow(&labels) else {
                refusal = NewNodeError::Topology;
                continue;
            };
            match self.add_with_labels(cluster, node, narrowed) {
                Ok(node) => return Ok(node),
                Err(other) => refusal = other,
            }
        }
        Err(refusal)
    }

    /// Returns a copy of the node with the pod added. The copy retains the instance types that are offered with these
    /// labels, have enough capacity, and run no DaemonSet or static pod that conflicts with the pod.
    fn add_with_labels(
        &self,
        cluster: &Cluster,
        node: &NewNode,
        labels: Requirements,
    ) -> Result<NewNode, NewNodeError> {
        let shape = &cluster.shapes[self.shape as usize];
        let can_conflict = shape.can_conflict();
        if can_conflict && let Some(conflict) = conflict_with_every_type(cluster, node, shape) {
            return Err(NewNodeError::Conflict(conflict));
        }

        let requests = resources::total(&node.requests, shape);
        if !can_conflict && node.all_types_suit(&labels, &requests) {
            return Ok(node.with_pod(cluster, shape, labels, node.types.clone(), requests));
        }

        let overheads = &cluster.offers.templates[node.template as usize].overheads;
        let are_labels_checked = node.all_types_have(&labels);
        let is_suitable = |(type_index, overhead_index): &&(u32, u32)| {
            let instance_type = &cluster.offers.types[*type_index as usize];
            let daemons = &overheads[*overhead_index as usize];
            resources::fit_on_type(&requests, daemons, instance_type)
                && !(can_conflict && first_conflict(shape, &daemons.neighbors).is_some())
                && (are_labels_checked || instance_type.is_offered_for(cluster, &labels))
        };
        let types: Vec<(u32, u32)> = node.types.iter().filter(is_suitable).copied().collect();

        let type_indexes = types.iter().map(|(index, _)| *index);
        if types.is_empty() || !satisfies_min_values(cluster, &labels, &type_indexes) {
            return Err(NewNodeError::NoInstanceType);
        }
        Ok(node.with_pod(cluster, shape, labels, types, requests))
    }
}

/// Returns a conflict with one of the node's pods, or with a DaemonSet or static pod if each instance type has one.
fn conflict_with_every_type(cluster: &Cluster, node: &NewNode, shape: &Shape) -> Option<Conflict> {
    if let Some(conflict) = first_conflict(shape, node.neighbors()) {
        return Some(conflict);
    }

    let mut first = None;
    for instance_type in &node.types {
        let daemons = node.daemon_overhead(cluster, *instance_type);
        let conflict = first_conflict(shape, &daemons.neighbors)?;
        first.get_or_insert(conflict);
    }
    first
}

fn first_conflict(shape: &Shape, neighbors: &[Arc<Shape>]) -> Option<Conflict> {
    neighbors.iter().find_map(|other| {
        Filter::ALL
            .into_iter()
            .find_map(|filter| filter.conflict(shape, other))
    })
}
