//! The volumes that placed pods have taken, with an undo log.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};

use crate::ids::{NodeId, PodId};
use crate::model::Cluster;
use crate::model::volumes::{Candidates, PodVolumes, Volumes};
use crate::names::Name;

/// The volume that an unbound claim gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binding {
    /// An index into [`Volumes::statics`].
    Static(u32),
    /// A new volume for an existing node.
    ProvisionedFor(NodeId),
    /// A new volume for the new node with this placeholder name.
    ProvisionedForNewNode(Name),
}

/// The current state of the unbound claims and the static volumes.
#[derive(Debug)]
pub(in crate::scheduler::state) struct Bindings {
    /// The free static volumes of each location, as (group, volume).
    free: Vec<BTreeSet<(u32, u32)>>,
    /// Indexed like [`Volumes::unbound`].
    pub(super) by_claim: Vec<Option<Binding>>,
    /// The placed pod that uses each ReadWriteOncePod claim, by the claim's namespace and name.
    pub(super) exclusive_users: HashMap<(Name, Name), PodId>,
    changes: Vec<Change>,
}

/// An entry in the undo log.
#[derive(Debug)]
enum Change {
    /// The unbound claim with this index was bound.
    Bound(u32),
    /// The ReadWriteOncePod claim with this namespace and name got its pod.
    Used((Name, Name)),
}

impl Bindings {
    pub(in crate::scheduler::state) fn new(volumes: &Volumes) -> Self {
        let location_count = if volumes.statics.is_empty() {
            0
        } else {
            volumes.locations.len()
        };
        let mut bindings = Self {
            free: vec![BTreeSet::new(); location_count],
            by_claim: vec![None; volumes.unbound.len()],
            exclusive_users: HashMap::new(),
            changes: Vec::new(),
        };

        for volume in 0..volumes.statics.len() as u32 {
            bindings.set_free(volumes, volume, true);
        }
        bindings
    }

    /// Returns each unbound claim of a pod with the binding that it has, or otherwise with the smallest free volume in
    /// `locations` that the pod's earlier claims leave. `None` means that a volume would have to be provisioned.
    pub(super) fn choose<'a>(
        &'a self,
        volumes: &'a Volumes,
        pod: &'a PodVolumes,
        locations: &'a [u32],
    ) -> impl Iterator<Item = (u32, Option<Binding>)> + 'a {
        let mut chosen = Vec::new();
        pod.unbound.iter().map(move |&claim| {
            let binding = self.by_claim[claim as usize].or_else(|| {
                let candidates = volumes.unbound[claim as usize].candidates?;
                let volume = self.smallest_free(candidates, locations, &chosen)?;
                chosen.push(volume);
                Some(Binding::Static(volume))
            });
            (claim, binding)
        })
    }

    /// Returns the smallest free candidate in `locations` that is not `excluded`.
    pub(super) fn smallest_free(
        &self,
        candidates: Candidates,
        locations: &[u32],
        excluded: &[u32],
    ) -> Option<u32> {
        let Candidates { group, first } = candidates;
        let smallest_in = |location: &u32| {
            self.free[*location as usize]
                .range((group, first)..=(group, u32::MAX))
                .map(|(_, volume)| *volume)
                .find(|volume| !excluded.contains(volume))
        };
        locations.iter().filter_map(smallest_in).min()
    }

    /// Returns the locations that have a free static volume.
    pub(super) fn locations_with_free_volumes(&self) -> Vec<u32> {
        (0..)
            .zip(&self.free)
            .filter(|(_, free)| !free.is_empty())
            .map(|(location, _)| location)
            .collect()
    }

    /// Binds a pod's unbound claims to static volumes in `locations`. The claims that get none are bound as
    /// `provisioned`. Also takes the pod's [`PodVolumes::exclusive`] claims that no placed pod has taken yet.
    pub(super) fn bind(
        &mut self,
        cluster: &Cluster,
        pod_id: PodId,
        locations: &[u32],
        provisioned: Binding,
    ) {
        let volumes = &cluster.volumes;
        let pod = &cluster.pods[pod_id];
        let Some(volumes_index) = pod.volumes else {
            return;
        };
        let pod_volumes = &volumes.by_pod[volumes_index as usize];

        let choices: Vec<(u32, Option<Binding>)> =
            self.choose(volumes, pod_volumes, locations).collect();
        for (claim, binding) in choices {
            if self.by_claim[claim as usize].is_some() {
                continue;
            }
            if let Some(Binding::Static(volume)) = binding {
                self.set_free(volumes, volume, false);
            }
            self.by_claim[claim as usize] = Some(binding.unwrap_or(provisioned));
            self.changes.push(Change::Bound(claim));
        }

        for (claim, _) in &pod_volumes.exclusive {
            let key = (pod.namespace, *claim);
            if let Entry::Vacant(entry) = self.exclusive_users.entry(key) {
                entry.insert(pod_id);
                self.changes.push(Change::Used(key));
            }
        }
    }

    fn set_free(&mut self, volumes: &Volumes, index: u32, is_free: bool) {
        let volume = &volumes.statics[index as usize];
        let free = &mut self.free[volume.location as usize];
        for group in &volume.groups {
            if is_free {
                free.insert((*group, index));
            } else {
                free.remove(&(*group, index));
            }
        }
    }

    pub(in crate::scheduler::state) fn undo(&mut self, volumes: &Volumes) {
        while let Some(change) = self.changes.pop() {
            match change {
                Change::Bound(claim) => {
                    if let Some(Binding::Static(volume)) = self.by_claim[claim as usize].take() {
                        self.set_free(volumes, volume, true);
                    }
                }
                Change::Used(claim) => {
                    self.exclusive_users.remove(&claim);
                }
            }
        }
    }

    /// Discards the undo log, which makes the changes permanent.
    pub(in crate::scheduler::state) fn commit(&mut self) {
        self.changes.clear();
    }
}
