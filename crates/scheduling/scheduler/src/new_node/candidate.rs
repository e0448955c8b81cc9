//! A simulated new node, to which pods are added one at a time.
//!
//! The node has no fixed instance type. Each pod narrows the types and labels to those that satisfy all pods so far
//! (Karpenter, `pkg/controllers/provisioning/scheduling/nodeclaim.go`).

mod devices;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::ids::NodeId;
use crate::model::expression::Expression;
use crate::model::offers::{OfferedType, Template};
use crate::model::requirement::{Requirement, Requirements};
use crate::model::shape::Shape;
use crate::model::{Cluster, Resource};
use crate::names::Name;
use devices::GrantedDevices;

pub(crate) use devices::ClaimingPod;

/// Returns a placeholder name for a new node. `launched` is the number of nodes launched before it.
pub fn host_name(launched: u32) -> Name {
    Name(Name::NONE.0 - 1 - launched)
}

/// A node that would be launched.
#[derive(Clone, Debug)]
pub struct NewNode {
    /// The index of the node's template.
    pub template: u32,
    pub requirements: Requirements,
    /// The possible instance types, as pairs of type index and DaemonSet overhead index.
    pub types: Vec<(u32, u32)>,
    /// The total resource requests of the node's pods.
    pub requests: Vec<i64>,
    /// Total requests up to these amounts fit on all of the `types`. Empty until the node has a pod.
    guaranteed: Vec<i64>,
    neighbors: Vec<Arc<Shape>>,
    /// The pods' volumes that need attaching, as (driver, volume). Only set by [`Self::attach`].
    attached: Vec<(Name, Name)>,
    /// The devices allocated to the pods, by DaemonSet overhead index. Empty until a pod claims a device.
    devices: Vec<(u32, Arc<GrantedDevices>)>,
    /// The placeholder for the node's name.
    pub(crate) name: Name,
}

/// The amount of a pool's limits that its new nodes use.
#[derive(Clone, Debug, Default)]
pub struct LimitUsage {
    pub(crate) nodes: i64,
    /// Indexed by resource. Empty if no node was launched.
    capacity: Vec<i64>,
}

impl LimitUsage {
    /// Adds a node. Like Karpenter, assumes its largest possible instance type (`scheduler.go`, `subtractMax`).
    pub(crate) fn add(&mut self, cluster: &Cluster, node: &NewNode) {
        self.nodes += 1;
        self.capacity.resize(cluster.resources.len(), 0);
        for (resource, taken) in self.capacity.iter_mut().enumerate() {
            let largest = node
                .types
                .iter()
                .map(|(type_id, _)| cluster.offers.types[*type_id as usize].capacity[resource])
                .max()
                .unwrap_or_default();
            *taken = taken.saturating_add(largest);
        }
    }

    /// Returns what remains of each resource limit of a pool.
    pub(crate) fn remaining(&self, template: &Template) -> impl Iterator<Item = (Resource, i64)> {
        template.limits.iter().map(|(resource, left)| {
            let taken = self.capacity.get(resource.0 as usize).copied();
            (*resource, left.saturating_sub(taken.unwrap_or_default()))
        })
    }
}

impl NewNode {
    /// Creates a pool's next node within the pool's limits. The `removed` nodes do not count toward the limits.
    /// Returns `None` if the limits allow no node.
    pub(crate) fn within_limits(
        cluster: &Cluster,
        template: u32,
        removed: &[NodeId],
        launched: &LimitUsage,
        name: Name,
    ) -> Option<Self> {
        let node_template = &cluster.offers.templates[template as usize];
        let removed_in_pool: Vec<NodeId> = removed
            .iter()
            .copied()
            .filter(|node| cluster.nodes[*node].pool == Some(node_template.pool))
            .collect();
        if let Some(nodes_left) = node_template.nodes_left
            && nodes_left + removed_in_pool.len() as i64 <= launched.nodes
        {
            return None;
        }

        let remaining_limits: Vec<(Resource, i64)> = launched
            .remaining(node_template)
            .map(|(resource, left)| {
                let freed = removed_in_pool
                    .iter()
                    .map(|node| cluster.capacity_of(*node)[resource.0 as usize]);
                (resource, freed.fold(left, i64::saturating_add))
            })
            .collect();

        let is_within = |(type_id, _): &&(u32, u32)| {
            let capacity = &cluster.offers.types[*type_id as usize].capacity;
            remaining_limits
                .iter()
                .all(|(resource, left)| capacity[resource.0 as usize] <= *left)
        };
        let types: Vec<(u32, u32)> = node_template
            .types
            .iter()
            .filter(is_within)
            .copied()
            .collect();
        if types.is_empty() {
            return None;
        }

        Some(Self::of_types(cluster, template, types, name))
    }

    /// Creates a pool's next node, ignoring the pool's limits.
    pub fn unlimited(cluster: &Cluster, template: u32, name: Name) -> Self {
        let types = cluster.offers.templates[template as usize].types.clone();
        Self::of_types(cluster, template, types, name)
    }

    fn of_types(cluster: &Cluster, template: u32, types: Vec<(u32, u32)>, name: Name) -> Self {
        let node_template = &cluster.offers.templates[template as usize];
        let mut requirements = node_template.requirements.clone();
        for key in cluster.host.iter().chain(&node_template.node_name_labels) {
            requirements.add(&cluster.names, *key, &Requirement::one_of(vec![name]));
        }

        Self {
            template,
            requirements,
            types,
            guaranteed: Vec::new(),
            requests: vec![0; cluster.resources.len()],
            neighbors: Vec::new(),
            attached: Vec::new(),
            devices: Vec::new(),
            name,
        }
    }

    /// Narrows the node's labels to match a term. Returns `None` if they cannot match.
    pub(crate) fn matching(&self, cluster: &Cluster, term: &[Expression]) -> Option<Self> {
        let names = &cluster.names;
        let required = cluster.offers.requirements(names, term);
        let is_well_known = |key| cluster.offers.well_known.contains(&key);
        if !self
            .requirements
            .is_compatible(names, &required, is_well_known)
        {
            return None;
        }

        let mut node = self.clone();
        node.requirements.add_all(names, &required);
        node.types.retain(|(type_id, _)| {
            cluster.offers.types[*type_id as usize].is_offered_for(cluster, &node.requirements)
        });
        (!node.types.is_empty()).then_some(node)
    }

    /// Returns the maximum remaining amount of each resource across the node's instance types.
    pub(crate) fn max_remaining(&self, cluster: &Cluster) -> Vec<i64> {
        let mut max = vec![0; self.requests.len()];
        for type_entry in &self.types {
            let allocatable = &cluster.offers.types[type_entry.0 as usize].allocatable;
            let overhead = self.daemon_overhead(cluster, *type_entry);
            for (resource, most) in max.iter_mut().enumerate() {
                let available = allocatable[resource].saturating_sub(overhead.requests[resource]);
                *most = (*most).max(available - self.requests[resource]);
            }
        }
        max
    }

    /// Returns whether all instance types are known to have these labels, and capacity for these total requests. That
    /// is true for most pods, and saves checking hundreds of types.
    pub(crate) fn all_types_suit(&self, labels: &Requirements, requests: &[i64]) -> bool {
        self.all_types_have(labels)
            && requests
                .iter()
                .zip(&self.guaranteed)
                .all(|(requested, free)| requested <= free)
    }

    /// Returns whether the instance types were already matched with these labels.
    pub(crate) fn all_types_have(&self, labels: &Requirements) -> bool {
        !self.guaranteed.is_empty() && *labels == self.requirements
    }

    /// Returns the shapes of the pods that can conflict with other pods, except DaemonSet and static pods.
    pub(crate) fn neighbors(&self) -> &[Arc<Shape>] {
        &self.neighbors
    }

    /// Returns a copy with one more pod. `requirements`, `types` and `requests` must already account for that pod.
    pub(crate) fn with_pod(
        &self,
        cluster: &Cluster,
        shape: &Arc<Shape>,
        requirements: Requirements,
        types: Vec<(u32, u32)>,
        requests: Vec<i64>,
    ) -> Self {
        let mut neighbors = self.neighbors.clone();
        if shape.can_conflict() {
            neighbors.push(Arc::clone(shape));
        }

        // A pod only removes instance types, so an equal number means the same types.
        let has_same_types = types.len() == self.types.len();
        let guaranteed = if has_same_types && !self.guaranteed.is_empty() {
            self.guaranteed.clone()
        } else {
            (0..requests.len())
                .map(|resource| self.least_available(cluster, &types, resource))
                .collect()
        };

        Self {
            requirements,
            types,
            requests,
            guaranteed,
            neighbors,
            attached: self.attached.clone(),
            devices: self.devices.clone(),
            ..*self
        }
    }

    /// Returns the smallest amount of a resource that any of these types has after its DaemonSet overhead.
    fn least_available(&self, cluster: &Cluster, types: &[(u32, u32)], resource: usize) -> i64 {
        let overheads = &cluster.offers.templates[self.template as usize].overheads;
        types
            .iter()
            .map(|&(type_id, overhead_id)| {
                let allocatable = cluster.offers.types[type_id as usize].allocatable[resource];
                allocatable.saturating_sub(overheads[overhead_id as usize].requests[resource])
            })
            .min()
            .unwrap_or(0)
    }

    /// Attaches a pod's volumes, and narrows the node to the instance types whose attachment limits allow them. Returns
    /// whether enough types remain.
    pub(crate) fn attach(&mut self, cluster: &Cluster, volumes: &[(Name, Name)]) -> bool {
        let pool = cluster.offers.templates[self.template as usize].pool;
        for volume in volumes {
            if self.attached.contains(volume) {
                continue;
            }
            self.attached.push(*volume);

            let (driver, _) = *volume;
            let count = self
                .attached
                .iter()
                .filter(|(other, _)| *other == driver)
                .count() as i32;
            self.types.retain(|(type_id, _)| {
                let instance_type = cluster.offers.types[*type_id as usize].name;
                cluster
                    .volumes
                    .new_node_limit(pool, instance_type, driver)
                    .is_none_or(|limit| count <= limit)
            });
        }
        self.has_enough_types(cluster)
    }

    fn has_enough_types(&self, cluster: &Cluster) -> bool {
        let types = self.types.iter().map(|(type_id, _)| *type_id);
        !self.types.is_empty() && satisfies_min_values(cluster, &self.requirements, &types)
    }
}

impl OfferedType {
    /// Returns whether the type is compatible with the requirements and has a matching offer.
    pub(crate) fn is_offered_for(&self, cluster: &Cluster, requirements: &Requirements) -> bool {
        self.requirements.intersects(&cluster.names, requirements)
            && self.offers_for(cluster, requirements).next().is_some()
    }
}

/// Returns whether the instance types provide as many distinct label values as each `minValues` requires.
pub(crate) fn satisfies_min_values(
    cluster: &Cluster,
    requirements: &Requirements,
    types: &(impl Iterator<Item = u32> + Clone),
) -> bool {
    unmet_min_values(cluster, requirements, types).is_none()
}

/// Explains why a NodePool can launch none of the known instance types, if its `minValues` is the cause.
pub fn too_few_known_types(cluster: &Cluster, template: &Template) -> Option<String> {
    let types = template.types.iter().map(|(type_id, _)| *type_id);
    let UnmetMinValues {
        key,
        required,
        known,
    } = unmet_min_values(cluster, &template.requirements, &types)?;

    let pool = cluster.pool_name(template.pool);
    let key = cluster.text(key);
    Some(format!(
        "NodePool {pool} requires {required} values of {key} (minValues), but the instance types that Belay knows \
         have only {known}"
    ))
}

/// A label that has fewer distinct values among the instance types than its `minValues` requires.
struct UnmetMinValues {
    key: Name,
    required: u32,
    known: usize,
}

/// Returns the first label whose `minValues` is not met.
fn unmet_min_values(
    cluster: &Cluster,
    requirements: &Requirements,
    types: &(impl Iterator<Item = u32> + Clone),
) -> Option<UnmetMinValues> {
    for (key, requirement) in requirements.iter() {
        let Some(required) = requirement.min_values else {
            continue;
        };

        let values: BTreeSet<Name> = types
            .clone()
            .filter_map(|type_id| cluster.offers.types[type_id as usize].requirements.get(key))
            .flat_map(Requirement::values)
            .copied()
            .filter(|value| requirement.allows(&cluster.names, *value))
            .collect();
        let known = values.len();
        if known < required as usize {
            return Some(UnmetMinValues {
                key,
                required,
                known,
            });
        }
    }
    None
}
