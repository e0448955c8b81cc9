//! The pods that no ReplicaSet controls, such as jobs and the members of StatefulSets, and the order of the members' holds.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use belay_busy_rules::members::{Departures, Member, Members, ordinal};
use belay_busy_rules::turns;
use belay_holds::view::PodView;
use belay_holds::view::hold::{HoldReason, HoldView, Phase};

use super::changes::{Affected, Indexed};
use super::{PodKey, State, add_to_set, get, insert, remove, remove_from_set};
use crate::project::StatefulSet;

#[derive(Default)]
pub(super) struct OwnedPods {
    /// The names of the pods that have an [owner](PodView::owner), by its UID.
    by_owner: HashMap<Box<str>, BTreeSet<Arc<str>>>,
    /// The namespaces and names of the running jobs and the members, by their node.
    by_node: HashMap<Arc<str>, BTreeSet<[Arc<str>; 2]>>,
}

/// The names of the members' `Busy` holds in the order of their arrival, by the UID of their StatefulSet.
pub(super) type HoldQueues = HashMap<Box<str>, Vec<Box<str>>>;

impl OwnedPods {
    pub(super) fn add(&mut self, pod: &PodView) {
        if let Some(owner) = &pod.owner {
            add_to_set(
                &mut self.by_owner,
                owner.uid.as_str().into(),
                Arc::clone(&pod.name),
            );
        }
        if let Some(node) = &pod.node
            && pod.is_job_or_member()
        {
            let key = [&pod.namespace, &pod.name].map(Arc::clone);
            add_to_set(&mut self.by_node, Arc::clone(node), key);
        }
    }

    pub(super) fn remove(&mut self, pod: &PodView) {
        if let Some(owner) = &pod.owner {
            remove_from_set(&mut self.by_owner, owner.uid.as_str(), &pod.name);
        }
        if let Some(node) = &pod.node
            && pod.is_job_or_member()
        {
            let key = [&pod.namespace, &pod.name].map(Arc::clone);
            remove_from_set(&mut self.by_node, node, &key);
        }
    }

    /// Returns the running jobs and the members on a node.
    pub(super) fn on(&self, node: &str) -> impl Iterator<Item = PodKey> {
        let pods = self.by_node.get(node).into_iter().flatten();
        pods.map(|[namespace, name]| PodKey::new(namespace, name))
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.by_owner.is_empty() && self.by_node.is_empty()
    }
}

impl State {
    pub(super) fn stateful_set_of(&self, pod: &PodView) -> Option<&StatefulSet> {
        let owner = pod.stateful_set()?;
        get(&self.stateful_sets, &pod.namespace, &owner.name)
            .filter(|set| set.object.uid == owner.uid)
    }

    /// Returns the pods whose [owner](PodView::owner) has this UID.
    pub(super) fn pods_of_owner<'a>(
        &'a self,
        namespace: &str,
        uid: &str,
    ) -> impl Iterator<Item = &'a PodView> + use<'a> {
        let names = self.owned_pods.by_owner.get(uid).into_iter().flatten();
        let in_namespace = self.pods.get(namespace);
        names.filter_map(move |name| in_namespace?.get(name).map(Box::as_ref))
    }

    /// Returns the pods of the StatefulSet with this UID, by ordinal.
    pub(super) fn member_pods(&self, namespace: &str, uid: &str) -> BTreeMap<u32, &PodView> {
        self.pods_of_owner(namespace, uid)
            .filter_map(|pod| Some((ordinal(&pod.name)?, pod)))
            .collect()
    }

    /// Returns the availability of the members of a pod's StatefulSet, and those that are being drained. If `assumes_drain`,
    /// the pod's own node is.
    pub(super) fn members_of(
        &self,
        pod: &PodView,
        assumes_drain: bool,
    ) -> Option<(Members, Departures)> {
        let set = pod.stateful_set()?;
        let pods = self.member_pods(&pod.namespace, &set.uid);

        // An eviction sets a condition before it deletes the pod. Until then, the member is ready, and keeps its turn.
        let is_ready = |pod: &PodView| pod.is_active() && pod.ready_since.is_some();

        let mut departures = Departures::default();
        for (ordinal, other) in &pods {
            let is_drained =
                self.hard_removal(other).is_some() || (assumes_drain && other.node == pod.node);
            if other.uid != pod.uid && is_ready(other) && is_drained {
                departures.on_removed_nodes.insert(*ordinal);
            }
        }

        let queue: Vec<&HoldView> = self
            .queued_holds(&pod.namespace, &set.uid)
            .filter(|hold| self.held_pod(hold).is_some_and(is_ready))
            .collect();
        departures.ahead = turns::ahead_of(&pod.uid, &queue)
            .into_iter()
            .filter_map(|hold| ordinal(&hold.spec.victim_name))
            .filter(|ordinal| departures.on_removed_nodes.contains(ordinal))
            .collect();

        let members = pods
            .into_iter()
            .map(|(ordinal, pod)| (ordinal, Member::from(pod)));
        Some((members.collect(), departures))
    }

    fn queued_holds<'a>(
        &'a self,
        namespace: &str,
        set_uid: &str,
    ) -> impl Iterator<Item = &'a HoldView> + use<'a> {
        let names = self.hold_queues.get(set_uid).into_iter().flatten();
        let in_namespace = self.holds.get(namespace);
        names.filter_map(move |name| in_namespace?.get(name))
    }

    /// Enqueues the held members of a StatefulSet, because each depends on the others.
    pub(super) fn enqueue_held_members(
        &self,
        namespace: &str,
        set_uid: &str,
        affected: &mut Affected,
    ) {
        for hold in self.queued_holds(namespace, set_uid) {
            affected
                .pods
                .push(PodKey::new(namespace, &hold.spec.victim_name));
        }
    }

    /// Adds a member's hold to its queue, or removes it if it is completed or deleted. An update keeps its position.
    pub(super) fn update_queue(
        &mut self,
        hold: &HoldView,
        is_deleted: bool,
        affected: &mut Affected,
    ) {
        let set = &hold.spec.workload;
        if hold.spec.reason != HoldReason::Busy || !set.is_stateful_set() {
            return;
        }

        let queue = self.hold_queues.entry(set.uid.as_str().into()).or_default();
        if is_deleted || hold.status.phase == Phase::Completed {
            queue.retain(|name| **name != hold.name);
        } else if queue.iter().all(|name| **name != hold.name) {
            queue.push(hold.name.as_str().into());
        }
        if queue.is_empty() {
            self.hold_queues.remove(set.uid.as_str());
        }
        self.enqueue_held_members(&hold.namespace, &set.uid, affected);
    }
}

impl Indexed for StatefulSet {
    fn clear(state: &mut State) {
        state.stateful_sets.clear();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        let object = self.object.clone();
        let error = self.annotation_error.clone();
        state.enqueue_held_members(&object.namespace, &object.uid, affected);

        let before = insert(
            &mut state.stateful_sets,
            &object.namespace,
            &object.name,
            self,
        );
        if error != before.and_then(|before| before.annotation_error) {
            affected.policies.push(object.namespace.into());
        }
    }

    fn take(self, state: &mut State, affected: &mut Affected) {
        let object = self.object;
        state.enqueue_held_members(&object.namespace, &object.uid, affected);

        let removed = remove(&mut state.stateful_sets, &object.namespace, &object.name);
        if removed.is_some_and(|set| set.annotation_error.is_some()) {
            affected.policies.push(object.namespace.into());
        }
    }

    fn enqueue_for_relist(state: &State, affected: &mut Affected) {
        affected
            .policies
            .extend(state.stateful_sets.keys().cloned());
    }
}
