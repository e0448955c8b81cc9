//! Predicts the bindings that the PersistentVolume controller creates before any pod is scheduled
//! (`pkg/controller/volume/persistentvolume/pv_controller.go`, `syncUnboundClaim`).
//!
//! Claims are bound oldest first. Unless `volumeName` or `claimRef` decides, a claim that does not wait for a consumer
//! gets the matching volume with the fewest access modes, and then the smallest. Without a match, an `Immediate` class
//! provisions a volume for a new claim, and an existing claim remains unbound.

use std::collections::{BTreeSet, HashMap, HashSet};

use belay_objects::{ClaimRef, Kind, PersistentVolume, PersistentVolumeClaim, StorageClass};
use jiff::Timestamp;

use super::matching::{self, AvailableVolumes, Criteria, requested_size};
use super::storage::{Storage, key};
use crate::builder::missing::missing_message;
use crate::model::volumes::Candidates;
use crate::names::Names;

/// The volume that a claim is bound to, or why it remains unbound.
type Outcome<'a> = Result<&'a PersistentVolume, String>;

/// Volumes by the namespace and name in their `claimRef`.
type ReservedVolumes<'a> = HashMap<(&'a str, &'a str), Vec<&'a PersistentVolume>>;

/// The state after the controller has processed all unbound claims.
#[derive(Debug, Default)]
pub(super) struct ControllerBindings<'a> {
    /// By `NAMESPACE/NAME`. A claim that is left to kube-scheduler or to a provisioner has no entry.
    pub(super) outcomes: HashMap<String, Outcome<'a>>,
    /// The volumes that claims can select. Those of a `WaitForFirstConsumer` class are all still unbound.
    pub(super) available: AvailableVolumes<'a>,
}

impl<'a> ControllerBindings<'a> {
    pub(super) fn predict(
        storage: &'a Storage,
        read_kinds: &BTreeSet<Kind>,
        names: &mut Names,
    ) -> Self {
        let mut unbound: Vec<&'a PersistentVolumeClaim> = storage
            .claims
            .values()
            .filter(|claim| !storage.is_bound(claim))
            .collect();
        if unbound.is_empty() {
            return Self::default();
        }
        unbound.sort_by_cached_key(|claim| {
            let created = claim.metadata.creation_timestamp.unwrap_or(Timestamp::MAX);
            (created, key(claim))
        });

        let mut taken: HashSet<&str> = storage
            .claims
            .values()
            .filter(|claim| storage.is_bound(claim))
            .map(|claim| &*claim.spec.volume_name)
            .collect();
        let reserved = reserved_volumes(storage, &taken);

        // The claims that `volumeName` or `claimRef` decides come first, so that no search takes their volumes.
        let mut outcomes = HashMap::new();
        let mut searching = Vec::new();
        for claim in unbound {
            let outcome = if !claim.spec.volume_name.is_empty() {
                bind_by_name(storage, read_kinds, claim, &taken)
            } else if let Some(volume) = find_reserved(storage, &reserved, claim) {
                Ok(volume)
            } else {
                searching.push(claim);
                continue;
            };

            if let Ok(volume) = outcome {
                taken.insert(&volume.metadata.name);
            }
            outcomes.insert(key(claim), outcome);
        }

        let others = storage
            .volumes
            .values()
            .filter(|volume| !taken.contains(&*volume.metadata.name));
        let mut bindings = Self {
            outcomes,
            available: AvailableVolumes::new(others),
        };
        bindings.bind_immediate(storage, read_kinds, names, &searching);
        bindings
    }

    /// Binds the claims that do not wait for a consumer to available volumes. A claim without a match is left to its
    /// class's provisioner, or gets the reason why it remains unbound.
    fn bind_immediate(
        &mut self,
        storage: &'a Storage,
        read_kinds: &BTreeSet<Kind>,
        names: &mut Names,
        claims: &[&'a PersistentVolumeClaim],
    ) {
        let mut remaining = RemainingVolumes::default();
        for &claim in claims {
            let class_name = storage.class_of(claim);
            let class = storage.classes.get(class_name);
            if class.is_some_and(StorageClass::waits_for_first_consumer) {
                continue;
            }

            let criteria = Criteria::new(claim, class_name);
            let size = requested_size(claim);
            let candidates = self.available.candidates(names, criteria, size);
            let best = candidates.and_then(|found| remaining.take_best(&self.available, found));

            let outcome = if let Some(volume) = best {
                Ok(self.available.all[volume as usize])
            } else if class.is_some_and(StorageClass::can_provision) {
                continue;
            } else {
                let shortage = self.available.shortage(names, criteria, size);
                let no_provisioner = match class {
                    Some(_) => format!("StorageClass {class_name} has no provisioner"),
                    None if class_name.is_empty() => {
                        "the claim has no StorageClass to provision one".to_owned()
                    }
                    None => missing_message(read_kinds, Kind::StorageClass, class_name),
                };
                Err(format!("{shortage}, and {no_provisioner}"))
            };
            self.outcomes.insert(key(claim), outcome);
        }
    }
}

/// The available volumes that the controller has not bound so far.
#[derive(Debug, Default)]
struct RemainingVolumes {
    /// The members of each group, as (number of access modes, volume). Taken volumes are removed lazily.
    by_group: HashMap<u32, BTreeSet<(usize, u32)>>,
    taken: HashSet<u32>,
}

impl RemainingVolumes {
    /// Takes the smallest candidate among those with the fewest access modes (`index.go`, `findByClaim`).
    fn take_best(
        &mut self,
        available: &AvailableVolumes<'_>,
        candidates: Candidates,
    ) -> Option<u32> {
        let with_modes = |volume: &u32| {
            let modes = available.all[*volume as usize].spec.access_modes.len();
            (modes, *volume)
        };
        let members = self.by_group.entry(candidates.group).or_insert_with(|| {
            available.groups[candidates.group as usize]
                .iter()
                .map(with_modes)
                .collect()
        });

        let mut from = (0, candidates.first);
        loop {
            let (modes, volume) = *members.range(from..).next()?;
            from = (modes, candidates.first);

            // The range continues with the volumes that have more access modes, and those can be too small.
            if volume < candidates.first {
                continue;
            }
            members.remove(&(modes, volume));
            // A claim of another group can have taken the volume.
            if self.taken.insert(volume) {
                return Some(volume);
            }
        }
    }
}

/// Returns the volumes that have a `claimRef` and are not `taken`, sorted by name.
fn reserved_volumes<'a>(storage: &'a Storage, taken: &HashSet<&str>) -> ReservedVolumes<'a> {
    let mut volumes: Vec<&PersistentVolume> = storage
        .volumes
        .values()
        .filter(|volume| !taken.contains(&*volume.metadata.name))
        .collect();
    volumes.sort_by(|one, other| one.metadata.name.cmp(&other.metadata.name));

    let mut reserved = ReservedVolumes::new();
    for volume in volumes {
        if let Some(claim) = &volume.spec.claim_ref {
            reserved
                .entry((&*claim.namespace, &*claim.name))
                .or_default()
                .push(volume);
        }
    }
    reserved
}

/// Returns the first volume that is reserved for the claim and suits it.
fn find_reserved<'a>(
    storage: &Storage,
    reserved: &ReservedVolumes<'a>,
    claim: &'a PersistentVolumeClaim,
) -> Option<&'a PersistentVolume> {
    let volumes = reserved.get(&(&*claim.metadata.namespace, &*claim.metadata.name))?;
    volumes
        .iter()
        .copied()
        .find(|volume| suits_reserved(storage, volume, claim))
}

/// Returns whether a volume is reserved for the claim and suits it. The class and the selector do not matter.
fn suits_reserved(
    storage: &Storage,
    volume: &PersistentVolume,
    claim: &PersistentVolumeClaim,
) -> bool {
    let reference = volume.spec.claim_ref.as_ref();
    if !reference.is_some_and(|reference| refers_to(storage, reference, claim)) {
        return false;
    }

    let criteria = Criteria::new(claim, matching::class_of(volume));
    criteria.mismatch(volume, requested_size(claim)).is_none()
}

/// Returns whether a `claimRef` refers to this claim, and not to a deleted claim with the same name.
fn refers_to(storage: &Storage, reference: &ClaimRef, claim: &PersistentVolumeClaim) -> bool {
    let meta = &claim.metadata;
    let is_uid_unknown = meta.uid.is_empty() && !storage.is_new(claim);
    let has_same_uid = reference.uid.is_empty() || reference.uid == meta.uid || is_uid_unknown;
    has_same_name(reference, claim) && has_same_uid
}

fn has_same_name(reference: &ClaimRef, claim: &PersistentVolumeClaim) -> bool {
    reference.namespace == claim.metadata.namespace && reference.name == claim.metadata.name
}

/// Returns the volume in a claim's `volumeName`, or why the claim cannot be bound to it.
fn bind_by_name<'a>(
    storage: &'a Storage,
    read_kinds: &BTreeSet<Kind>,
    claim: &PersistentVolumeClaim,
    taken: &HashSet<&str>,
) -> Outcome<'a> {
    let name = claim.spec.volume_name.as_str();
    let volume = storage
        .volumes
        .get(name)
        .ok_or_else(|| missing_message(read_kinds, Kind::PersistentVolume, name))?;

    let obstacle = match &volume.spec.claim_ref {
        Some(reference) if refers_to(storage, reference, claim) => None,
        Some(reference) if has_same_name(reference, claim) => Some(
            "still refers to a deleted claim with the same name; remove its spec.claimRef.uid"
                .to_owned(),
        ),
        Some(other) => Some(format!(
            "belongs to PersistentVolumeClaim {}/{}",
            other.namespace, other.name
        )),
        None if taken.contains(name) => Some("is taken by another claim".to_owned()),
        None => {
            Criteria::new(claim, storage.class_of(claim)).mismatch(volume, requested_size(claim))
        }
    };
    match obstacle {
        Some(obstacle) => Err(format!("PersistentVolume {name} {obstacle}")),
        None => Ok(volume),
    }
}
