//! Values that many objects have alike, kept once.

use std::collections::HashSet;
use std::hash::Hash;
use std::sync::Arc;

use belay_decide::cost::NodeFacts;
use belay_decide::cost::cluster::{KnownPod, Labels};
use belay_decide::view::{NodeView, PodView, ReplicaSetView};
use parking_lot::Mutex;

/// So many are kept before it is asked whether anybody still has them.
const FEW: usize = 1024;

/// A pool of values.
#[derive(Debug)]
pub struct InternSet<T: ?Sized>(Mutex<Inner<T>>);

#[derive(Debug)]
struct Inner<T: ?Sized> {
    all: HashSet<Arc<T>>,
    /// When so many are kept, those that nobody has any more go.
    purge_at: usize,
}

impl<T: ?Sized> Default for InternSet<T> {
    fn default() -> Self {
        Self(Mutex::new(Inner { all: HashSet::new(), purge_at: FEW }))
    }
}

impl<T: Eq + Hash + ?Sized> InternSet<T> {
    /// The one that is like this.
    pub fn share(&self, value: &Arc<T>) -> Arc<T> {
        let mut inner = self.0.lock();
        if let Some(shared) = inner.all.get(value) {
            return Arc::clone(shared);
        }
        if inner.all.len() >= inner.purge_at {
            inner.all.retain(|kept| Arc::strong_count(kept) > 1);
            // Half of them are new before it is asked again, so that asking costs each new one little.
            inner.purge_at = FEW.max(inner.all.len() * 2);
        }
        inner.all.insert(Arc::clone(value));
        Arc::clone(value)
    }

    fn keep_once(&self, value: &mut Arc<T>) {
        *value = self.share(value);
    }
}

/// What pods, nodes and ReplicaSets say alike: names of nodes and namespaces, UIDs of ReplicaSets, hashes of templates,
/// labels. Each pod is seen by two caches, each node is named by thirty pods. What comes through here is kept once, from
/// the moment on that it is projected: a list of the whole cluster would need room for all of it otherwise.
#[derive(Debug, Default)]
pub struct Interner {
    texts: InternSet<str>,
    labels: InternSet<Labels>,
}

impl Interner {
    /// A pod as both caches see it, or as one of them does.
    pub fn pod(&self, view: Option<&mut PodView>, known: Option<&mut KnownPod>) {
        let once = |text: &mut Arc<str>| self.texts.keep_once(text);
        let known = known.map(|known| {
            self.labels.keep_once(&mut known.labels);
            &mut known.pod
        });
        match (view, known) {
            (Some(view), known) => {
                once(&mut view.namespace);
                [&mut view.node, &mut view.replica_set, &mut view.template_hash].into_iter().flatten().for_each(once);
                let Some(pod) = known else { return };
                pod.namespace = Arc::clone(&view.namespace);
                pod.name = Arc::clone(&view.name);
                pod.uid = Arc::clone(&view.uid);
                pod.node.clone_from(&view.node);
                // One cache may leave the owner out.
                pod.set.iter_mut().for_each(once);
            }
            (None, Some(pod)) => {
                once(&mut pod.namespace);
                [&mut pod.node, &mut pod.set].into_iter().flatten().for_each(once);
            }
            (None, None) => {}
        }
    }

    /// A node, whose name its pods say.
    pub fn node(&self, view: &mut NodeView) {
        self.texts.keep_once(&mut view.name);
    }

    /// The same with its labels. The zone of a pod's node is then found by keys that stay in the processor's cache.
    pub fn node_facts(&self, facts: &mut NodeFacts) {
        self.node(&mut facts.node);
        let labels = facts.topology.iter().map(|(key, value)| (self.texts.share(key), self.texts.share(value)));
        facts.topology = Arc::new(labels.collect());
    }

    /// A ReplicaSet, whose UID and hash its pods say.
    pub fn replica_set(&self, view: &mut ReplicaSetView) {
        self.set(&mut view.uid);
        view.template_hash.iter_mut().for_each(|hash| self.texts.keep_once(hash));
    }

    /// A ReplicaSet's UID, which its pods say.
    pub fn set(&self, uid: &mut Arc<str>) {
        self.texts.keep_once(uid);
    }
}

#[cfg(test)]
mod tests;
