//! Pods that start with a node: DaemonSet pods and static pods.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use super::Selection;
use super::claims::ClaimName;
use super::shape::Shape;
use crate::names::{Name, Names};
use crate::node_set::NodeSet;

/// The component that creates the pod on each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub enum PodSource {
    /// A static pod, created by the kubelet.
    Static,
    /// A pod created by a DaemonSet.
    DaemonSet,
}

/// The next pod of a DaemonSet, or a static pod.
#[derive(Clone, Debug)]
pub struct Daemon {
    pub(crate) namespace: Name,
    /// The DaemonSet's name, or the static pod's name without the node suffix.
    pub(crate) name: Name,
    pub(crate) source: PodSource,
    pub(crate) shape: u32,
    pub(crate) priority: i32,
    /// The DaemonSet was not read, and is inferred from its pods.
    pub(crate) is_inferred: bool,
    /// The claim references, which are resolved into `claims`.
    pub(crate) claim_names: Box<[ClaimName]>,
    pub(crate) claims: Option<u32>,
}

impl Daemon {
    /// Returns `NAMESPACE/NAME`.
    pub(crate) fn full_name(&self, names: &Names) -> String {
        format!("{}/{}", names.text(self.namespace), names.text(self.name))
    }

    /// Returns the nodes that should run this DaemonSet (`pkg/controller/daemon`, `NodeShouldRunDaemonPod`).
    pub(crate) fn nodes(
        &self,
        names: &Names,
        shapes: &[Arc<Shape>],
        selection: &Selection,
    ) -> NodeSet {
        let shape = &shapes[self.shape as usize];
        let mut nodes = selection.by_affinity(names, shape);
        nodes.intersect_with(&selection.by_taints(names, &shape.tolerations, false));
        nodes
    }

    /// Returns whether the pod belongs to this DaemonSet.
    pub(crate) fn owns(&self, pod: &super::Pod) -> bool {
        pod.is_daemon() && (pod.namespace, pod.owner) == (self.namespace, self.name)
    }
}
