//! The storage objects of the input.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

use belay_kube_rules::annotations::{BETA_STORAGE_CLASS, BIND_COMPLETED, IS_DEFAULT_CLASS};
use belay_objects::{
    CsiDriver, CsiNode, CsiStorageCapacity, Object, PersistentVolume, PersistentVolumeClaim,
    StorageClass, VolumeAttachment,
};
use jiff::Timestamp;

/// The storage objects that were read.
#[derive(Clone, Debug, Default)]
pub(in crate::builder) struct Storage {
    /// By `NAMESPACE/NAME`.
    pub(in crate::builder) claims: HashMap<String, PersistentVolumeClaim>,
    pub(in crate::builder) volumes: HashMap<String, PersistentVolume>,
    pub(in crate::builder) classes: HashMap<String, StorageClass>,
    pub(in crate::builder) csi_nodes: HashMap<String, CsiNode>,
    pub(in crate::builder) csi_drivers: HashMap<String, CsiDriver>,
    /// By `NAMESPACE/NAME`.
    pub(in crate::builder) capacities: BTreeMap<String, CsiStorageCapacity>,
    pub(in crate::builder) attachments: Vec<VolumeAttachment>,
    /// PersistentVolumeClaims that do not exist yet, as `NAMESPACE/NAME`.
    new_claims: HashSet<String>,
    /// StorageClasses that do not exist yet.
    pub(super) new_classes: HashSet<String>,
}

impl Storage {
    /// Records that an object comes from a manifest. Call this before adding the object.
    pub(in crate::builder) fn record_new(&mut self, object: &Object) {
        match object {
            Object::PersistentVolumeClaim(claim) => {
                self.new_claims.insert(key(claim));
            }
            Object::StorageClass(class) if !self.classes.contains_key(&class.metadata.name) => {
                self.new_classes.insert(class.metadata.name.clone());
            }
            _ => {}
        }
    }

    pub(in crate::builder) fn claim(
        &self,
        namespace: &str,
        name: &str,
    ) -> Option<&PersistentVolumeClaim> {
        self.claims.get(&format!("{namespace}/{name}"))
    }

    /// Gives the node `to` the CSI drivers and the attachment limits of the node `from`.
    pub(in crate::builder) fn copy_csi_node(&mut self, from: &str, to: &str) {
        if let Some(csi_node) = self.csi_nodes.get(from).cloned() {
            self.csi_nodes.insert(to.to_owned(), csi_node);
        }
    }

    pub(super) fn is_new(&self, claim: &PersistentVolumeClaim) -> bool {
        !self.new_claims.is_empty() && self.new_claims.contains(&key(claim))
    }

    /// Returns whether the claim is bound. An existing claim without a status is assumed to have the volume it names.
    pub(super) fn is_bound(&self, claim: &PersistentVolumeClaim) -> bool {
        if claim.spec.volume_name.is_empty() {
            return false;
        }

        let phase = &claim.status.phase;
        phase == "Bound"
            || claim.metadata.annotation(BIND_COMPLETED).is_some()
            || (phase.is_empty() && !self.is_new(claim))
    }

    /// Returns the name of a claim's StorageClass, which is empty if it has none. A new claim that omits the class gets
    /// the newest default class (`plugin/pkg/admission/storage/storageclass/setdefault`).
    pub(in crate::builder) fn class_of<'a>(&'a self, claim: &'a PersistentVolumeClaim) -> &'a str {
        let specified = claim
            .metadata
            .annotation(BETA_STORAGE_CLASS)
            .or(claim.spec.storage_class_name.as_deref());
        match specified {
            Some(class) => class,
            None if self.is_new(claim) => self.default_class().unwrap_or_default(),
            None => "",
        }
    }

    /// Returns the newest default class. Of equally new ones, the first by name wins.
    fn default_class(&self) -> Option<&str> {
        self.classes
            .values()
            .map(|class| &class.metadata)
            .filter(|meta| meta.annotation(IS_DEFAULT_CLASS) == Some("true"))
            .min_by_key(|meta| {
                let created = meta.creation_timestamp.unwrap_or(Timestamp::MAX);
                (Reverse(created), &meta.name)
            })
            .map(|meta| meta.name.as_str())
    }
}

/// Returns whether several nodes can mount a claim's volume.
pub(super) fn is_for_many_nodes(claim: &PersistentVolumeClaim) -> bool {
    claim
        .spec
        .access_modes
        .iter()
        .any(|mode| mode.ends_with("Many"))
}

/// Returns `NAMESPACE/NAME`.
pub(super) fn key(claim: &PersistentVolumeClaim) -> String {
    format!("{}/{}", claim.metadata.namespace, claim.metadata.name)
}
