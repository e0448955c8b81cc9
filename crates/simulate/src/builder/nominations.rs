//! Nodes that Karpenter has nominated for pending pods.

use std::collections::HashMap;

use jiff::Timestamp;

use super::Builder;
use super::source::NodeSource;
use crate::cluster::NOMINATION_WINDOW;

/// Pod names, keyed by `node/NAME` or `nodeclaim/NAME` as in the Event (`scheduling/events.go`, `NominatePodEvent`).
pub(super) struct Nominations(HashMap<String, String>);

impl Nominations {
    pub(super) fn new(builder: &Builder, now: Timestamp) -> Self {
        let mut nominations = Vec::new();
        for event in builder.nominations.iter().filter(|event| event.reason == "Nominated") {
            let pod = &event.involved_object;
            // An Event that arrives while the cluster is being read can be newer than `now`.
            let is_recent =
                event.last_timestamp.is_some_and(|timestamp| now.duration_since(timestamp).abs() < NOMINATION_WINDOW);
            if is_recent && builder.is_unbound(&pod.namespace, &pod.name) {
                let node_refs = event.message.split([' ', ',']).filter(|word| word.contains('/'));
                nominations
                    .extend(node_refs.map(|node_ref| (node_ref.to_owned(), format!("{}/{}", pod.namespace, pod.name))));
            }
        }
        // Sort so that the result does not depend on the order of Events.
        nominations.sort_unstable();
        Self(nominations.into_iter().collect())
    }

    /// Returns the pod that the node is nominated for.
    pub(super) fn pod_for(&self, source: &NodeSource) -> Option<&String> {
        let by_node_claim = || self.0.get(&format!("nodeclaim/{}", source.claim.as_ref()?.metadata.name));
        self.0.get(&format!("node/{}", source.node.metadata.name)).or_else(by_node_claim)
    }
}
