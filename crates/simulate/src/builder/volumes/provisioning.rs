//! Finds the PersistentVolumeClaims whose provisioner does not create a volume.

use std::collections::{BTreeSet, HashMap, HashSet};

use belay_core::annotations::SELECTED_NODE;
use belay_objects::{Kind, PersistentVolumeClaim};
use jiff::Timestamp;

use super::attachments::driver_of_class;
use super::storage::Storage;
use crate::model::health::utc;

impl Storage {
    /// Returns the cause and the fix for each such claim, by `NAMESPACE/NAME`. A claim that was created before
    /// `overdue` should have its volume by now.
    pub(in crate::builder) fn unprovisioned(
        &self,
        read_kinds: &BTreeSet<Kind>,
        overdue: Timestamp,
    ) -> HashMap<&str, String> {
        let on_nodes = self
            .csi_nodes
            .values()
            .flat_map(|node| &node.spec.drivers)
            .map(|driver| &driver.name);
        let installed: HashSet<&str> = on_nodes
            .chain(self.csi_drivers.keys())
            .map(String::as_str)
            .collect();
        // A driver does not have to create a CSIDriver, but the kubelet always lists it in the CSINode.
        let knows_drivers = read_kinds.contains(&Kind::CsiNode) && !self.csi_nodes.is_empty();
        let available = self
            .volumes
            .values()
            .filter(|volume| matches!(&*volume.status.phase, "" | "Available"));
        let with_volumes: HashSet<&str> = available
            .map(|volume| &*volume.spec.storage_class_name)
            .collect();
        let describe = |key: &str, claim: &PersistentVolumeClaim| {
            let name = self.class_of(claim);
            let class = self
                .classes
                .get(name)
                .filter(|class| class.can_provision())?;
            let has_node = claim.metadata.annotation(SELECTED_NODE).is_some();
            let is_requested =
                (has_node || !class.waits_for_first_consumer()) && !self.is_new(claim);
            let since = claim
                .metadata
                .creation_timestamp
                .filter(|time| is_requested && *time < overdue)
                .map(utc);
            let driver = driver_of_class(class);
            // Other external provisioners, such as rancher.io/local-path, are not listed anywhere.
            let is_csi =
                driver.split(['.', '-']).any(|part| part == "csi") && !driver.contains('/');
            if knows_drivers
                && is_csi
                && !installed.contains(driver)
                && (has_node || !with_volumes.contains(name))
            {
                let state = since.map_or_else(
                    || "needs".to_owned(),
                    |time| format!("has waited since {time} for"),
                );
                return Some(format!(
                    "PersistentVolumeClaim {key} {state} provisioner {driver}, which no CSIDriver or CSINode lists. \
                     Install that driver, or recreate the claim with a StorageClass other than {name}."
                ));
            }
            Some(format!(
                "PersistentVolumeClaim {key} was created at {}, and provisioner {driver} has not created its volume. \
                 Check the claim's Events and the provisioner's log.",
                since?
            ))
        };
        let unbound = self
            .claims
            .iter()
            .filter(|(_, claim)| claim.spec.volume_name.is_empty());
        unbound
            .filter_map(|(key, claim)| Some((&**key, describe(key, claim)?)))
            .collect()
    }
}
