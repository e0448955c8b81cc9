//! Finds the nodes that run etcd and the API servers.

use std::collections::BTreeSet;

use belay_core::eviction::Controller;
use belay_core::labels::CONTROL_PLANE;
use belay_forecast::ControlPlane;
use belay_objects::{Node, Pod};

/// The names of the nodes, by what they run.
#[derive(Default)]
pub(super) struct ControlPlanes {
    etcd_members: BTreeSet<String>,
    api_servers: BTreeSet<String>,
    labeled: BTreeSet<String>,
}

impl ControlPlanes {
    pub(super) fn add_node(&mut self, node: &Node) {
        if CONTROL_PLANE.iter().any(|key| node.metadata.label(key).is_some()) {
            self.labeled.insert(node.metadata.name.clone());
        }
    }

    /// The kubelet names a static pod `NAME-NODE`. kubeadm, OpenShift, RKE2 and Talos use these names.
    pub(super) fn add_pod(&mut self, pod: &Pod) {
        let node = &pod.spec.node_name;
        let members = match pod.metadata.name.strip_suffix(node.as_str()) {
            Some("etcd-") => &mut self.etcd_members,
            Some("kube-apiserver-") => &mut self.api_servers,
            _ => return,
        };
        if pod.metadata.pod_controller() == Controller::Kubelet {
            members.insert(node.clone());
        }
    }

    pub(super) fn finish(self) -> ControlPlane {
        // Talos and k3s run etcd outside of pods.
        let is_inferred = self.etcd_members.is_empty();
        let etcd_members = if is_inferred { self.labeled } else { self.etcd_members };
        ControlPlane {
            etcd_members: Vec::from_iter(etcd_members),
            api_servers: Vec::from_iter(self.api_servers),
            is_inferred,
        }
    }
}
