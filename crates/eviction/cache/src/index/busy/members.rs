//! The availability of all StatefulSet pods. It has a dedicated watch, because a rule can select only some members.

use std::collections::HashMap;

use belay_busy_rules::BusyPod;
use belay_busy_rules::members::Members;

use crate::index::{Index, PodKey};
use crate::project::member::MemberPod;
use belay_client::watch::Sink;

#[derive(Default)]
pub(super) struct MemberIndex {
    /// By the UID of the StatefulSet.
    sets: HashMap<Box<str>, Members>,
    /// Each pod's entry in `sets`. A pod's controller changes if the pod is orphaned or adopted.
    slots: HashMap<PodKey, (Box<str>, u32)>,
}

impl MemberIndex {
    pub(super) fn for_pod(&self, pod: &BusyPod) -> Option<&Members> {
        self.sets.get(&pod.controller.as_ref()?.uid)
    }

    /// Moves the pod to its slot, or removes it if it has none.
    fn put(&mut self, pod: &MemberPod) {
        let key = PodKey::new(&pod.namespace, &pod.name);

        if let Some((set, ordinal)) = self.slots.remove(&key)
            && let Some(members) = self.sets.get_mut(&set)
        {
            members.remove(&ordinal);
            if members.is_empty() {
                self.sets.remove(&set);
            }
        }

        if let Some((set, ordinal)) = &pod.slot {
            self.sets
                .entry(set.clone())
                .or_default()
                .insert(*ordinal, pod.member);
            self.slots.insert(key, (set.clone(), *ordinal));
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.sets.is_empty() && self.slots.is_empty()
    }
}

/// A sink for the pods of StatefulSets.
#[derive(Clone)]
pub struct MemberSink(pub Index);

impl Sink<MemberPod> for MemberSink {
    fn replace(&mut self, objects: Vec<MemberPod>) {
        let mut members = MemberIndex::default();
        for pod in objects {
            members.put(&pod);
        }

        self.0.change(|state, affected| {
            state.busy.members = members;
            state.busy.enqueue_held(|_, _| true, affected);
        });
    }

    fn apply(&mut self, object: MemberPod) {
        self.0.change(|state, affected| {
            state.busy.members.put(&object);
            state
                .busy
                .enqueue_held(|_, pod| pod.namespace == object.namespace, affected);
        });
    }

    fn delete(&mut self, object: MemberPod) {
        self.apply(MemberPod {
            slot: None,
            ..object
        });
    }
}
