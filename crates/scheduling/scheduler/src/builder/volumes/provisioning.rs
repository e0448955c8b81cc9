//! Finds the PersistentVolumeClaims whose provisioner does not create a volume.

use std::collections::{BTreeSet, HashMap, HashSet};

use belay_kube_rules::annotations::SELECTED_NODE;
use belay_objects::{Kind, PersistentVolumeClaim};
use jiff::Timestamp;

use super::attachments::driver_of_class;
use super::storage::Storage;
use crate::model::health::utc;

impl Storage {
    /// Returns the cause and the fix for each claim whose provisioner is missing or late, by `NAMESPACE/NAME`. A claim
    /// that was created before `overdue` should have its volume by now, unless it still waits for a consumer.
    pub(in crate::builder) fn unprovisioned(
        &self,
        read_kinds: &BTreeSet<Kind>,
        overdue: Timestamp,
    ) -> HashMap<&str, String> {
        let check = ProvisioningCheck::new(self, read_kinds, overdue);

        let mut failures = HashMap::new();
        for (key, claim) in &self.claims {
            if claim.spec.volume_name.is_empty()
                && let Some(message) = check.failure(key, claim)
            {
                failures.insert(key.as_str(), message);
            }
        }
        failures
    }
}

/// What shows whether the provisioner of a claim works.
struct ProvisioningCheck<'a> {
    storage: &'a Storage,
    overdue: Timestamp,
    /// The drivers that a CSINode or a CSIDriver lists.
    installed_drivers: HashSet<&'a str>,
    /// A driver that is not listed is known to be missing.
    knows_drivers: bool,
    /// The StorageClasses that have an available volume.
    classes_with_volumes: HashSet<&'a str>,
}

impl<'a> ProvisioningCheck<'a> {
    fn new(storage: &'a Storage, read_kinds: &BTreeSet<Kind>, overdue: Timestamp) -> Self {
        let installed_drivers = storage
            .csi_nodes
            .values()
            .flat_map(|node| &node.spec.drivers)
            .map(|driver| &driver.name)
            .chain(storage.csi_drivers.keys())
            .map(String::as_str)
            .collect();
        let classes_with_volumes = storage
            .volumes
            .values()
            .filter(|volume| matches!(&*volume.status.phase, "" | "Available"))
            .map(|volume| &*volume.spec.storage_class_name)
            .collect();

        Self {
            storage,
            overdue,
            installed_drivers,
            // A CSIDriver is optional, but the kubelet lists the drivers that register with it in the node's CSINode.
            knows_drivers: read_kinds.contains(&Kind::CsiNode) && !storage.csi_nodes.is_empty(),
            classes_with_volumes,
        }
    }

    /// Returns the cause and the fix if an unbound claim needs a CSI driver that is known to be missing, or if its
    /// provisioner is late.
    fn failure(&self, key: &str, claim: &PersistentVolumeClaim) -> Option<String> {
        let class_name = self.storage.class_of(claim);
        let class = self.storage.classes.get(class_name)?;
        if !class.can_provision() {
            return None;
        }

        let has_node = claim.metadata.annotation(SELECTED_NODE).is_some();
        let is_requested =
            (has_node || !class.waits_for_first_consumer()) && !self.storage.is_new(claim);
        let overdue_since = match claim.metadata.creation_timestamp {
            Some(created) if is_requested && created < self.overdue => Some(utc(created)),
            _ => None,
        };

        let driver = driver_of_class(class);
        let needs_provisioner = has_node || !self.classes_with_volumes.contains(class_name);
        if needs_provisioner && self.is_missing(driver) {
            let state = match overdue_since {
                Some(time) => format!("has waited since {time} for"),
                None => "needs".to_owned(),
            };
            return Some(format!(
                "PersistentVolumeClaim {key} {state} provisioner {driver}, which no CSIDriver or CSINode lists. \
                 Install that driver, or recreate the claim with a StorageClass other than {class_name}."
            ));
        }

        let created = overdue_since?;
        Some(format!(
            "PersistentVolumeClaim {key} was created at {created}, and provisioner {driver} has not created its \
             volume. Check the claim's Events and the provisioner's log."
        ))
    }

    /// Returns whether a provisioner is a CSI driver that is known not to be installed.
    fn is_missing(&self, driver: &str) -> bool {
        // Other external provisioners, such as rancher.io/local-path, are not listed anywhere.
        let is_csi = driver.split(['.', '-']).any(|part| part == "csi") && !driver.contains('/');
        self.knows_drivers && is_csi && !self.installed_drivers.contains(driver)
    }
}
