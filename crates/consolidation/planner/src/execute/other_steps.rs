//! Applies the steps that are already running to the objects, so that another step does not rely on the same capacity.

use std::collections::{BTreeSet, HashMap};

use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_objects::{Annotations, Object};

/// The running steps, except for the step that is being chosen or validated.
#[derive(Clone, Debug, Default)]
pub struct OtherSteps {
    /// The names of their destinations and replacement nodes.
    pub reserved_nodes: BTreeSet<String>,
    /// The current and the planned node of each pod, by `NAMESPACE/NAME`.
    pub moves: HashMap<String, (String, String)>,
}

impl OtherSteps {
    /// Changes an object before it is added to a builder.
    ///
    /// A reserved node accepts no pods and is not a candidate, but uses no disruption budget. A pod that has not moved
    /// yet is treated as running on its planned node.
    pub fn apply(&self, object: &mut Object) {
        match object {
            Object::Node(node) if self.reserved_nodes.contains(&node.metadata.name) => {
                // Annotations reserve the node, because pods can tolerate a taint, and a change of the node's resources
                // would also change its instance type.
                for key in [Annotations::RESERVED, DO_NOT_DISRUPT] {
                    node.metadata
                        .annotations
                        .0
                        .insert(key.to_owned(), "true".to_owned());
                }
            }
            Object::Pod(pod) if !self.moves.is_empty() => {
                let name = format!("{}/{}", pod.metadata.namespace, pod.metadata.name);
                if let Some((from, to)) = self.moves.get(&name)
                    && *from == pod.spec.node_name
                {
                    pod.spec.node_name.clone_from(to);
                }
            }
            _ => {}
        }
    }
}
