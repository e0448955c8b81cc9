//! Nodes that Karpenter or kube-scheduler has nominated for pending pods.

use std::collections::HashMap;
use std::sync::Arc;

use jiff::Timestamp;

use super::Builder;
use super::source::NodeSource;
use crate::ids::{IdVec, NodeId};
use crate::model::{NOMINATION_WINDOW, Node};

impl Builder {
    /// Treats each pending pod with `status.nominatedNodeName` as running on that node, and marks the node as nominated.
    ///
    /// kube-scheduler reserves the pod's capacity there, and binds the pod without checking taints again
    /// (`pkg/scheduler/schedule_one.go`; `framework/runtime/framework.go`, `RunFilterPluginsWithNominatedPods`).
    pub(super) fn bind_nominated_pods(&mut self, nodes: &mut IdVec<NodeId, Node>) {
        for pod in &mut self.pods {
            if pod.is_gone
                || pod.eviction.is_terminating
                || pod.node.is_some()
                || !pod.nominated_node.is_some()
            {
                continue;
            }
            let Some(node) = nodes
                .iter_mut()
                .find(|node| node.name == pod.nominated_node && !node.is_deleting)
            else {
                continue;
            };
            Arc::make_mut(pod).node = node.name;
            let name = format!(
                "{}/{}",
                self.names.text(pod.namespace),
                self.names.text(pod.name)
            );
            // Report the first name, so that the result does not depend on the order of the pods.
            if node
                .nominated_for
                .is_none_or(|other| self.names.text(other) > name.as_str())
            {
                node.nominated_for = Some(self.names.intern(&name));
            }
        }
    }
}

/// Pod names, keyed by `node/NAME` or `nodeclaim/NAME` as in the Event (`scheduling/events.go`, `NominatePodEvent`).
pub(super) struct Nominations(HashMap<String, String>);

impl Nominations {
    pub(super) fn new(builder: &Builder, now: Timestamp) -> Self {
        let mut nominations = Vec::new();
        for event in builder
            .nominations
            .iter()
            .filter(|event| event.reason == "Nominated")
        {
            let pod = &event.involved_object;
            // An Event that arrives while the cluster is being read can be newer than `now`.
            let is_recent = event
                .last_timestamp
                .is_some_and(|timestamp| now.duration_since(timestamp).abs() < NOMINATION_WINDOW);
            if is_recent && builder.is_unbound(&pod.namespace, &pod.name) {
                let node_refs = event
                    .message
                    .split([' ', ','])
                    .filter(|word| word.contains('/'));
                nominations.extend(node_refs.map(|node_ref| {
                    (
                        node_ref.to_owned(),
                        format!("{}/{}", pod.namespace, pod.name),
                    )
                }));
            }
        }
        // Sort so that the result does not depend on the order of Events.
        nominations.sort_unstable();
        Self(nominations.into_iter().collect())
    }

    /// Returns the pod that the node is nominated for.
    pub(super) fn pod_for(&self, source: &NodeSource) -> Option<&String> {
        let by_node_claim = || {
            self.0.get(&format!(
                "nodeclaim/{}",
                source.claim.as_ref()?.metadata.name
            ))
        };
        self.0
            .get(&format!("node/{}", source.node.metadata.name))
            .or_else(by_node_claim)
    }
}
