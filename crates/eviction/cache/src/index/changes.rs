//! Writes to the cache, and the keys that each write affects.

use belay_holds::hold::unprotected::PodRemoval;
use parking_lot::RwLockWriteGuard;

use super::{Dirty, Index, PodKey, State, WorkloadKey};

/// A kind of view that can be stored in the cache.
pub(super) trait Indexed: Sized {
    /// Removes all objects of this kind.
    fn clear(state: &mut State);

    /// Inserts or updates the object.
    fn put(self, state: &mut State, affected: &mut Affected);

    /// Removes the object.
    fn take(self, state: &mut State, affected: &mut Affected);

    /// Adds to `affected` the cached keys that a re-list of this kind affects.
    fn enqueue_for_relist(state: &State, affected: &mut Affected);

    /// Replaces all objects of this kind after a re-list.
    fn replace(objects: Vec<Self>, state: &mut State, affected: &mut Affected) {
        Self::enqueue_for_relist(state, affected);
        Self::clear(state);
        for object in objects {
            object.put(state, affected);
        }
        Self::enqueue_for_relist(state, affected);
    }

    /// Takes the write lock and replaces all objects of this kind.
    fn replace_in(index: &Index, objects: Vec<Self>) {
        index.change(|state, affected| Self::replace(objects, state, affected));
    }
}

/// The keys that a change affects.
#[derive(Default)]
pub(super) struct Affected {
    pub(super) workloads: Vec<WorkloadKey>,
    pub(super) policies: Vec<Box<str>>,
    pub(super) pods: Vec<PodKey>,
    pub(super) removals: Vec<PodRemoval>,
}

impl Affected {
    /// Adds the workload that owns a ReplicaSet, if both are cached.
    pub(super) fn add_owner_of_set(&mut self, state: &State, set_uid: &str) {
        if let Some(deployment) = state.set_owner.get(set_uid) {
            self.add_workload(state, deployment);
        }
    }

    /// Adds the workload with this UID, if it is cached.
    pub(super) fn add_workload(&mut self, state: &State, uid: &str) {
        if let Some(key) = state.deployment_names.get(uid) {
            self.workloads.push(key.clone());
        }
    }

    /// Adds the workloads with a handover in progress, in one namespace or in all.
    pub(super) fn add_workloads_in_handover(&mut self, state: &State, namespace: Option<&str>) {
        let in_handover = state
            .workloads_in_handover()
            .filter(|key| namespace.is_none_or(|namespace| &*key.namespace == namespace));
        self.workloads.extend(in_handover.cloned());
    }

    /// Passes the keys to the controllers.
    fn mark_in(self, dirty: &Dirty) {
        for key in self.workloads {
            dirty.mark_workload(key);
        }
        for namespace in self.policies {
            dirty.mark_policies(&namespace);
        }
        for key in self.pods {
            dirty.mark_pod(key);
        }
        for removal in self.removals {
            dirty.add_removal(removal);
        }
    }
}

impl Index {
    /// Calls `change` under the write lock. Then marks the keys that it affected, if the cache tracks changes.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut State, &mut Affected) -> R) -> R {
        let mut affected = Affected::default();
        let mut state = self.state.write();
        let result = change(&mut state, &mut affected);
        // Unlock fairly. Otherwise the next batch of a list takes the lock again before a waiting request wakes up.
        RwLockWriteGuard::unlock_fair(state);

        if let Some(dirty) = &self.dirty {
            affected.mark_in(dirty);
        }
        result
    }
}
