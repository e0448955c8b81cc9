//! Changes the pods of a workload, so that a forecast can try a fix. An unknown pod is not changed.

use std::sync::Arc;

use belay_objects::SpreadConstraint;

use super::Builder;
use super::pod::PodEntry;
use crate::model::claims::ClaimName;
use crate::names::Name;

impl Builder {
    /// Adds a copy of `pod` with the name `copy`. The copy has no node.
    pub fn add_replica(&mut self, namespace: &str, pod: &str, copy: &str) {
        let Some(index) = self.pod_index(namespace, pod) else {
            return;
        };

        let entry = PodEntry {
            name: self.names.intern(copy),
            ..recreated(&self.pods[index])
        };
        self.pod_indexes
            .insert((entry.namespace, entry.name), self.pods.len());
        self.pods.push(Arc::new(entry));
    }

    /// Replaces a pod with one that also has this spread constraint, and has no node.
    pub fn recreate_with_spread(
        &mut self,
        namespace: &str,
        pod: &str,
        constraint: &SpreadConstraint,
    ) {
        let Some(index) = self.pod_index(namespace, pod) else {
            return;
        };

        let old_shape = &self.shapes[self.pods[index].shape as usize];
        let shape = old_shape.with_spread(&mut self.names, constraint);
        self.pods[index] = Arc::new(PodEntry {
            shape: self.intern_shape(shape),
            ..recreated(&self.pods[index])
        });
    }

    /// Sets a pod's node.
    pub fn bind_pod(&mut self, namespace: &str, pod: &str, node: &str) {
        if let Some(index) = self.pod_index(namespace, pod) {
            Arc::make_mut(&mut self.pods[index]).node = self.names.intern(node);
        }
    }
}

/// Returns a pod as its controller would create it again: without a UID, a node and generated ResourceClaims.
fn recreated(pod: &PodEntry) -> PodEntry {
    let claim = |claim: &ClaimName| claim.for_replacement_pod().unwrap_or(*claim);
    PodEntry {
        uid: Name::NONE,
        node: Name::NONE,
        claim_names: pod.claim_names.iter().map(claim).collect(),
        ..pod.clone()
    }
}
