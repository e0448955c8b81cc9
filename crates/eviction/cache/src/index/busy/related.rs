//! The objects that busy rules read as `related`.

use std::collections::HashMap;

use belay_busy_rules::{BusyPod, Fields, Related, Rule};
use belay_holds::view::GroupKind;
use kube::api::DynamicObject;

use crate::index::Index;
use crate::project::busy::{RelatedObject, related};
use belay_client::watch::Sink;
use belay_client::watch::discovery::Resources;

static NO_OBJECTS: Related = Related::new();

type ByNamespace = HashMap<Box<str>, Related>;

/// Has an entry for each kind that is served and was listed.
#[derive(Default)]
pub(super) struct RelatedIndex(HashMap<GroupKind, ByNamespace>);

impl RelatedIndex {
    /// Returns the objects that a rule reads for a pod. Returns `None` if the rule has no related kind, or if that kind
    /// is not served or was not listed yet.
    pub(super) fn for_pod(&self, rule: &Rule, pod: &BusyPod) -> Option<&Related> {
        let related = rule.spec.related.as_ref()?;
        let lists = self.0.get(&related.kind)?;

        // A cluster-scoped object has no namespace.
        let objects = lists
            .get(related.namespace_for(&pod.namespace))
            .or_else(|| lists.get(""));
        Some(objects.unwrap_or(&NO_OBJECTS))
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.0.values().all(HashMap::is_empty)
    }
}

/// A sink for the related objects of one kind.
#[derive(Clone)]
pub struct RelatedSink {
    pub index: Index,
    pub kind: GroupKind,
    /// Distinguishes a kind that has no objects from a kind that is not served.
    pub resources: Resources,
}

impl RelatedSink {
    /// Returns a function that reduces an object to the fields that rules read, or to `None` if no rule reads it.
    pub fn projection(&self) -> impl Fn(&DynamicObject) -> Option<RelatedObject> + Clone + use<> {
        let rules = || self.index.rules.iter().filter(|rule| self.is_read_by(rule));
        let fields = Fields::union(rules().map(|rule| &rule.related_fields));
        // `None` if any rule reads the pod's own namespace, which can be any namespace.
        let read_namespaces: Option<Vec<_>> = rules()
            .map(|rule| rule.spec.related.as_ref()?.namespace.clone())
            .collect();

        move |object: &DynamicObject| {
            let is_read = match (&read_namespaces, &object.metadata.namespace) {
                (Some(read_namespaces), Some(namespace)) => read_namespaces.contains(namespace),
                _ => true,
            };
            is_read.then(|| related(object, &fields))
        }
    }

    fn is_read_by(&self, rule: &Rule) -> bool {
        rule.spec
            .related
            .as_ref()
            .is_some_and(|related| related.kind == self.kind)
    }

    /// Calls `change`, and enqueues the held pods that read this kind if it returns true.
    fn update(&self, change: impl FnOnce(&mut HashMap<GroupKind, ByNamespace>) -> bool) {
        let reads_kind = |rule_index: usize| {
            let rule = self.index.rules.get(rule_index);
            rule.is_some_and(|rule| self.is_read_by(rule))
        };

        self.index.change(|state, affected| {
            let has_changed = change(&mut state.busy.related.0);
            if has_changed {
                state
                    .busy
                    .enqueue_held(|rule_index, _| reads_kind(rule_index), affected);
            }
        });
    }
}

/// Stores an object, and returns whether that changed its list.
fn insert(lists: &mut ByNamespace, related: RelatedObject) -> bool {
    let list = lists.entry(related.namespace).or_default();
    list.insert(related.name, related.object)
}

impl Sink<Option<RelatedObject>> for RelatedSink {
    fn replace(&mut self, objects: Vec<Option<RelatedObject>>) {
        let is_unserved = objects.is_empty() && !self.resources.has(&self.kind);
        if is_unserved {
            self.update(|kinds| kinds.remove(&self.kind).is_some());
            return;
        }

        let mut lists = ByNamespace::new();
        for object in objects.into_iter().flatten() {
            insert(&mut lists, object);
        }
        self.update(|kinds| {
            kinds.insert(self.kind.clone(), lists);
            true
        });
    }

    fn apply(&mut self, object: Option<RelatedObject>) {
        let Some(object) = object else { return };
        self.update(|kinds| insert(kinds.entry(self.kind.clone()).or_default(), object));
    }

    fn delete(&mut self, object: Option<RelatedObject>) {
        let Some(object) = object else { return };

        self.update(|kinds| {
            let Some(lists) = kinds.get_mut(&self.kind) else {
                return false;
            };
            let Some(list) = lists.get_mut(&object.namespace) else {
                return false;
            };

            list.remove(&object.name);
            if list.is_empty() {
                lists.remove(&object.namespace);
            }
            true
        });
    }
}
