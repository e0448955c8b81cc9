//! The objects that busy rules read as `related`.

use std::collections::HashMap;

use belay_decide::busy::{BusyPod, Fields, Related, Rule};
use belay_decide::view::GroupKind;
use kube::api::DynamicObject;

use crate::cache::index::Index;
use crate::project::busy::{RelatedObject, related};
use crate::watch::Sink;
use crate::watch::discovery::Resources;

static NO_OBJECTS: Related = Related::new();

type ByNamespace = HashMap<Box<str>, Related>;

/// Has an entry for each kind that is served and was listed.
#[derive(Default)]
pub(super) struct RelatedIndex(HashMap<GroupKind, ByNamespace>);

impl RelatedIndex {
    pub(super) fn for_pod(&self, rule: &Rule, pod: &BusyPod) -> Option<&Related> {
        let related = rule.spec.related.as_ref()?;
        let lists = self.0.get(&related.kind)?;
        // A cluster-scoped object has no namespace.
        Some(
            lists
                .get(related.namespace_for(&pod.namespace))
                .or_else(|| lists.get(""))
                .unwrap_or(&NO_OBJECTS),
        )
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
        let only: Option<Vec<_>> = rules()
            .map(|rule| rule.spec.related.as_ref()?.namespace.clone())
            .collect();
        move |object: &DynamicObject| {
            let namespace = object.metadata.namespace.as_ref();
            let is_read = only
                .as_ref()
                .zip(namespace)
                .is_none_or(|(only, namespace)| only.contains(namespace));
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
        self.index.change(|state, touched| {
            if change(&mut state.busy.related.0) {
                let reads_kind = |rule: usize| {
                    self.index
                        .rules
                        .get(rule)
                        .is_some_and(|rule| self.is_read_by(rule))
                };
                state.busy.enqueue_held(|rule, _| reads_kind(rule), touched);
            }
        });
    }
}

fn insert(
    lists: &mut ByNamespace,
    RelatedObject {
        namespace,
        name,
        object,
    }: RelatedObject,
) -> bool {
    lists.entry(namespace).or_default().insert(name, object)
}

impl Sink<Option<RelatedObject>> for RelatedSink {
    fn replace(&mut self, objects: Vec<Option<RelatedObject>>) {
        if objects.is_empty() && !self.resources.has(&self.kind) {
            return self.update(|kinds| kinds.remove(&self.kind).is_some());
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
        let Some(RelatedObject {
            namespace, name, ..
        }) = object
        else {
            return;
        };
        self.update(|kinds| {
            let Some(lists) = kinds.get_mut(&self.kind) else {
                return false;
            };
            let Some(list) = lists.get_mut(&namespace) else {
                return false;
            };
            list.remove(&name);
            if list.is_empty() {
                lists.remove(&namespace);
            }
            true
        });
    }
}
