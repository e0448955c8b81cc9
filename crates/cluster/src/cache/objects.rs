//! The planner's cache: each object of the kinds that it reads, as short as a snapshot has it.
//!
//! As values, or even as JSON each for itself, 50,000 pods would take more than the whole controller may. So what the
//! pods of a workload have in common is kept once.

mod entry;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use belay_simulate::objects::{Kind, Object};
use parking_lot::Mutex;
use tokio::sync::watch;

pub use self::entry::Entry;
use crate::watch::Sink;

/// Texts that may lie about unused, beyond as many as are used, before they are looked for.
const UNUSED: usize = 256;

/// The objects. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Objects {
    kinds: Arc<Mutex<BTreeMap<Kind, BTreeSet<Entry>>>>,
    common: Arc<Mutex<Common>>,
    /// Counts the changes of what the planner reads.
    changes: watch::Sender<u64>,
}

/// What pods have in common.
#[derive(Debug, Default)]
struct Common {
    texts: HashSet<Arc<str>>,
    /// How many were used when that was last asked.
    used: usize,
}

impl Common {
    fn share(&mut self, text: &str) -> Arc<str> {
        if let Some(known) = self.texts.get(text) {
            return Arc::clone(known);
        }
        if self.texts.len() >= self.used * 2 + UNUSED {
            self.texts.retain(|text| Arc::strong_count(text) > 1);
            self.used = self.texts.len();
        }
        let text: Arc<str> = text.into();
        self.texts.insert(Arc::clone(&text));
        text
    }
}

impl Objects {
    /// An empty cache, which counts its changes there.
    pub fn new(changes: watch::Sender<u64>) -> Self {
        Self { kinds: Arc::default(), common: Arc::default(), changes }
    }

    /// An object as it is kept.
    pub fn entry(&self, object: Object) -> Entry {
        Entry::of(object, |text| self.common.lock().share(text))
    }

    /// What takes in the objects of a kind.
    pub fn sink(&self, kind: Kind) -> KindSink {
        KindSink { objects: self.clone(), kind }
    }

    /// All objects of this moment. They are shared, not copied, and no watch waits while they are read.
    pub fn all(&self) -> Vec<Entry> {
        self.kinds.lock().values().flatten().cloned().collect()
    }

    /// Those of a kind.
    pub fn of(&self, kind: Kind) -> Vec<Entry> {
        self.kinds.lock().get(&kind).into_iter().flatten().cloned().collect()
    }

    /// There is one of this kind.
    pub fn has(&self, kind: Kind) -> bool {
        self.kinds.lock().get(&kind).is_some_and(|all| !all.is_empty())
    }

    /// One of them; the namespace is empty where the kind has none.
    pub fn get(&self, kind: Kind, namespace: &str, name: &str) -> Option<Entry> {
        self.kinds.lock().get(&kind)?.get(&*entry::key(namespace, name)).cloned()
    }

    /// Something that a plan hangs on has changed.
    pub fn mark_changed(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    /// Wakes who waits for changes, and counts none.
    pub fn wake(&self) {
        self.changes.send_modify(|_| {});
    }
}

/// Takes in the objects of one kind.
#[derive(Clone, Debug)]
pub struct KindSink {
    objects: Objects,
    kind: Kind,
}

impl KindSink {
    fn change(&self, is_changed_by: impl FnOnce(&mut BTreeSet<Entry>) -> bool) {
        if is_changed_by(self.objects.kinds.lock().entry(self.kind).or_default()) {
            self.objects.mark_changed();
        }
    }
}

impl Sink<Entry> for KindSink {
    fn replace(&mut self, objects: Vec<Entry>) {
        let new: BTreeSet<Entry> = objects.into_iter().collect();
        self.change(|all| {
            let old = std::mem::replace(all, new);
            old.len() != all.len() || old.iter().zip(&*all).any(|(old, new)| !old.is_equivalent(new))
        });
    }

    fn apply(&mut self, object: Entry) {
        self.change(|all| all.replace(object.clone()).is_none_or(|old| !old.is_equivalent(&object)));
    }

    fn delete(&mut self, object: Entry) {
        self.change(|all| all.remove(&object));
    }
}
