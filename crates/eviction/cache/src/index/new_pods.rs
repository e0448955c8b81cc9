//! Queries for the admission of a new pod, and the state that only they need.
//!
//! An admission policy can reject a pod because of what Belay added. The ReplicaSet then reports a failure and retries
//! immediately, so Belay adds nothing to the pods of a workload with a recent failure, whatever its cause.

use std::collections::{BTreeMap, HashMap};

use belay_config::DefaultPolicy;
use belay_holds::new_pod::NewPod;
use belay_holds::node_affinity::{self, HandoverState};
use belay_holds::pre_stop;
use belay_holds::view::hold::Phase;
use jiff::{SignedDuration, Timestamp};

use super::changes::{Affected, Indexed};
use super::{Index, NamespacedMap, State, WorkloadKey, get, insert, remove};
use crate::project::selectors::SelectingService;

/// How long after a failure has ended the workload's pods remain unchanged. Without this pause, every pod of a scale-up
/// would be rejected once.
const PAUSE_AFTER_REJECTION: SignedDuration = SignedDuration::from_mins(10);

#[derive(Default)]
pub(super) struct NewPods {
    services: NamespacedMap<SelectingService>,
    /// When a ReplicaSet's failure last ended, by the UID of its workload.
    rejected_until: HashMap<Box<str>, Timestamp>,
}

impl NewPods {
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    /// Records that the API server rejected the workload's pods until `now`, and forgets the older rejections.
    pub(super) fn end_rejection(&mut self, workload_uid: &str, now: Timestamp) {
        self.rejected_until
            .retain(|_, at| now.duration_since(*at) < PAUSE_AFTER_REJECTION);
        self.rejected_until.insert(workload_uid.into(), now);
    }
}

/// The workloads of these queries are specified by [`super::derive_workload_name`].
impl Index {
    /// Returns whether the API server rejects the workload's pods, or has done so recently.
    pub fn has_rejected_pods(&self, namespace: &str, workload: &str, now: Timestamp) -> bool {
        let state = self.state.read();
        let Some(deployment) = get(&state.deployments, namespace, workload) else {
            return false;
        };

        let ended_at = state.new_pods.rejected_until.get(deployment.uid.as_str());
        ended_at.is_some_and(|at| now.duration_since(*at) < PAUSE_AFTER_REJECTION)
            || state
                .replica_sets_of(deployment)
                .iter()
                .any(|set| set.failure.is_some())
    }

    /// Returns whether the workload has a hold that is not completed.
    pub fn is_in_handover(&self, namespace: &str, workload: &str) -> bool {
        let state = self.state.read();
        let mut holds = state.holds_of(&WorkloadKey::new(namespace, workload));
        holds.any(|hold| hold.status.phase != Phase::Completed)
    }

    /// Returns the nodes that a new pod of the workload should avoid.
    pub fn nodes_to_avoid(&self, namespace: &str, workload: &str, pod: &NewPod) -> Vec<String> {
        let state = self.state.read();
        let holds: Vec<_> = state
            .holds_of(&WorkloadKey::new(namespace, workload))
            .collect();
        let handover = HandoverState {
            holds: &holds,
            leaving_nodes: &state.nodes_being_removed(),
        };

        node_affinity::nodes_to_avoid(&handover, |name| {
            state
                .nodes
                .get(name)
                .is_some_and(|node| pod.is_excluded_from(node))
        })
    }

    /// Returns whether the workload is protected. Returns false if it is not cached yet.
    pub fn protects_new_pod(
        &self,
        namespace: &str,
        workload: &str,
        default: &DefaultPolicy,
    ) -> bool {
        let state = self.state.read();
        get(&state.deployments, namespace, workload)
            .is_some_and(|deployment| state.protection(deployment, default).is_some())
    }

    /// Returns the `preStop` sleep for the workload's pods, if it is protected and can have one.
    pub fn pre_stop_seconds(
        &self,
        namespace: &str,
        workload: &str,
        default: &DefaultPolicy,
        now: Timestamp,
    ) -> Option<u32> {
        let state = self.state.read();
        let deployment = get(&state.deployments, namespace, workload)?;
        let protection = state.protection(deployment, default)?;
        pre_stop::seconds(&state.workload(deployment), &protection.settings, now)
    }

    /// Returns whether a Service selects a pod with these labels.
    pub fn has_service(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        let selects = |service: &SelectingService| {
            let mut required = service.selector.iter();
            required.all(|(key, value)| labels.get(&**key).is_some_and(|found| *found == **value))
        };

        let state = self.state.read();
        let in_namespace = state.new_pods.services.get(namespace);
        in_namespace.is_some_and(|services| services.values().any(selects))
    }
}

impl Indexed for SelectingService {
    fn clear(state: &mut State) {
        state.new_pods.services.clear();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        if self.selector.is_empty() {
            return self.take(state, affected);
        }

        let namespace = self.namespace.clone();
        let name = self.name.clone();
        insert(&mut state.new_pods.services, &namespace, &name, self);
    }

    fn take(self, state: &mut State, _: &mut Affected) {
        remove(&mut state.new_pods.services, &self.namespace, &self.name);
    }

    fn enqueue_for_relist(_: &State, _: &mut Affected) {}
}
