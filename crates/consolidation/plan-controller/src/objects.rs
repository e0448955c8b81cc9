//! The planner's cache: every object of the kinds that the planner reads, trimmed as in a snapshot.
//!
//! Stored as values, or even as separate JSON strings, 50,000 pods would exceed the controller's memory budget. So the
//! fields that the pods of a workload share are stored once.

mod entry;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Bound;
use std::sync::Arc;

use belay_objects::{Kind, Object};
use parking_lot::Mutex;
use tokio::sync::watch;

use belay_client::watch::Sink;

pub use self::entry::Entry;

/// Garbage collection starts when the pool's size reaches twice the last count of used strings plus this number.
const GC_SLACK: usize = 256;

/// The planner's cache. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Objects {
    kinds: Arc<Mutex<BTreeMap<Kind, BTreeSet<Entry>>>>,
    shared_json: Arc<Mutex<JsonPool>>,
    /// Counts changes to the data that the planner reads.
    changes: watch::Sender<u64>,
}

/// A pool of the JSON strings that pods share.
#[derive(Debug, Default)]
struct JsonPool {
    texts: HashSet<Arc<str>>,
    /// Number of strings in use at the last garbage collection.
    used: usize,
}

impl JsonPool {
    fn intern(&mut self, text: &str) -> Arc<str> {
        if let Some(known) = self.texts.get(text) {
            return Arc::clone(known);
        }

        if self.texts.len() >= self.used * 2 + GC_SLACK {
            self.texts.retain(|text| Arc::strong_count(text) > 1);
            self.used = self.texts.len();
        }

        let text: Arc<str> = text.into();
        self.texts.insert(Arc::clone(&text));
        text
    }
}

impl Objects {
    /// Creates an empty cache that counts its changes in `changes`.
    pub fn new(changes: watch::Sender<u64>) -> Self {
        Self {
            kinds: Arc::default(),
            shared_json: Arc::default(),
            changes,
        }
    }

    /// Converts an object to its cached form.
    pub fn entry(&self, object: Object) -> Entry {
        Entry::new(object, |text| self.shared_json.lock().intern(text))
    }

    /// Returns a sink for objects of one kind.
    pub fn sink(&self, kind: Kind) -> KindSink {
        KindSink {
            objects: self.clone(),
            kind,
        }
    }

    /// Returns all current objects. They are shared rather than copied, and reading them does not block the watches.
    pub fn all(&self) -> Vec<Entry> {
        self.kinds.lock().values().flatten().cloned().collect()
    }

    pub fn of_kind(&self, kind: Kind) -> Vec<Entry> {
        self.kinds
            .lock()
            .get(&kind)
            .into_iter()
            .flatten()
            .cloned()
            .collect()
    }

    /// Returns the objects of a namespaced kind whose `NAMESPACE/NAME` starts with `prefix`.
    pub fn with_prefix(&self, kind: Kind, prefix: &str) -> Vec<Entry> {
        let kinds = self.kinds.lock();
        let Some(entries) = kinds.get(&kind) else {
            return Vec::new();
        };

        entries
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .take_while(|entry| entry.name().starts_with(prefix))
            .cloned()
            .collect()
    }

    /// Returns whether the cache has any object of this kind.
    pub fn has(&self, kind: Kind) -> bool {
        self.kinds
            .lock()
            .get(&kind)
            .is_some_and(|entries| !entries.is_empty())
    }

    /// Returns one object. `namespace` is empty for cluster-scoped kinds.
    pub fn get(&self, kind: Kind, namespace: &str, name: &str) -> Option<Entry> {
        self.kinds
            .lock()
            .get(&kind)?
            .get(&*entry::key(namespace, name))
            .cloned()
    }

    /// Signals that an input of the plan has changed.
    pub fn mark_changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Wakes the tasks that wait for changes, without counting a change.
    pub fn wake(&self) {
        self.changes.send_modify(|_| {});
    }
}

/// A sink for objects of one kind.
#[derive(Clone, Debug)]
pub struct KindSink {
    objects: Objects,
    kind: Kind,
}

impl KindSink {
    /// Applies `change` to the objects of this kind, and counts a change if it returns true.
    fn change(&self, change: impl FnOnce(&mut BTreeSet<Entry>) -> bool) {
        let has_changed = change(self.objects.kinds.lock().entry(self.kind).or_default());
        if has_changed {
            self.objects.mark_changed();
        }
    }
}

impl Sink<Entry> for KindSink {
    fn replace(&mut self, objects: Vec<Entry>) {
        let new: BTreeSet<Entry> = objects.into_iter().collect();
        self.change(|entries| {
            let old = std::mem::replace(entries, new);
            !are_equivalent(&old, entries)
        });
    }

    fn apply(&mut self, object: Entry) {
        self.change(|entries| {
            let old = entries.replace(object.clone());
            old.is_none_or(|old| !old.is_equivalent(&object))
        });
    }

    fn delete(&mut self, object: Entry) {
        self.change(|entries| entries.remove(&object));
    }
}

fn are_equivalent(old: &BTreeSet<Entry>, new: &BTreeSet<Entry>) -> bool {
    old.len() == new.len() && old.iter().zip(new).all(|(old, new)| old.is_equivalent(new))
}
