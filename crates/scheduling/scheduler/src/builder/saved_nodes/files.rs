//! Collects the nodes of the files of `--node-template`, with their pods and devices.

use std::collections::BTreeMap;

use belay_kube_rules::taints::{REMOVING, UNSCHEDULABLE};
use belay_objects::{Node, Object, Options, Pod};

use crate::builder::source::NodeSource;
use crate::model::PoolKind;
use crate::new_node::DeviceObjects;

/// Nodes that were saved earlier. A node's ResourceSlices and pods can be in another file than the node.
#[derive(Debug, Default)]
pub struct SavedNodes {
    /// The nodes that can describe their group, by name.
    pub(super) nodes: BTreeMap<String, SavedNode>,
    /// The static and DaemonSet pods, by namespace and name.
    pub(super) pods: BTreeMap<(String, String), Pod>,
    pub(super) devices: DeviceObjects,
}

#[derive(Debug)]
pub(super) struct SavedNode {
    pub(super) node: Node,
    pub(super) pool: String,
    pub(super) file: String,
    /// The file has ResourceSlices, so it would have those of this node.
    pub(super) has_file_slices: bool,
}

impl SavedNode {
    pub(super) fn display_name(&self) -> String {
        format!("{} in {}", self.node.metadata.name, self.file)
    }
}

impl SavedNodes {
    /// Returns whether an object can describe a node.
    pub fn uses(object: &Object) -> bool {
        match object {
            Object::Pod(pod) => pod.eviction_state().controller.belongs_to_node(),
            Object::Node(_)
            | Object::ResourceSlice(_)
            | Object::ResourceClaim(_)
            | Object::DeviceClass(_) => true,
            _ => false,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Adds the objects of one file. Returns an error if `objects` is empty, if it has nodes and none can describe a
    /// group, or if a node's name is already used in another group.
    pub fn add_file(
        &mut self,
        file: &str,
        objects: Vec<Object>,
        options: &Options,
    ) -> Result<(), String> {
        if objects.is_empty() {
            return Err("the file has no Node, ResourceSlice or static pod".to_owned());
        }
        let has_file_slices = objects
            .iter()
            .any(|object| matches!(object, Object::ResourceSlice(_)));

        let mut first_problem = None;
        let mut has_template = false;
        for object in objects {
            let Object::Node(node) = object else {
                self.add_part(object);
                continue;
            };
            let source = NodeSource::from_node(*node);
            match described_group(&source, options) {
                Ok(pool) => {
                    self.add_node(SavedNode {
                        node: source.node,
                        pool,
                        file: file.to_owned(),
                        has_file_slices,
                    })?;
                    has_template = true;
                }
                Err(problem) => {
                    let name = &source.node.metadata.name;
                    first_problem.get_or_insert(format!("node {name} {problem}"));
                }
            }
        }

        match first_problem {
            Some(problem) if !has_template => {
                Err(format!("no node describes a node group: {problem}"))
            }
            _ => Ok(()),
        }
    }

    /// Adds a node, unless a newer node with its name was added before. Returns an error if a node in another group has
    /// that name.
    fn add_node(&mut self, mut saved: SavedNode) -> Result<(), String> {
        let name = saved.node.metadata.name.clone();
        if let Some(other) = self.nodes.get(&name) {
            if other.pool != saved.pool {
                return Err(format!(
                    "node {name} is in group {}, but in group {} in {}; give the nodes different names",
                    saved.pool, other.pool, other.file
                ));
            }
            if other.node.metadata.creation_timestamp > saved.node.metadata.creation_timestamp {
                return Ok(());
            }
        }

        let node = &mut saved.node;
        // The last node of a group is often saved while it is being removed.
        node.metadata.deletion_timestamp = None;
        node.spec.unschedulable = false;
        node.spec
            .taints
            .retain(|taint| !REMOVING.contains(&&*taint.key) && taint.key != UNSCHEDULABLE);
        self.nodes.insert(name, saved);
        Ok(())
    }

    /// Adds an object that describes a node's pods or devices.
    fn add_part(&mut self, object: Object) {
        let name = object.metadata().name.clone();
        let key = (object.metadata().namespace.clone(), name.clone());
        match object {
            Object::Pod(pod) => {
                self.pods.insert(key, *pod);
            }
            Object::ResourceSlice(slice) => {
                self.devices.slices.insert(name, *slice);
            }
            // Claims and their classes show the allocated devices that a driver has removed from its slices.
            Object::ResourceClaim(claim) => {
                self.devices.claims.insert(key, *claim);
            }
            Object::DeviceClass(class) => {
                self.devices.classes.insert(name, *class);
            }
            _ => {}
        }
    }
}

/// Returns the node's group, or why the node cannot describe one, as text that follows the node's name.
fn described_group(source: &NodeSource, options: &Options) -> Result<String, String> {
    if source.non_worker().is_some() {
        return Err("is not a worker; save a node of the empty group".to_owned());
    }
    let group = match source.pool(options) {
        Some((group, PoolKind::NodeGroup)) => group,
        Some((pool, PoolKind::NodePool)) => {
            return Err(format!(
                "belongs to Karpenter's NodePool {pool}; describe its nodes with --instance-types"
            ));
        }
        None => {
            let label = options
                .group_label
                .as_deref()
                .unwrap_or("of a known provider");
            return Err(format!(
                "has no group label {label}; pass --group-label with the label that identifies its group"
            ));
        }
    };

    // A template that was written manually has no conditions.
    let status = &source.node.status;
    if !status.conditions.is_empty() && !source.is_ready() {
        return Err("is not Ready; save a Ready node".to_owned());
    }
    if status.allocatable.is_empty() {
        return Err("has no status.allocatable; add its cpu, memory and pods".to_owned());
    }
    Ok(group)
}
