//! Interning of values that many objects share.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

use belay_cost_ranking::NodeFacts;
use belay_cost_ranking::cluster::{KnownPod, Labels};
use belay_holds::view::{NodeView, PodView, ReplicaSetView};
use parking_lot::Mutex;

/// Minimum number of entries before unused ones are purged.
const MIN_PURGE_SIZE: usize = 1024;

/// A pool of interned values.
#[derive(Debug)]
pub struct InternSet<T: ?Sized>(Mutex<Inner<T>>);

#[derive(Debug)]
struct Inner<T: ?Sized> {
    values: HashSet<Arc<T>>,
    /// The size at which unused entries are next purged.
    purge_at: usize,
}

impl<T: ?Sized> Default for InternSet<T> {
    fn default() -> Self {
        Self(Mutex::new(Inner {
            values: HashSet::new(),
            purge_at: MIN_PURGE_SIZE,
        }))
    }
}

impl<T: Eq + Hash + ?Sized> InternSet<T> {
    /// Returns the pooled value that equals `value`, and adds it to the pool if there is none.
    pub fn intern(&self, value: &Arc<T>) -> Arc<T> {
        let mut inner = self.0.lock();
        if let Some(shared) = inner.values.get(value) {
            return Arc::clone(shared);
        }

        if inner.values.len() >= inner.purge_at {
            inner.values.retain(|kept| Arc::strong_count(kept) > 1);
            // Wait until the pool doubles before the next purge, which amortizes its cost.
            inner.purge_at = MIN_PURGE_SIZE.max(inner.values.len() * 2);
        }

        inner.values.insert(Arc::clone(value));
        Arc::clone(value)
    }

    fn intern_in_place(&self, value: &mut Arc<T>) {
        *value = self.intern(value);
    }

    fn intern_if_set(&self, value: Option<&mut Arc<T>>) {
        if let Some(value) = value {
            self.intern_in_place(value);
        }
    }
}

/// An interner for the values that pods, nodes and ReplicaSets share: node names, namespaces, ReplicaSet UIDs, template
/// hashes and labels.
///
/// A pod can be in two caches, and about 30 pods refer to each node. Values are interned as soon as an object is
/// projected. Otherwise a list of the whole cluster would need memory for every duplicate.
#[derive(Debug, Default)]
pub struct Interner {
    texts: InternSet<str>,
    labels: InternSet<Labels>,
}

impl Interner {
    /// Interns a pod's values in one or both of its cached views.
    pub fn pod(&self, mut view: Option<&mut PodView>, known: Option<&mut KnownPod>) {
        if let Some(view) = &mut view {
            self.texts.intern_in_place(&mut view.namespace);
            self.texts.intern_if_set(view.node.as_mut());
            self.texts.intern_if_set(view.replica_set.as_mut());
            self.texts.intern_if_set(view.template_hash.as_mut());
        }

        let Some(known) = known else { return };
        self.labels.intern_in_place(&mut known.labels);

        let pod = &mut known.pod;
        if let Some(view) = view {
            pod.namespace = Arc::clone(&view.namespace);
            pod.name = Arc::clone(&view.name);
            pod.uid = Arc::clone(&view.uid);
            pod.node.clone_from(&view.node);
        } else {
            self.texts.intern_in_place(&mut pod.namespace);
            self.texts.intern_if_set(pod.node.as_mut());
        }
        // The deletion cost view can omit the owner, so do not copy it from the other view.
        self.texts.intern_if_set(pod.set.as_mut());
    }

    /// Interns a node's name, which its pods repeat.
    pub fn node(&self, view: &mut NodeView) {
        self.texts.intern_in_place(&mut view.name);
    }

    /// Interns a node's name and labels. Shared keys stay in the CPU cache, which speeds up finding a pod's zone.
    pub fn node_facts(&self, facts: &mut NodeFacts) {
        self.node(&mut facts.node);
        let labels = facts
            .topology
            .iter()
            .map(|(key, value)| (self.texts.intern(key), self.texts.intern(value)));
        facts.topology = Arc::new(labels.collect());
    }

    /// Interns a ReplicaSet's UID and template hash, which its pods repeat.
    pub fn replica_set(&self, view: &mut ReplicaSetView) {
        self.replica_set_uid(&mut view.uid);
        self.texts.intern_if_set(view.template_hash.as_mut());
    }

    /// Interns a ReplicaSet's UID, which its pods repeat.
    pub fn replica_set_uid(&self, uid: &mut Arc<str>) {
        self.texts.intern_in_place(uid);
    }
}

#[cfg(test)]
mod tests;
