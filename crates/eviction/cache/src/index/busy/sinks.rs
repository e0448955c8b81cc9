//! Sinks that store the watched objects that busy rules read.

use std::collections::HashMap;

use belay_busy_rules::{BusyPod, Fields, Owner, Rule};
use belay_holds::view::GroupKind;

use super::LinkedPod;
use crate::index::{Index, NamespacedMap, PodKey};
use crate::project::busy::OwnerFields;
use belay_client::watch::Sink;

/// A sink for the pods that one rule selects.
#[derive(Clone)]
pub struct BusyPodSink {
    pub index: Index,
    /// The rule's index.
    pub rule: usize,
}

impl Sink<BusyPod> for BusyPodSink {
    fn replace(&mut self, objects: Vec<BusyPod>) {
        let rule = self.rule;
        self.index.change(|state, affected| {
            let mut known = Vec::new();
            for (namespace, pods) in &state.busy.pods {
                let selected = pods.iter().filter(|(_, views)| views.contains_key(&rule));
                known.extend(selected.map(|(name, _)| PodKey::new(namespace, name)));
            }

            for key in &known {
                state.busy.forget_pod(rule, key);
            }
            affected.pods.extend(known);

            for pod in objects {
                state.busy.put_pod(rule, pod, affected);
            }
        });
    }

    fn apply(&mut self, object: BusyPod) {
        self.index
            .change(|state, affected| state.busy.put_pod(self.rule, object, affected));
    }

    fn delete(&mut self, object: BusyPod) {
        self.index
            .change(|state, affected| state.busy.take_pod(self.rule, &object, affected));
    }
}

/// A sink for owners or intermediate owners of one kind.
#[derive(Clone)]
pub struct OwnerSink {
    pub index: Index,
    pub kind: GroupKind,
}

impl OwnerSink {
    /// Returns the fields to cache for owners of this kind: all fields that any rule reads.
    pub fn fields(&self) -> OwnerFields {
        let reads_kind = |rule: &&Rule| {
            rule.spec
                .owner
                .as_ref()
                .is_some_and(|owner| owner.kind == self.kind)
        };
        let rules: Vec<_> = self.index.rules.iter().filter(reads_kind).collect();

        OwnerFields {
            job_fields: rules
                .iter()
                .flat_map(|rule| rule.timed_owner_fields())
                .collect(),
            read: Fields::union(rules.iter().map(|rule| &rule.owner_fields)),
        }
    }
}

impl Sink<Owner> for OwnerSink {
    fn replace(&mut self, objects: Vec<Owner>) {
        self.index.change(|state, affected| {
            let known = clone_all(state.busy.owners.get(&self.kind));
            for owner in &known {
                state.busy.take_owner(&self.kind, owner, affected);
            }

            for owner in objects {
                state.busy.put_owner(&self.kind, owner, affected);
            }
        });
    }

    fn apply(&mut self, object: Owner) {
        self.index
            .change(|state, affected| state.busy.put_owner(&self.kind, object, affected));
    }

    fn delete(&mut self, object: Owner) {
        self.index
            .change(|state, affected| state.busy.take_owner(&self.kind, &object, affected));
    }
}

/// A sink for pods that one label links to other pods.
#[derive(Clone)]
pub struct LinkedSink {
    pub index: Index,
    pub label: Box<str>,
}

impl LinkedSink {
    /// Returns the fields to cache for linked pods: all fields that any rule reads.
    pub fn fields(&self) -> Fields {
        let rules = self
            .index
            .rules
            .iter()
            .filter(|rule| rule.spec.linked_label.as_deref() == Some(&*self.label));
        Fields::union(rules.map(|rule| &rule.linked_fields))
    }
}

impl Sink<LinkedPod> for LinkedSink {
    fn replace(&mut self, objects: Vec<LinkedPod>) {
        self.index.change(|state, affected| {
            let known = clone_all(state.busy.linked.get(&self.label));
            for pod in &known {
                state.busy.take_linked(&self.label, pod, affected);
            }

            for pod in objects {
                state.busy.put_linked(&self.label, pod, affected);
            }
        });
    }

    fn apply(&mut self, object: LinkedPod) {
        self.index
            .change(|state, affected| state.busy.put_linked(&self.label, object, affected));
    }

    fn delete(&mut self, object: LinkedPod) {
        self.index
            .change(|state, affected| state.busy.take_linked(&self.label, &object, affected));
    }
}

/// Copies the objects of all namespaces, so that the map can be changed while they are visited.
fn clone_all<V: Clone>(objects: Option<&NamespacedMap<V>>) -> Vec<V> {
    objects
        .into_iter()
        .flat_map(HashMap::values)
        .flat_map(HashMap::values)
        .cloned()
        .collect()
}
