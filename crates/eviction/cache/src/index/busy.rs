//! The objects that busy rules read: governed pods, their owners, linked pods and related objects.
//!
//! A pod is governed by the first busy rule that selects it. A linked pod names a governed pod in one of its labels.

mod related;
mod sinks;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use belay_busy_rules::default_policy::DefaultInputs;
use belay_busy_rules::reconcile::NodeDrain;
use belay_busy_rules::{
    BusyPod, ControllerRef, OnBusy, OnIdle, Owner, OwnerLookup, Rule, StateInputs, StateReason,
    WaitFor, evaluate_state,
};
use belay_config::DefaultPolicy;
use belay_holds::node_removal::NodeRemoval;
use belay_holds::view::hold::{HoldReason, HoldView, hold_name};
use belay_holds::view::{GroupKind, PodView};
use jiff::Timestamp;

pub use self::related::RelatedSink;
pub use self::sinks::{BusyPodSink, LinkedSink, OwnerSink};
use super::changes::Affected;
use super::default_rules::DefaultScope;
use super::{
    Index, NamespacedMap, PodKey, State, add_to_set, get, get_mut, insert, remove, remove_from_set,
};
use crate::project::busy::LinkedPod;

impl LinkedPod {
    /// Returns whether this is an unfinished pod other than `pod`, and not older. An older linked pod belongs to an
    /// earlier pod with the same name.
    pub fn applies_to(&self, pod: &BusyPod) -> bool {
        !self.finished && self.created >= pod.created && self.name != pod.name
    }
}

/// Sets keyed by UID. A name is ambiguous, because an owner can be cluster-scoped or recreated with the same name.
type ByUid<V> = HashMap<Box<str>, BTreeSet<V>>;

#[derive(Default)]
pub(super) struct BusyIndex {
    /// Each pod's views, by the index of the rule that selects the pod. The first rule governs.
    pods: NamespacedMap<BTreeMap<usize, BusyPod>>,
    /// Governed pods by their controller.
    pods_by_controller: ByUid<PodKey>,
    /// Owners, including intermediate owners.
    owners: HashMap<GroupKind, NamespacedMap<Owner>>,
    /// UIDs of owners that have a controller, by that controller.
    owned: ByUid<Box<str>>,
    /// Linked pods by the label that links them.
    linked: HashMap<Box<str>, NamespacedMap<LinkedPod>>,
    /// Names of linked pods by label and the pod that they are linked to.
    linked_to: HashMap<(Box<str>, PodKey), BTreeSet<Box<str>>>,
    related: related::RelatedIndex,
    /// Names of non-handover holds, by held pod.
    pub(super) holds_by_pod: HashMap<PodKey, BTreeSet<Box<str>>>,
    /// Pods that have Belay's hints, whether or not a rule governs them.
    pub(super) with_hints: BTreeSet<PodKey>,
}

impl BusyIndex {
    /// Stores one rule's view of a pod.
    fn put_pod(&mut self, rule_index: usize, pod: BusyPod, affected: &mut Affected) {
        self.take_pod(rule_index, &pod, affected);

        if let Some(controller) = &pod.controller {
            let key = PodKey::new(&pod.namespace, &pod.name);
            add_to_set(&mut self.pods_by_controller, controller.uid.clone(), key);
        }

        let namespace = pod.namespace.clone();
        let name = pod.name.clone();
        if let Some(views) = get_mut(&mut self.pods, &namespace, &name) {
            views.insert(rule_index, pod);
        } else {
            let views = BTreeMap::from([(rule_index, pod)]);
            insert(&mut self.pods, &namespace, &name, views);
        }
    }

    fn take_pod(&mut self, rule_index: usize, pod: &BusyPod, affected: &mut Affected) {
        let key = PodKey::new(&pod.namespace, &pod.name);
        self.forget_pod(rule_index, &key);
        affected.pods.push(key);
    }

    /// Removes one rule's view of a pod, without enqueuing the pod.
    fn forget_pod(&mut self, rule_index: usize, key: &PodKey) {
        let Some(views) = get_mut(&mut self.pods, &key.namespace, &key.name) else {
            return;
        };
        let old_controller = views
            .remove(&rule_index)
            .and_then(|removed| removed.controller);

        // Several rules can select the pod, and each has its own watch. The pod stays indexed under its controller while
        // another rule's view of it still has that controller.
        if let Some(controller) = old_controller
            && !views
                .values()
                .any(|pod| is_controlled_by(pod, &controller.uid))
        {
            remove_from_set(&mut self.pods_by_controller, &controller.uid, key);
        }

        if views.is_empty() {
            remove(&mut self.pods, &key.namespace, &key.name);
        }
    }

    /// Enqueues the pods that this object owns, directly or through an intermediate owner.
    fn enqueue_pods_of_owner(&self, uid: &str, affected: &mut Affected) {
        let intermediates = self.owned.get(uid).into_iter().flatten();
        for controller in intermediates.map(|uid| &**uid).chain([uid]) {
            if let Some(pods) = self.pods_by_controller.get(controller) {
                affected.pods.extend(pods.iter().cloned());
            }
        }
    }

    /// Enqueues the governed pods that have a hold and for which `is_affected` is true, given their rule's index.
    fn enqueue_held(&self, is_affected: impl Fn(usize, &BusyPod) -> bool, affected: &mut Affected) {
        for key in self.holds_by_pod.keys() {
            if let Some((rule_index, pod)) = self.governed(&key.namespace, &key.name)
                && is_affected(rule_index, pod)
            {
                affected.pods.push(key.clone());
            }
        }
    }

    fn put_owner(&mut self, kind: &GroupKind, owner: Owner, affected: &mut Affected) {
        let owners = self.owners.entry(kind.clone()).or_default();
        // Most writes to an owner change nothing that a rule reads.
        if get(owners, &owner.namespace, &owner.name) == Some(&owner) {
            return;
        }

        self.take_owner(kind, &owner, affected);
        if let Some(controller) = &owner.controller {
            add_to_set(&mut self.owned, controller.uid.clone(), owner.uid.clone());
        }
        self.enqueue_pods_of_owner(&owner.uid, affected);

        let namespace = owner.namespace.clone();
        let name = owner.name.clone();
        let owners = self.owners.entry(kind.clone()).or_default();
        insert(owners, &namespace, &name, owner);
    }

    /// Removes the owner cached under this name, regardless of the deleted object's final state.
    fn take_owner(&mut self, kind: &GroupKind, owner: &Owner, affected: &mut Affected) {
        let Some(owners) = self.owners.get_mut(kind) else {
            return;
        };
        let Some(removed) = remove(owners, &owner.namespace, &owner.name) else {
            return;
        };

        self.enqueue_pods_of_owner(&removed.uid, affected);
        if let Some(controller) = removed.controller {
            remove_from_set(&mut self.owned, &controller.uid, &removed.uid);
        }
    }

    fn put_linked(&mut self, label: &str, pod: LinkedPod, affected: &mut Affected) {
        let cached = self
            .linked
            .get(label)
            .and_then(|pods| get(pods, &pod.namespace, &pod.name));
        if cached == Some(&pod) {
            return;
        }

        self.take_linked(label, &pod, affected);
        let target = PodKey::new(&pod.namespace, &pod.to);
        let link = (label.into(), target.clone());
        add_to_set(&mut self.linked_to, link, pod.name.clone());
        affected.pods.push(target);

        let namespace = pod.namespace.clone();
        let name = pod.name.clone();
        let pods = self.linked.entry(label.into()).or_default();
        insert(pods, &namespace, &name, pod);
    }

    fn take_linked(&mut self, label: &str, pod: &LinkedPod, affected: &mut Affected) {
        let Some(by_name) = self.linked.get_mut(label) else {
            return;
        };
        let Some(removed) = remove(by_name, &pod.namespace, &pod.name) else {
            return;
        };

        // The label may have changed, so use the cached value.
        let target = PodKey::new(&removed.namespace, &removed.to);
        let link = (label.into(), target.clone());
        remove_from_set(&mut self.linked_to, &link, &removed.name);
        affected.pods.push(target);
    }

    /// Returns the cached object that `controller` refers to, if it is of this kind.
    fn owner_of(
        &self,
        kind: &GroupKind,
        namespace: &str,
        controller: Option<&ControllerRef>,
    ) -> Option<&Owner> {
        let controller = controller.filter(|controller| controller.kind == *kind)?;
        let owners = self.owners.get(kind)?;

        // A cluster-scoped object has no namespace.
        let owner = get(owners, namespace, &controller.name)
            .or_else(|| get(owners, "", &controller.name))?;
        (owner.uid == controller.uid).then_some(owner)
    }

    /// Finds the owner that a rule reads for a pod, through the intermediate owner if the rule has one.
    fn lookup_owner<'a>(&'a self, rule: &Rule, pod: &BusyPod) -> OwnerLookup<'a> {
        let Some(owner_rule) = &rule.spec.owner else {
            return OwnerLookup::NotConfigured;
        };

        let controller = match &owner_rule.through {
            None => pod.controller.as_ref(),
            Some(through) => self
                .owner_of(through, &pod.namespace, pod.controller.as_ref())
                .and_then(|through| through.controller.as_ref()),
        };
        self.owner_of(&owner_rule.kind, &pod.namespace, controller)
            .map_or(OwnerLookup::Missing, OwnerLookup::Owner)
    }

    /// Returns the cached fields of each linked pod that applies to `pod`.
    fn linked<'a>(&'a self, rule: &Rule, pod: &BusyPod) -> Vec<&'a serde_json::Value> {
        let Some(label) = rule.spec.linked_label.as_deref() else {
            return Vec::new();
        };
        let Some(by_name) = self.linked.get(label) else {
            return Vec::new();
        };

        let link = (label.into(), PodKey::new(&pod.namespace, &pod.name));
        let names = self.linked_to.get(&link).into_iter().flatten();
        names
            .filter_map(|name| get(by_name, &pod.namespace, name))
            .filter(|linked| linked.applies_to(pod))
            .map(|linked| &linked.object)
            .collect()
    }

    /// Counts the other unfinished, governed pods with the same controller. Returns 0 unless the rule can delete the
    /// owner, because with other rules thousands of pods can share an owner.
    fn siblings(&self, rule: &Rule, pod: &BusyPod) -> usize {
        if rule.spec.on_idle != OnIdle::DeleteOwner {
            return 0;
        }
        let Some(controller) = &pod.controller else {
            return 0;
        };

        let keys = self
            .pods_by_controller
            .get(&controller.uid)
            .into_iter()
            .flatten();
        keys.filter_map(|key| self.governed(&key.namespace, &key.name))
            .map(|(_, other)| other)
            .filter(|other| other.uid != pod.uid && !other.is_finished())
            .filter(|other| is_controlled_by(other, &controller.uid))
            .count()
    }

    /// Returns the index of the rule that governs a pod, and that rule's view of the pod.
    pub(super) fn governed(&self, namespace: &str, name: &str) -> Option<(usize, &BusyPod)> {
        get(&self.pods, namespace, name)?
            .first_key_value()
            .map(|(rule, pod)| (*rule, pod))
    }

    /// Returns the pods on a node that a rule selects. It scans the selected pods of all nodes, so call it rarely.
    pub(super) fn selected_on(&self, node: &str) -> impl Iterator<Item = PodKey> {
        self.pods
            .values()
            .flat_map(HashMap::values)
            .filter_map(|views| views.values().next())
            .filter(move |pod| pod.node.as_deref() == Some(node))
            .map(|pod| PodKey::new(&pod.namespace, &pod.name))
    }

    /// Returns the names of the pods in a namespace that a rule selects.
    pub(super) fn selected_in(&self, namespace: &str) -> impl Iterator<Item = &str> {
        self.pods
            .get(namespace)
            .into_iter()
            .flatten()
            .map(|(name, _)| &**name)
    }
}

fn is_controlled_by(pod: &BusyPod, uid: &str) -> bool {
    pod.controller
        .as_ref()
        .is_some_and(|controller| *controller.uid == *uid)
}

/// The cached data that busy rules need for one pod.
pub struct BusyFacts<'a> {
    /// The rule that governs the pod. `None` if no rule does, the namespace is ignored, or the pod does not exist.
    pub governed: Option<GovernedPod<'a>>,
    /// UID of the pod with this name, governed or not. `None` if the pod has finished or is terminating, because the
    /// watch that reports this can lag behind the watch of governed pods.
    pub active_uid: Option<&'a str>,
    /// Non-handover holds for a pod with this name.
    pub holds: Vec<&'a HoldView>,
    /// The drain state of the pod's node.
    pub node: NodeDrain,
}

/// The rule that governs a pod, and the rule's inputs.
pub struct GovernedPod<'a> {
    /// The rule's index. `None` for a rule of the default policy.
    pub rule_index: Option<usize>,
    pub rule: &'a Rule,
    /// The objects from which the rule computes the pod's state.
    pub inputs: StateInputs<'a>,
    /// Number of other unfinished, governed pods with the same controller. 0 unless the rule can delete the controller.
    pub siblings: usize,
    /// The known eviction client that tainted the pod's node.
    pub tainted_by: Option<&'static belay_holds::evictors::Evictor>,
}

impl<'a> GovernedPod<'a> {
    fn by_default_policy(rule: &'a Rule, pod: &'a BusyPod, default: &'a DefaultInputs<'a>) -> Self {
        Self {
            rule_index: None,
            rule,
            inputs: StateInputs {
                default: Some(default),
                ..StateInputs::new(pod, OwnerLookup::NotConfigured)
            },
            siblings: 0,
            tainted_by: default.removal.and_then(|removal| removal.tainted_by),
        }
    }

    /// Returns whether a drain can hold the pod, or make it wait for its turn, although another eviction would not.
    fn depends_on_signal(&self, now: Timestamp) -> bool {
        let spec = &self.rule.spec;
        if !self.rule.is_default {
            return spec.wait_for == WaitFor::StatefulSet && spec.on_busy == OnBusy::Hold;
        }
        let reason = evaluate_state(self.rule, &self.inputs, now).reason;
        !matches!(reason, StateReason::Exempt(_) | StateReason::NotReady)
    }

    fn is_busy_or_starting(&self, now: Timestamp) -> bool {
        use belay_busy_rules::State::{Busy, Starting};

        matches!(
            evaluate_state(self.rule, &self.inputs, now).state,
            Busy | Starting
        )
    }
}

impl Index {
    pub fn rules(&self) -> &Arc<Vec<Rule>> {
        &self.rules
    }

    /// Calls `query` with a pod's busy facts, under the read lock. With a `scope`, a rule of the default policy can govern
    /// a pod that no configured rule selects, unless Belay's controller is stopped.
    pub fn busy<R>(
        &self,
        key: &PodKey,
        scope: Option<DefaultScope<'_>>,
        query: impl FnOnce(BusyFacts<'_>) -> R,
    ) -> R {
        let state = self.state.read();
        let pod = get(&state.pods, &key.namespace, &key.name).map(Box::as_ref);
        let mut governed = state.governed_pod(key, &self.rules);
        let scope = scope.filter(|_| governed.is_none() && !self.is_controller_stopped(&state));
        let assumes_drain = scope.is_some_and(|scope| scope.assumes_drain);

        let assumed_removal = assumes_drain.then(NodeRemoval::default);
        let default = pod.zip(scope).and_then(|(pod, scope)| {
            let removal = state.hard_removal(pod).or(assumed_removal.as_ref());
            state.default_inputs(pod, removal, scope)
        });
        let default_rule = default.as_ref().map(|it| (it.rule(), it.busy_pod()));
        if let (Some(default), Some((rule, pod))) = (&default, &default_rule) {
            governed = Some(GovernedPod::by_default_policy(rule, pod, default));
        }

        let waits_for_members = governed
            .as_ref()
            .is_some_and(|it| it.rule.spec.wait_for == WaitFor::StatefulSet);
        let members = match pod {
            Some(pod) if waits_for_members => state.members_of(pod, assumes_drain),
            _ => None,
        };
        if let (Some(governed), Some((members, departures))) = (&mut governed, &members) {
            governed.inputs.members = Some(members);
            governed.inputs.departures = departures.clone();
        }

        let node = match state.drain_state_of(pod, governed.as_ref()) {
            NodeDrain::None if assumes_drain => NodeDrain::Cordoned,
            node => node,
        };
        let hold_names = state.busy.holds_by_pod.get(key).into_iter().flatten();
        query(BusyFacts {
            governed,
            active_uid: pod.filter(|pod| pod.is_active()).map(|pod| &*pod.uid),
            holds: hold_names
                .filter_map(|name| get(&state.holds, &key.namespace, name))
                .collect(),
            node,
        })
    }

    /// Returns a job or a member whose eviction depends on its node's removal signal, if the cache shows no such signal.
    pub fn governed_pod_without_signal(
        &self,
        key: &PodKey,
        policy: &DefaultPolicy,
        now: Timestamp,
    ) -> Option<PodView> {
        let pod = {
            let state = self.state.read();
            let pod = get(&state.pods, &key.namespace, &key.name)?;
            if pod.node.is_none() || !pod.is_job_or_member() || state.hard_removal(pod).is_some() {
                return None;
            }
            (**pod).clone()
        };

        let scope = DefaultScope {
            policy,
            assumes_drain: true,
            now,
        };
        let is_affected = |governed: GovernedPod<'_>| governed.depends_on_signal(now);
        self.busy(key, Some(scope), |facts| {
            facts.governed.is_some_and(is_affected)
        })
        .then_some(pod)
    }

    /// Calls `query` with the cached owner of a pod that is being created.
    pub fn owner_of_new_pod<R>(
        &self,
        rule: &Rule,
        pod: &BusyPod,
        query: impl FnOnce(OwnerLookup<'_>) -> R,
    ) -> R {
        query(self.state.read().busy.lookup_owner(rule, pod))
    }

    /// Returns whether the pod has non-handover holds.
    pub fn has_busy_holds(&self, key: &PodKey) -> bool {
        self.state.read().busy.holds_by_pod.contains_key(key)
    }

    /// Returns whether the pod has Belay's hints, whether or not a rule governs it.
    pub fn has_busy_hints(&self, key: &PodKey) -> bool {
        self.state.read().busy.with_hints.contains(key)
    }

    /// Enqueues every pod that a busy rule selects, or that has Belay's hints or a non-handover hold.
    pub fn enqueue_busy_pods(&self) {
        let Some(dirty) = &self.dirty else { return };
        for key in self.busy_pods() {
            dirty.mark_pod(key);
        }
    }

    /// Returns the governed pods that are busy or starting, or for whose rule index `is_known` returns false.
    pub fn busy_or_starting_pods(
        &self,
        is_known: impl Fn(usize) -> bool,
        now: Timestamp,
    ) -> Vec<(String, String)> {
        let may_be_busy = |pod: GovernedPod<'_>| {
            !pod.rule_index.is_some_and(&is_known) || pod.is_busy_or_starting(now)
        };

        self.busy_pods()
            .into_iter()
            .filter(|key| self.busy(key, None, |facts| facts.governed.is_some_and(may_be_busy)))
            .map(|key| (key.namespace.into(), key.name.into()))
            .collect()
    }

    /// Returns every pod that a busy rule selects, or that has Belay's hints or a non-handover hold.
    fn busy_pods(&self) -> BTreeSet<PodKey> {
        let state = self.state.read();
        let governed = state
            .busy
            .pods
            .iter()
            .flat_map(|(namespace, pods)| pods.keys().map(|name| PodKey::new(namespace, name)));
        governed
            .chain(state.busy.holds_by_pod.keys().cloned())
            .chain(state.busy.with_hints.iter().cloned())
            .collect()
    }
}

/// Finds the pod's hold with this reason.
pub fn find_hold<'a>(
    holds: &[&'a HoldView],
    reason: HoldReason,
    pod: &BusyPod,
) -> Option<&'a HoldView> {
    let name = hold_name(reason, &pod.name, &pod.uid);
    holds
        .iter()
        .copied()
        .find(|hold| hold.name == name && hold.is_for(reason, &pod.uid))
}

impl State {
    /// Returns the rule that governs a pod, and collects the rule's inputs. No rule applies in an ignored namespace.
    fn governed_pod<'a>(&'a self, key: &PodKey, rules: &'a [Rule]) -> Option<GovernedPod<'a>> {
        let (rule_index, pod) = self.busy.governed(&key.namespace, &key.name)?;
        if self.ignored_namespaces.contains(&*key.namespace) {
            return None;
        }
        let rule = rules.get(rule_index)?;

        let inputs = StateInputs {
            linked: self.busy.linked(rule, pod),
            related: self.busy.related.for_pod(rule, pod),
            ..StateInputs::new(pod, self.busy.lookup_owner(rule, pod))
        };
        let node_removal = pod
            .node
            .as_deref()
            .and_then(|node| self.node_removals.get(node));

        Some(GovernedPod {
            rule_index: Some(rule_index),
            rule,
            inputs,
            siblings: self.busy.siblings(rule, pod),
            tainted_by: node_removal.and_then(|removal| removal.tainted_by),
        })
    }

    /// Returns the drain state of a pod's node. The watch of a rule's pods can be ahead of the watch of all pods.
    fn drain_state_of(
        &self,
        pod: Option<&PodView>,
        governed: Option<&GovernedPod<'_>>,
    ) -> NodeDrain {
        let group = pod.map(|pod| pod.shutdown.group).unwrap_or_default();
        match (governed.map(|it| it.inputs.pod), pod) {
            (Some(pod), _) => {
                self.drain_state(pod.node.as_deref(), pod.grace_period_seconds, group)
            }
            (None, Some(pod)) => self.drain_state(
                pod.node.as_deref(),
                Some(pod.shutdown.grace_seconds.into()),
                group,
            ),
            (None, None) => NodeDrain::None,
        }
    }

    /// Enqueues the pods whose non-handover holds depend on this version of a pod: the pod itself, and the other members
    /// of its StatefulSet.
    pub(super) fn enqueue_held_with(
        &self,
        key: &PodKey,
        pod: Option<&PodView>,
        affected: &mut Affected,
    ) {
        if self.busy.holds_by_pod.contains_key(key) {
            affected.pods.push(key.clone());
        }
        if let Some(set) = pod.and_then(PodView::stateful_set) {
            self.enqueue_held_members(&key.namespace, &set.uid, affected);
        }
    }

    /// Records whether a pod has Belay's hints.
    pub(super) fn set_has_hints(&mut self, key: PodKey, with_hints: bool, affected: &mut Affected) {
        if with_hints {
            affected.pods.push(key.clone());
            self.busy.with_hints.insert(key);
        } else if self.busy.with_hints.remove(&key) {
            affected.pods.push(key);
        }
    }
}

#[cfg(test)]
impl BusyIndex {
    /// Returns whether no object is cached, and no secondary index refers to one.
    pub(super) fn is_empty(&self) -> bool {
        // Exhaustive destructuring, so that a new field cannot be missed.
        let Self {
            pods,
            pods_by_controller,
            owners,
            owned,
            linked,
            linked_to,
            related,
            holds_by_pod,
            with_hints,
        } = self;

        pods.is_empty()
            && pods_by_controller.is_empty()
            && owners.values().all(HashMap::is_empty)
            && owned.is_empty()
            && linked.values().all(HashMap::is_empty)
            && linked_to.is_empty()
            && related.is_empty()
            && holds_by_pod.is_empty()
            && with_hints.is_empty()
    }
}
