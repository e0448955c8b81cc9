//! Determines where the data of each pod is, and which workloads would share a volume that only one node can mount.

use std::collections::{BTreeMap, HashMap, HashSet};

use belay_cluster::project::{self, Claim};
use belay_cluster::watch::subset::ClaimSubset;
use belay_forecast::{Facts, Storage, Workload};
use belay_objects::{Object, Pod};

/// The PersistentVolumeClaims and their volumes, and the pods that use them.
#[derive(Default)]
pub(super) struct Claims {
    /// Each with the name of its volume, by namespace and name.
    by_name: HashMap<(String, String), (Claim, String)>,
    /// The storage and the CSI driver of each PersistentVolume, by name.
    volumes: HashMap<String, (Storage, String)>,
    /// The CSI drivers whose volumes are mounted without an attachment.
    unattached_drivers: HashSet<String>,
    /// The claims that every replica would mount, by the position of the workload.
    shared: BTreeMap<usize, Vec<String>>,
    /// The position of each pod with a claim or a `hostPath` volume, its claims, and whether it has such a volume.
    users: Vec<(usize, Vec<String>, bool)>,
}

impl Claims {
    pub(super) fn add_object(&mut self, object: &Object) {
        match object {
            Object::PersistentVolumeClaim(claim) => {
                let key = (claim.metadata.namespace.clone(), claim.metadata.name.clone());
                self.by_name
                    .insert(key, (project::claim(&ClaimSubset::from(&**claim)), claim.spec.volume_name.clone()));
            }
            Object::PersistentVolume(volume) => {
                let spec = &volume.spec;
                let is_local = spec.local.is_some() || spec.host_path.is_some();
                let is_attached = spec.csi.is_some() || spec.aws_elastic_block_store.is_some();
                let remote = if is_attached { Storage::Attached } else { Storage::Shared };
                let driver = spec.csi.as_ref().map(|csi| csi.driver.clone()).unwrap_or_default();
                self.volumes
                    .insert(volume.metadata.name.clone(), (if is_local { Storage::Local } else { remote }, driver));
            }
            Object::CsiDriver(driver) if driver.spec.attach_required == Some(false) => {
                self.unattached_drivers.insert(driver.metadata.name.clone());
            }
            _ => {}
        }
    }

    /// Records a pod's volumes. `index` is the position of the pod, and `position` that of its workload.
    pub(super) fn add_pod(&mut self, pod: &Pod, index: usize, position: usize, workload: &Workload) {
        let claims = pod.spec.volumes.iter().filter_map(|volume| volume.persistent_volume_claim.as_ref());
        let names: Vec<String> = claims.map(|claim| claim.claim_name.clone()).collect();
        // The claims from `volumeClaimTemplates` end with the pod's name.
        let is_shared = |name: &&String| !workload.is_stateful_set() || !name.ends_with(pod.metadata.name.as_str());
        self.shared.entry(position).or_insert_with(|| names.iter().filter(is_shared).cloned().collect());
        let has_host_path = pod.spec.volumes.iter().any(|volume| volume.host_path.is_some());
        if has_host_path || !names.is_empty() {
            self.users.push((index, names, has_host_path));
        }
    }

    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<&Claim> {
        self.by_name.get(&(namespace.to_owned(), name.to_owned())).map(|(claim, _)| claim)
    }

    /// Returns the name of the PersistentVolume that a claim is bound to.
    pub(super) fn volume_name(&self, namespace: &str, name: &str) -> Option<&str> {
        self.by_name.get(&(namespace.to_owned(), name.to_owned())).map(|(_, volume)| volume.as_str())
    }

    /// Sets [`Workload::exclusive_claim`] and [`belay_forecast::PodFacts::storage`].
    pub(super) fn apply(&self, facts: &mut Facts) {
        for (position, names) in &self.shared {
            let workload = &mut facts.workloads[*position];
            let is_exclusive = |name: &&String| self.get(&workload.namespace, name).is_some_and(|one| one.is_exclusive);
            workload.exclusive_claim = names.iter().find(is_exclusive).cloned();
        }
        for (index, names, has_host_path) in &self.users {
            let pod = &mut facts.pods[*index];
            let claims = names.iter().map(|name| self.storage(&facts.workloads[pod.workload].namespace, name));
            pod.storage = claims.chain(has_host_path.then_some(Storage::HostPath)).max().unwrap_or_default();
        }
    }

    fn storage(&self, namespace: &str, name: &str) -> Storage {
        let Some((claim, volume)) = self.by_name.get(&(namespace.to_owned(), name.to_owned())) else {
            return Storage::Shared;
        };
        match self.volumes.get(volume) {
            Some((Storage::Attached, driver)) if !claim.is_exclusive || self.unattached_drivers.contains(driver) => {
                Storage::Shared
            }
            Some((storage, _)) => *storage,
            None => Storage::Shared,
        }
    }
}
