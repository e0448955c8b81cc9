//! Pods that come with a node: those of DaemonSets, and static ones.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use super::Selection;
use super::claims::ClaimName;
use super::shape::Shape;
use crate::names::{Name, Names};
use crate::node_set::NodeSet;

/// Who puts a pod on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub enum PodSource {
    /// The kubelet.
    Static,
    /// A DaemonSet.
    DaemonSet,
}

/// The next pod of a DaemonSet, or a static pod.
#[derive(Clone, Debug)]
pub(crate) struct Daemon {
    pub(crate) namespace: Name,
    /// That of the DaemonSet, or of the static pod without its node's.
    pub(crate) name: Name,
    pub(crate) source: PodSource,
    pub(crate) shape: u32,
    pub(crate) priority: i32,
    /// The DaemonSet was not read: only its pods tell of it.
    pub(crate) is_inferred: bool,
    /// Its claims, until they are known by their number.
    pub(crate) claim_names: Box<[ClaimName]>,
    pub(crate) claims: Option<u32>,
}

impl Daemon {
    /// `NAMESPACE/NAME`.
    pub(crate) fn full_name(&self, names: &Names) -> String {
        format!("{}/{}", names.text(self.namespace), names.text(self.name))
    }

    /// The nodes on which its DaemonSet wants a pod (`pkg/controller/daemon`, `NodeShouldRunDaemonPod`).
    pub(crate) fn nodes(&self, names: &Names, shapes: &[Arc<Shape>], selection: &Selection) -> NodeSet {
        let shape = &shapes[self.shape as usize];
        let mut nodes = selection.by_affinity(names, shape);
        nodes.keep(&selection.by_taints(names, &shape.tolerations, false));
        nodes
    }

    /// The pod is one of its DaemonSet.
    pub(crate) fn owns(&self, pod: &super::Pod) -> bool {
        pod.is_daemon() && (pod.namespace, pod.owner) == (self.namespace, self.name)
    }
}
