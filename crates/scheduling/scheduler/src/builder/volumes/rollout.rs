//! Binds the claims of a rollout's pods, so that a later drain or outage cannot move their volumes.

use belay_kube_rules::labels::{HOSTNAME, ZONE};
use belay_objects::{
    ClaimRef, CsiVolume, Expression, Meta, NodeSelector, NodeTerm, Object, OpaqueVolumeSource,
    PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec, Pod,
};

use super::attachments::driver_of_class;
use super::storage::{Storage, is_for_many_nodes};
use crate::builder::pod::volume_claim_names;

impl Storage {
    /// Binds the unbound claims of a pod that is placed on `node`. Returns those claims and their new volumes.
    pub(in crate::builder) fn bind_claims(
        &mut self,
        pod: &Pod,
        node: Option<&Meta>,
    ) -> Vec<Object> {
        let mut objects = Vec::new();
        for name in volume_claim_names(&pod.metadata, &pod.spec) {
            let key = format!("{}/{name}", pod.metadata.namespace);
            let mut claim = match self.claims.get(&key) {
                Some(claim) if !self.is_bound(claim) => claim.clone(),
                _ => continue,
            };

            claim.spec.storage_class_name = Some(self.class_of(&claim).to_owned());
            if claim.spec.volume_name.is_empty() {
                let volume = self.new_volume(&claim, node);
                claim.spec.volume_name.clone_from(&volume.metadata.name);
                objects.push(volume.into());
            }
            "Bound".clone_into(&mut claim.status.phase);

            objects.push(claim.clone().into());
            self.claims.insert(key, claim);
        }
        objects
    }

    /// Returns a volume for a claim on `node`, with the topology keys of another volume of its class. If the class has
    /// no volume, the new one is local if the provisioner's name contains `local`, and otherwise zonal unless several
    /// nodes can mount it.
    fn new_volume(&self, claim: &PersistentVolumeClaim, node: Option<&Meta>) -> PersistentVolume {
        let class = self.class_of(claim);
        let meta = &claim.metadata;
        let name = format!("new-{}.{}", meta.name, meta.namespace);

        let sibling = self
            .volumes
            .values()
            .filter(|volume| volume.spec.storage_class_name == class)
            .min_by_key(|volume| &volume.metadata.name);
        let driver = self.classes.get(class).map_or("", driver_of_class);
        let mut spec = PersistentVolumeSpec::default();
        let mut topology_keys = Vec::new();
        if let Some(sibling) = sibling {
            spec = sibling.spec.clone();
            topology_keys = topology_keys_of(sibling);
        } else if driver.contains("local") {
            spec.local = Some(OpaqueVolumeSource {});
            topology_keys.push(HOSTNAME);
        } else {
            spec.csi = Some(CsiVolume {
                driver: driver.to_owned(),
                volume_handle: name.clone(),
            });
            if !is_for_many_nodes(claim) {
                topology_keys.push(ZONE);
            }
        }

        spec.node_affinity.required = node.and_then(|node| same_topology(node, &topology_keys));
        class.clone_into(&mut spec.storage_class_name);
        spec.claim_ref = Some(ClaimRef {
            namespace: meta.namespace.clone(),
            name: meta.name.clone(),
            uid: meta.uid.clone(),
        });

        PersistentVolume {
            metadata: Meta {
                name,
                ..Meta::default()
            },
            spec,
            ..PersistentVolume::default()
        }
    }
}

/// Returns a selector for the values that `node` has for these labels, or `None` if it has none of them.
fn same_topology(node: &Meta, keys: &[&str]) -> Option<NodeSelector> {
    let mut term = NodeTerm::default();
    for &key in keys {
        if let Some(value) = node.label(key) {
            term.match_expressions.push(Expression {
                key: key.to_owned(),
                operator: "In".to_owned(),
                values: vec![value.to_owned()],
            });
        }
    }
    if term.match_expressions.is_empty() {
        return None;
    }

    Some(NodeSelector {
        node_selector_terms: vec![term],
    })
}

/// Returns the node labels that determine where a volume is. Only the first term of its node affinity counts.
fn topology_keys_of(volume: &PersistentVolume) -> Vec<&str> {
    let required = volume.spec.node_affinity.required.as_ref();
    let term = required.and_then(|required| required.node_selector_terms.first());

    let mut keys = Vec::new();
    if let Some(term) = term {
        keys.extend(
            term.match_expressions
                .iter()
                .map(|expression| expression.key.as_str()),
        );
    }
    if volume.metadata.zone().is_some() {
        keys.push(ZONE);
    }
    if term.is_some_and(|term| !term.match_fields.is_empty()) {
        keys.push(HOSTNAME);
    }
    keys
}
