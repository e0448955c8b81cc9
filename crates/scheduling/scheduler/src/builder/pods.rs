//! The pods of the input, and those that a simulation adds.

use std::collections::{HashMap, HashSet};
use std::ops::Index;
use std::sync::Arc;

use belay_kube_rules::PodPhase;
use belay_kube_rules::eviction::PodState;
use belay_objects::{Pod, PodCondition, SpreadConstraint};
use foldhash::fast::RandomState;

use super::devices::DeviceStore;
use super::interner::Interner;
use super::pod::PodEntry;
use crate::names::{Name, Names};

/// The pod entries. An entry keeps its index, so a removed pod is only marked as gone.
#[derive(Clone, Debug, Default)]
pub(super) struct Pods {
    /// Shared between the copies of the builder, until a copy changes the pod.
    entries: Vec<Arc<PodEntry>>,
    /// Indexes into `entries`, by namespace and name.
    indexes: HashMap<(Name, Name), usize, RandomState>,
    /// The `PodScheduled` conditions that are false, by namespace and name.
    unscheduled: HashMap<(Name, Name), PodCondition>,
}

impl Index<usize> for Pods {
    type Output = PodEntry;

    fn index(&self, index: usize) -> &PodEntry {
        &self.entries[index]
    }
}

impl Pods {
    /// Stores the latest version of a pod. `entry` is `None` if the pod has finished and will not be recreated.
    pub(super) fn insert(&mut self, names: &mut Names, pod: &Pod, entry: Option<PodEntry>) {
        let key = (
            names.intern(&pod.metadata.namespace),
            names.intern(&pod.metadata.name),
        );
        let conditions = &pod.status.conditions;
        match conditions
            .iter()
            .find(|condition| condition.is_unscheduled())
        {
            Some(condition) => self.unscheduled.insert(key, condition.clone()),
            None => self.unscheduled.remove(&key),
        };

        match (self.indexes.get(&key), entry) {
            (Some(index), Some(entry)) => self.entries[*index] = Arc::new(entry),
            // Removing the entry would shift the indexes of the later pods.
            (Some(index), None) => Arc::make_mut(&mut self.entries[*index]).is_gone = true,
            (None, Some(entry)) => {
                self.indexes.insert(key, self.entries.len());
                self.entries.push(Arc::new(entry));
            }
            (None, None) => {}
        }
    }

    /// Adds a simulated pod. It replaces no pod with the same name, and [`Self::find`] does not return it.
    pub(super) fn push(&mut self, entry: PodEntry) {
        self.entries.push(Arc::new(entry));
    }

    /// Returns the index of a pod, unless it was removed, or has finished and will not be recreated.
    pub(super) fn find(&self, names: &Names, namespace: &str, name: &str) -> Option<usize> {
        let key = (names.find(namespace)?, names.find(name)?);
        let index = *self.indexes.get(&key)?;
        (!self[index].is_gone).then_some(index)
    }

    /// Returns a pod for modification. Copies the entry if another builder shares it.
    pub(super) fn make_mut(&mut self, index: usize) -> &mut PodEntry {
        Arc::make_mut(&mut self.entries[index])
    }

    /// Returns the number of entries, including those of pods that are gone.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns all entries, including those of pods that are gone.
    pub(super) fn iter(&self) -> impl Iterator<Item = &PodEntry> {
        self.entries.iter().map(|pod| &**pod)
    }

    /// Like [`Self::iter`], but returns the shared entries, so that the caller copies only those that it changes.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Arc<PodEntry>> {
        self.entries.iter_mut()
    }

    pub(super) fn into_entries(self) -> Vec<Arc<PodEntry>> {
        self.entries
    }

    /// Returns whether the pod exists and is not bound to a node.
    pub(super) fn is_unbound(&self, names: &Names, namespace: &str, name: &str) -> bool {
        self.find(names, namespace, name)
            .is_some_and(|index| self[index].node == Name::NONE)
    }

    /// Returns the pod's `PodScheduled` condition, if it is false.
    pub(super) fn unscheduled_condition(&self, pod: &PodEntry) -> Option<&PodCondition> {
        self.unscheduled.get(&(pod.namespace, pod.name))
    }

    /// Adds a copy of a pod with this name. The copy has no node.
    pub(super) fn add_replica(&mut self, index: usize, name: Name) {
        let entry = PodEntry {
            name,
            ..self[index].recreated()
        };
        self.indexes
            .insert((entry.namespace, entry.name), self.entries.len());
        self.push(entry);
    }

    /// Replaces a pod with one that also has this spread constraint, and has no node.
    pub(super) fn recreate_with_spread(
        &mut self,
        interner: &mut Interner,
        index: usize,
        constraint: &SpreadConstraint,
    ) {
        let old_shape = &interner.shapes[self[index].shape as usize];
        let shape = old_shape.with_spread(&mut interner.names, constraint);
        self.entries[index] = Arc::new(PodEntry {
            shape: interner.intern_shape(shape),
            ..self[index].recreated()
        });
    }

    /// Records that the pod with this namespace and name runs on `node`. Ignores an unknown pod.
    pub(super) fn move_to(&mut self, key: (Name, Name), node: Name) {
        if let Some(&index) = self.indexes.get(&key) {
            let pod = self.make_mut(index);
            pod.node = node;
            pod.eviction.is_terminating = false;
            pod.eviction.phase = PodPhase::Running;
        }
    }

    /// Copies the DaemonSet and static pods of each node to its surge node, without their volumes and claims. Skips
    /// terminating pods.
    pub(super) fn copy_daemon_pods(&mut self, names: &mut Names, pairs: &[(String, String)]) {
        let surge_nodes: HashMap<Name, Name> = pairs
            .iter()
            .map(|(node, surge_node)| (names.intern(node), names.intern(surge_node)))
            .collect();

        let mut copies = Vec::new();
        for pod in &self.entries {
            let controller = pod.eviction.controller;
            let is_active = !pod.is_gone && !pod.eviction.is_terminating;
            if controller.is_skipped_by_drains()
                && is_active
                && let Some(surge_node) = surge_nodes.get(&pod.node)
            {
                copies.push(Arc::new(PodEntry {
                    node: *surge_node,
                    owner: pod.owner,
                    priority: pod.priority,
                    eviction: PodState::running(controller),
                    ..PodEntry::pending(pod.namespace, pod.name, pod.shape, controller)
                }));
            }
        }
        self.entries.append(&mut copies);
    }

    /// Removes a pod and its generated ResourceClaims.
    pub(super) fn remove(&mut self, names: &Names, index: usize, devices: &mut DeviceStore) {
        let pod = self.make_mut(index);
        pod.is_gone = true;
        devices.remove_generated_claims(names, pod);
    }

    /// Removes the pods of a DaemonSet, and their generated ResourceClaims. Returns the number of pods.
    pub(super) fn remove_daemon_pods(
        &mut self,
        names: &Names,
        owner: (Name, Name),
        devices: &mut DeviceStore,
    ) -> usize {
        let mut count = 0;
        for index in 0..self.len() {
            let pod = &self[index];
            if pod.is_daemon() && !pod.is_gone && (pod.namespace, pod.owner) == owner {
                self.remove(names, index, devices);
                count += 1;
            }
        }
        count
    }

    /// Removes the pods of these nodes.
    pub(super) fn remove_from_nodes(&mut self, nodes: &HashSet<Name>) {
        for pod in self.iter_mut().filter(|pod| nodes.contains(&pod.node)) {
            Arc::make_mut(pod).is_gone = true;
        }
    }
}
