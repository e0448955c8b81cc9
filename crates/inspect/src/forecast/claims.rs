//! Determines where the data of each pod is, and which workloads would share a volume that only one node can mount.

use std::collections::{BTreeMap, HashMap};

use belay_cluster::project::{self, VolumeClaim};
use belay_cluster::watch::subset::ClaimSubset;
use belay_core::labels::APP_COMPONENT;
use belay_forecast::{Facts, OnlyCopy, Storage, Workload};
use belay_objects::{Object, Pod};

use super::indexes::{PodIndex, WorkloadIndex};

struct BoundClaim {
    claim: VolumeClaim,
    /// The name of its PersistentVolume, or empty.
    volume: String,
    is_deleted: bool,
}

struct Volume {
    is_local: bool,
    /// Empty in an old snapshot.
    reclaim_policy: String,
}

/// The values of [`APP_COMPONENT`] with which charts mark a pod that has no data, or only a copy.
const SECONDARY_COMPONENTS: [&str; 6] =
    ["arbiter", "hidden", "read", "replica", "secondary", "slave"];

/// A pod with a claim or a `hostPath` volume.
struct PodWithStorage {
    pod: PodIndex,
    claims: Vec<String>,
    has_host_path: bool,
}

/// The PersistentVolumeClaims and their volumes, and the pods that use them.
#[derive(Default)]
pub(super) struct Claims {
    /// By namespace, then by name.
    by_name: HashMap<String, HashMap<String, BoundClaim>>,
    /// The PersistentVolumes by name.
    volumes: HashMap<String, Volume>,
    /// The claims that every replica would mount.
    shared: BTreeMap<WorkloadIndex, Vec<String>>,
    pods: Vec<PodWithStorage>,
}

impl Claims {
    pub(super) fn add_object(&mut self, object: &Object) {
        match object {
            Object::PersistentVolumeClaim(claim) => {
                let bound = BoundClaim {
                    claim: project::claim(&ClaimSubset::from(&**claim)),
                    volume: claim.spec.volume_name.clone(),
                    is_deleted: claim.metadata.deletion_timestamp.is_some(),
                };
                self.by_name
                    .entry(claim.metadata.namespace.clone())
                    .or_default()
                    .insert(claim.metadata.name.clone(), bound);
            }
            Object::PersistentVolume(volume) => {
                let spec = &volume.spec;
                let known = Volume {
                    is_local: spec.local.is_some() || spec.host_path.is_some(),
                    reclaim_policy: spec.persistent_volume_reclaim_policy.clone(),
                };
                self.volumes.insert(volume.metadata.name.clone(), known);
            }
            _ => {}
        }
    }

    pub(super) fn add_pod(
        &mut self,
        pod: &Pod,
        index: PodIndex,
        workload_index: WorkloadIndex,
        workload: &Workload,
    ) {
        let names = claim_names(pod);

        // The claims from `volumeClaimTemplates` end with the pod's name.
        let is_shared = |name: &&String| {
            !workload.is_stateful_set() || !name.ends_with(pod.metadata.name.as_str())
        };
        self.shared
            .entry(workload_index)
            .or_insert_with(|| names.iter().filter(is_shared).cloned().collect());

        let has_host_path = pod
            .spec
            .volumes
            .iter()
            .filter_map(|volume| volume.host_path.as_ref())
            .any(|path| !path.is_system);
        if has_host_path || !names.is_empty() {
            self.pods.push(PodWithStorage {
                pod: index,
                claims: names,
                has_host_path,
            });
        }
    }

    fn find(&self, namespace: &str, name: &str) -> Option<&BoundClaim> {
        self.by_name.get(namespace)?.get(name)
    }

    pub(super) fn get(&self, namespace: &str, name: &str) -> Option<&VolumeClaim> {
        self.find(namespace, name).map(|bound| &bound.claim)
    }

    /// Returns the name of a claim's PersistentVolume, which is empty if the claim is unbound.
    pub(super) fn volume_name(&self, namespace: &str, name: &str) -> Option<&str> {
        self.find(namespace, name)
            .map(|bound| bound.volume.as_str())
    }

    /// Sets [`Workload::exclusive_claim`] and [`belay_forecast::PodFacts::storage`], and finds the deleted claims.
    pub(super) fn apply(&self, facts: &mut Facts) {
        for (workload_index, names) in &self.shared {
            let workload = &mut facts.workloads[workload_index.0];
            let is_exclusive = |name: &&String| {
                self.get(&workload.namespace, name)
                    .is_some_and(|claim| claim.is_exclusive)
            };
            workload.exclusive_claim = names.iter().find(is_exclusive).cloned();
        }

        for user in &self.pods {
            let pod = &mut facts.pods[user.pod.0];
            let namespace = &facts.workloads[pod.workload].namespace;
            let of_claims = user.claims.iter().map(|name| self.storage(namespace, name));
            let of_host_path = user.has_host_path.then_some(Storage::HostPath);
            pod.storage = of_claims.chain(of_host_path).max().unwrap_or_default();

            let mut claims = user.claims.iter();
            let deleted = claims.find_map(|name| self.deleted_claim(namespace, name));
            pod.only_copy = deleted.or(pod.only_copy.take());
        }
    }

    /// Returns where a claim's data is. A claim or volume that is not in the input is treated as shared.
    fn storage(&self, namespace: &str, name: &str) -> Storage {
        let volume = self
            .find(namespace, name)
            .and_then(|bound| self.volumes.get(&bound.volume));
        if volume.is_some_and(|volume| volume.is_local) {
            Storage::Local
        } else {
            Storage::Shared
        }
    }

    /// Describes a claim that is being deleted, unless its volume outlasts it.
    fn deleted_claim(&self, namespace: &str, name: &str) -> Option<OnlyCopy> {
        let bound = self
            .find(namespace, name)
            .filter(|bound| bound.is_deleted)?;
        let policy = self
            .volumes
            .get(&bound.volume)
            .map_or("", |volume| &volume.reclaim_policy);
        let has_data = !bound.volume.is_empty();
        (has_data && policy != "Retain").then(|| OnlyCopy::DeletedClaim {
            claim: name.to_owned(),
            is_certain: !policy.is_empty(),
        })
    }
}

/// Describes the `emptyDir` volume with a database's data directory. The database of a task, such as a CI job, is
/// temporary anyway.
pub(super) fn database_on_empty_dir(pod: &Pod) -> Option<OnlyCopy> {
    let component = pod.metadata.label(APP_COMPONENT);
    if pod.runs_to_completion() || component.is_some_and(|it| SECONDARY_COMPONENTS.contains(&it)) {
        return None;
    }

    let has_data = |name: &String| pod.spec.containers.iter().any(|it| it.data_volume == *name);
    let mut volumes = pod.spec.volumes.iter();
    let volume = volumes.find(|volume| volume.empty_dir.is_some() && has_data(&volume.name))?;
    Some(OnlyCopy::EmptyDir {
        volume: volume.name.clone(),
    })
}

/// Returns the names of the PersistentVolumeClaims that a pod's volumes specify.
pub(super) fn claim_names(pod: &Pod) -> Vec<String> {
    pod.spec
        .volumes
        .iter()
        .filter_map(|volume| volume.persistent_volume_claim.as_ref())
        .map(|claim| claim.claim_name.clone())
        .collect()
}
