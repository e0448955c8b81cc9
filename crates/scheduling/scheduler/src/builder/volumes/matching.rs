//! Finds the PersistentVolumes that match a claim. The PersistentVolume controller and kube-scheduler share these rules
//! (`k8s.io/component-helpers/storage/volume/pv_helpers.go`, `FindMatchingVolume`).

use std::collections::HashMap;

use belay_kube_rules::annotations::BETA_STORAGE_CLASS;
use belay_objects as objects;
use belay_objects::{PersistentVolume, PersistentVolumeClaim, Quantity};

use crate::model::expression::{LabelSelector, labels};
use crate::model::volumes::{Candidates, format_size};
use crate::names::Names;

/// What a claim requires of a volume, except its size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Criteria<'a> {
    class: &'a str,
    access_modes: &'a [String],
    volume_mode: &'a str,
    attributes_class: &'a str,
    selector: Option<&'a objects::LabelSelector>,
}

impl<'a> Criteria<'a> {
    pub(super) fn new(claim: &'a PersistentVolumeClaim, class: &'a str) -> Self {
        let spec = &claim.spec;
        Self {
            class,
            access_modes: &spec.access_modes,
            volume_mode: volume_mode(&spec.volume_mode),
            attributes_class: &spec.volume_attributes_class_name,
            selector: spec.selector.as_ref(),
        }
    }

    /// Describes the first property of a volume that rules it out for a claim of this size. Ignores the selector.
    pub(super) fn mismatch(&self, volume: &PersistentVolume, size: Quantity) -> Option<String> {
        if volume.metadata.deletion_timestamp.is_some() {
            return Some("is being deleted".to_owned());
        }

        let spec = &volume.spec;
        let must_be_equal = [
            ("storageClassName", class_of(volume), self.class),
            (
                "volumeMode",
                volume_mode(&spec.volume_mode),
                self.volume_mode,
            ),
            (
                "volumeAttributesClassName",
                &spec.volume_attributes_class_name,
                self.attributes_class,
            ),
        ];
        for (field, actual, wanted) in must_be_equal {
            if actual != wanted {
                return Some(format!("has {field} {actual:?} instead of {wanted:?}"));
            }
        }

        let lacking_mode = self
            .access_modes
            .iter()
            .find(|mode| !spec.access_modes.contains(mode));
        if let Some(mode) = lacking_mode {
            return Some(format!("lacks access mode {mode}"));
        }

        let capacity = capacity(volume);
        (capacity < size).then(|| format!("has only {}", format_size(capacity)))
    }
}

/// An index of the volumes that no claim has yet.
#[derive(Debug, Default)]
pub(super) struct AvailableVolumes<'a> {
    /// Sorted by size and then by name. The other fields hold ascending indexes into this list.
    pub(super) all: Vec<&'a PersistentVolume>,
    by_class: HashMap<&'a str, Vec<u32>>,
    by_label: HashMap<(&'a str, &'a str), Vec<u32>>,
    /// The volumes that match each distinct set of criteria.
    pub(super) groups: Vec<Vec<u32>>,
    group_indexes: HashMap<Criteria<'a>, u32>,
}

impl<'a> AvailableVolumes<'a> {
    /// Indexes those of `volumes` that are available.
    pub(super) fn new(volumes: impl Iterator<Item = &'a PersistentVolume>) -> Self {
        // The controller makes a new volume `Available` as soon as it sees it.
        let is_available = |volume: &&PersistentVolume| {
            volume.spec.claim_ref.is_none()
                && matches!(&*volume.status.phase, "" | "Pending" | "Available")
        };
        let mut all: Vec<&'a PersistentVolume> = volumes.filter(is_available).collect();
        all.sort_by(|one, other| {
            (capacity(one), &one.metadata.name).cmp(&(capacity(other), &other.metadata.name))
        });

        let mut available = Self::default();
        for (index, volume) in (0..).zip(all.iter().copied()) {
            available
                .by_class
                .entry(class_of(volume))
                .or_default()
                .push(index);
            for (key, value) in &volume.metadata.labels {
                available
                    .by_label
                    .entry((key.as_str(), value.as_str()))
                    .or_default()
                    .push(index);
            }
        }

        Self { all, ..available }
    }

    /// Returns the volumes that match a claim and are large enough, or `None` if there are none.
    pub(super) fn candidates(
        &mut self,
        names: &mut Names,
        criteria: Criteria<'a>,
        size: Quantity,
    ) -> Option<Candidates> {
        let group = self.group(names, criteria);
        let members = &self.groups[group as usize];
        let position = members.partition_point(|index| capacity(self.all[*index as usize]) < size);
        let first = *members.get(position)?;
        Some(Candidates { group, first })
    }

    /// Explains why a claim got no volume.
    pub(super) fn shortage(
        &mut self,
        names: &mut Names,
        criteria: Criteria<'a>,
        size: Quantity,
    ) -> String {
        let group = self.group(names, criteria);
        let largest_match = self.groups[group as usize].last();
        let largest_of_class = self
            .by_class
            .get(criteria.class)
            .and_then(|volumes| volumes.last());
        let Some(closest) = largest_match.or(largest_of_class) else {
            let class = if criteria.class.is_empty() {
                "without a class"
            } else {
                "of that class"
            };
            return format!("no PersistentVolume {class} is available");
        };

        let closest = self.all[*closest as usize];
        let mismatch = match criteria.mismatch(closest, size) {
            Some(mismatch) => mismatch,
            None if largest_match.is_some() => {
                return "other claims take all matching PersistentVolumes".to_owned();
            }
            None => "lacks the labels in the claim's selector".to_owned(),
        };
        format!(
            "no available PersistentVolume matches ({} {mismatch})",
            closest.metadata.name
        )
    }

    /// Returns the index in `groups` of the volumes that match the criteria, and finds them on first use.
    fn group(&mut self, names: &mut Names, criteria: Criteria<'a>) -> u32 {
        if let Some(group) = self.group_indexes.get(&criteria) {
            return *group;
        }

        let selector = criteria
            .selector
            .map(|selector| LabelSelector::from_object(names, selector));
        let mut members = self.shortest_list(criteria).to_vec();
        members.retain(|index| {
            let volume = self.all[*index as usize];
            if criteria.mismatch(volume, Quantity::ZERO).is_some() {
                return false;
            }
            selector.as_ref().is_none_or(|selector| {
                let volume_labels = labels(names, &volume.metadata.labels);
                selector.matches(names, &volume_labels)
            })
        });

        let group = self.groups.len() as u32;
        self.groups.push(members);
        self.group_indexes.insert(criteria, group);
        group
    }

    /// Returns the shortest indexed list that has all volumes which match the criteria.
    ///
    /// If each claim selects its own volume by label, scanning the class for each claim would take quadratic time.
    fn shortest_list(&self, criteria: Criteria<'a>) -> &[u32] {
        criteria
            .selector
            .into_iter()
            .flat_map(|selector| &selector.match_labels)
            .map(|(key, value)| self.by_label.get(&(key.as_str(), value.as_str())))
            .chain([self.by_class.get(criteria.class)])
            .map(|list| list.map_or(&[][..], Vec::as_slice))
            .min_by_key(|list| list.len())
            .unwrap_or_default()
    }
}

/// Returns the size that a claim requests.
pub(super) fn requested_size(claim: &PersistentVolumeClaim) -> Quantity {
    claim
        .spec
        .resources
        .requests
        .get("storage")
        .copied()
        .unwrap_or_default()
}

fn capacity(volume: &PersistentVolume) -> Quantity {
    volume
        .spec
        .capacity
        .get("storage")
        .copied()
        .unwrap_or_default()
}

pub(super) fn class_of(volume: &PersistentVolume) -> &str {
    volume
        .metadata
        .annotation(BETA_STORAGE_CLASS)
        .unwrap_or(&volume.spec.storage_class_name)
}

fn volume_mode(mode: &str) -> &str {
    if mode.is_empty() { "Filesystem" } else { mode }
}
