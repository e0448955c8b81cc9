//! Nodes that Karpenter has promised to pending pods.

use std::collections::HashMap;

use jiff::Timestamp;

use super::Builder;
use super::source::Source;
use crate::cluster::NOMINATED_FOR;

/// Pods by `node/NAME` and `nodeclaim/NAME`, as Events write them (`scheduling/events.go`, `NominatePodEvent`).
pub(super) struct Nominations(HashMap<String, String>);

impl Nominations {
    pub(super) fn new(builder: &Builder, now: Timestamp) -> Self {
        let mut all = Vec::new();
        for event in builder.nominations.iter().filter(|event| event.reason == "Nominated") {
            let pod = &event.involved_object;
            // An Event may come while the cluster is being read.
            let is_recent = event.last_timestamp.is_some_and(|at| now.duration_since(at).abs() < NOMINATED_FOR);
            if is_recent && builder.is_unbound(&pod.namespace, &pod.name) {
                let places = event.message.split([' ', ',']).filter(|word| word.contains('/'));
                all.extend(places.map(|place| (place.to_owned(), format!("{}/{}", pod.namespace, pod.name))));
            }
        }
        // Of several pods the same one, whatever order the Events come in.
        all.sort_unstable();
        Self(all.into_iter().collect())
    }

    /// The pod to which a node is promised.
    pub(super) fn of(&self, source: &Source) -> Option<&String> {
        let of_claim = || self.0.get(&format!("nodeclaim/{}", source.claim.as_ref()?.metadata.name));
        self.0.get(&format!("node/{}", source.node.metadata.name)).or_else(of_claim)
    }
}
