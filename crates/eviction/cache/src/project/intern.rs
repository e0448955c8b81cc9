//! Interning of values that many objects share.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

use belay_holds::view::hold::WorkloadRef;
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

/// An interner for the values that pods, nodes and ReplicaSets share: node names, namespaces, owners and template
/// hashes.
///
/// A pod can be in two caches, and about 30 pods refer to each node. Values are interned as soon as an object is
/// projected. Otherwise a list of the whole cluster would need memory for every duplicate.
#[derive(Debug, Default)]
pub struct Interner {
    texts: InternSet<str>,
    owners: InternSet<WorkloadRef>,
}

impl Interner {
    /// Returns the shared copy of a text.
    pub fn text(&self, text: &Arc<str>) -> Arc<str> {
        self.texts.intern(text)
    }

    /// Interns the values that a pod shares with others.
    pub fn pod(&self, view: &mut PodView) {
        self.texts.intern_in_place(&mut view.namespace);
        self.texts.intern_if_set(view.node.as_mut());
        self.texts.intern_if_set(view.replica_set.as_mut());
        self.owners.intern_if_set(view.owner.as_mut());
        self.texts.intern_if_set(view.template_hash.as_mut());
    }

    /// Interns a node's name, which its pods repeat.
    pub fn node(&self, view: &mut NodeView) {
        self.texts.intern_in_place(&mut view.name);
    }

    /// Interns a ReplicaSet's UID and template hash, which its pods repeat.
    pub fn replica_set(&self, view: &mut ReplicaSetView) {
        self.texts.intern_in_place(&mut view.uid);
        self.texts.intern_if_set(view.template_hash.as_mut());
    }
}

#[cfg(test)]
mod tests;
