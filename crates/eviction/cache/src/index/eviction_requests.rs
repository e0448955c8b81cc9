//! Cached Evictions (`lifecycle.k8s.io`), for the responder.
//!
//! Evictions, and the holds they triggered, are indexed by the name of the pod to evict. A hold outlives its Eviction,
//! so the index must find the hold without it.
//!
//! Belay is a responder: a controller that an Eviction waits for before the pod is evicted.

use std::collections::{BTreeSet, HashMap};

use belay_holds::handover::Workload;
use belay_holds::lifecycle::EvictionView;
use belay_holds::view::hold::{HoldReason, HoldTrigger, HoldView, hold_name};

use super::changes::{Affected, Indexed};
use super::sinks::victim_of;
use super::{
    Index, NamespacedMap, PodKey, State, add_to_set, get, insert, remove, remove_from_set,
};

#[derive(Default)]
pub(super) struct Requests {
    evictions: NamespacedMap<EvictionView>,
    /// Names of Evictions by their pod.
    evictions_by_pod: HashMap<PodKey, BTreeSet<Box<str>>>,
    /// Names of the holds that an Eviction triggered, by held pod.
    holds_by_pod: HashMap<PodKey, BTreeSet<Box<str>>>,
}

impl Requests {
    /// Returns the pods that have an Eviction, or a hold that an Eviction triggered.
    pub(super) fn pods(&self) -> impl Iterator<Item = PodKey> + use<'_> {
        self.evictions_by_pod
            .keys()
            .chain(self.holds_by_pod.keys())
            .cloned()
    }

    pub(super) fn clear_holds(&mut self) {
        self.holds_by_pod.clear();
    }

    pub(super) fn put_hold(&mut self, hold: &HoldView, affected: &mut Affected) {
        let victim = victim_of(hold);
        if hold.spec.trigger == HoldTrigger::EvictionRequest {
            add_to_set(
                &mut self.holds_by_pod,
                victim.clone(),
                hold.name.as_str().into(),
            );
        }
        self.enqueue(victim, affected);
    }

    pub(super) fn take_hold(&mut self, hold: &HoldView, affected: &mut Affected) {
        let victim = victim_of(hold);
        self.enqueue(victim.clone(), affected);
        remove_from_set(&mut self.holds_by_pod, &victim, hold.name.as_str());
    }

    /// Enqueues a pod if it has an Eviction, or a hold that an Eviction triggered.
    fn enqueue(&self, victim: PodKey, affected: &mut Affected) {
        if self.evictions_by_pod.contains_key(&victim) || self.holds_by_pod.contains_key(&victim) {
            affected.requests.push(victim);
        }
    }

    fn forget_eviction(&mut self, eviction: &EvictionView, affected: &mut Affected) {
        let object = &eviction.object;
        let Some(removed) = remove(&mut self.evictions, &object.namespace, &object.name) else {
            return;
        };

        let pod = pod_of(&removed);
        remove_from_set(
            &mut self.evictions_by_pod,
            &pod,
            removed.object.name.as_str(),
        );
        affected.requests.push(pod);
    }
}

fn pod_of(eviction: &EvictionView) -> PodKey {
    PodKey::new(&eviction.object.namespace, &eviction.pod)
}

impl Indexed for EvictionView {
    fn clear(state: &mut State) {
        state.requests.evictions.clear();
        state.requests.evictions_by_pod.clear();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        state.requests.forget_eviction(&self, affected);

        // Belay is not a responder for most Evictions in a cluster.
        if self.state.is_none() {
            return;
        }

        let requests = &mut state.requests;
        let pod = pod_of(&self);
        let object = self.object.clone();
        affected.requests.push(pod.clone());
        add_to_set(
            &mut requests.evictions_by_pod,
            pod,
            object.name.as_str().into(),
        );
        insert(
            &mut requests.evictions,
            &object.namespace,
            &object.name,
            self,
        );
    }

    fn take(self, state: &mut State, affected: &mut Affected) {
        state.requests.forget_eviction(&self, affected);
    }

    fn enqueue_for_relist(state: &State, affected: &mut Affected) {
        affected.requests.extend(state.requests.pods());
    }
}

/// The cached Evictions, holds and workload for one pod name.
pub struct PodEvictions<'a> {
    /// The Evictions for which Belay is a responder, sorted by name.
    pub evictions: Vec<&'a EvictionView>,
    /// The holds of pods with this name, sorted by hold name. A handover hold is included only if an Eviction triggered
    /// it or targets its pod.
    pub holds: Vec<&'a HoldView>,
    /// The pod's workload, if the pod belongs to a Deployment or Rollout.
    pub workload: Option<&'a Workload<'a>>,
}

impl State {
    /// Returns the Evictions of pods with this name, sorted by name.
    fn evictions_of(&self, pod: &PodKey) -> Vec<&EvictionView> {
        let names = self
            .requests
            .evictions_by_pod
            .get(pod)
            .into_iter()
            .flatten();
        names
            .filter_map(|name| get(&self.requests.evictions, &pod.namespace, name))
            .collect()
    }

    /// Returns the holds for [`PodEvictions::holds`].
    fn holds_of_evicted_pod(&self, pod: &PodKey, evictions: &[&EvictionView]) -> Vec<&HoldView> {
        // A handover hold with another trigger is not indexed by its pod, but its name can be derived.
        let mut names: BTreeSet<Box<str>> = evictions
            .iter()
            .map(|eviction| hold_name(HoldReason::Handover, &pod.name, &eviction.pod_uid))
            .map(String::into_boxed_str)
            .collect();
        for holds_by_pod in [&self.requests.holds_by_pod, &self.busy.holds_by_pod] {
            names.extend(holds_by_pod.get(pod).into_iter().flatten().cloned());
        }

        names
            .iter()
            .filter_map(|name| get(&self.holds, &pod.namespace, name))
            .collect()
    }
}

impl Index {
    /// Calls `query` with the Evictions of pods with this name, under the read lock.
    pub fn with_evictions<R>(&self, key: &PodKey, query: impl FnOnce(&PodEvictions<'_>) -> R) -> R {
        let state = self.state.read();
        let evictions = state.evictions_of(key);
        let holds = state.holds_of_evicted_pod(key, &evictions);
        let workload = get(&state.pods, &key.namespace, &key.name)
            .and_then(|pod| state.deployment_of(pod))
            .map(|deployment| state.workload(deployment));

        query(&PodEvictions {
            evictions,
            holds,
            workload: workload.as_ref(),
        })
    }

    /// Enqueues every pod that has an Eviction, or a hold that an Eviction triggered.
    pub fn enqueue_eviction_requests(&self) {
        let Some(dirty) = &self.dirty else { return };
        let pods: BTreeSet<_> = self.state.read().requests.pods().collect();
        for key in pods {
            dirty.mark_request(key);
        }
    }
}

#[cfg(test)]
impl Requests {
    /// Returns whether every map is empty, including the secondary indexes.
    pub(super) fn is_empty(&self) -> bool {
        // Exhaustive destructuring, so that a new field cannot be missed.
        let Self {
            evictions,
            evictions_by_pod,
            holds_by_pod,
        } = self;
        evictions.is_empty() && evictions_by_pod.is_empty() && holds_by_pod.is_empty()
    }
}
