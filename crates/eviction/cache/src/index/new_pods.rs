//! Queries for the admission of a new pod, and the state that only they need.
//!
//! An admission policy can reject a pod because of what Belay added. The ReplicaSet then reports a failure and retries
//! immediately, so Belay adds nothing to the pods of a workload with a recent failure, whatever its cause.

use std::collections::{BTreeMap, HashMap};

use belay_config::DefaultPolicy;
use belay_holds::action::Reference;
use belay_holds::answer::format_time;
use belay_holds::new_pod::NewPod;
use belay_holds::node_affinity::{self, HandoverState};
use belay_holds::policy::Consent;
use belay_holds::pre_stop::{self, Sleep};
use belay_holds::view::hold::Phase;
use belay_holds::view::{DeploymentView, ReplicaSetView};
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
    /// The latest failure of a ReplicaSet, by the UID of its workload.
    rejections: HashMap<Box<str>, Rejection>,
}

struct Rejection {
    /// The API server's error.
    message: Box<str>,
    /// Until when the workload's pods remain unchanged.
    paused_until: Timestamp,
}

impl NewPods {
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    /// Records the failure that a ReplicaSet had until its update at `now`, if any, and forgets the older rejections.
    pub(super) fn note_rejection(
        &mut self,
        before: &ReplicaSetView,
        now: Timestamp,
        affected: &mut Affected,
    ) {
        let (Some(message), Some(workload)) = (&before.failure, &before.deployment) else {
            return;
        };

        let rejection = Rejection {
            message: message.clone(),
            paused_until: now.saturating_add(PAUSE_AFTER_REJECTION).unwrap_or(now),
        };
        self.rejections.retain(|_, older| now < older.paused_until);
        self.rejections.insert(workload.clone(), rejection);
        affected.policies.push(before.namespace.clone());
    }
}

impl State {
    fn has_failing_set(&self, deployment: &DeploymentView) -> bool {
        let sets = self.replica_sets_of(deployment);
        sets.iter().any(|set| set.failure.is_some())
    }

    fn pre_stop_sleep(
        &self,
        deployment: &DeploymentView,
        default: &DefaultPolicy,
        now: Timestamp,
    ) -> Option<Sleep> {
        let settings = self.protection(deployment, default)?.settings;
        // Most pods get no sleep, and need not wait until their workload's pods are collected.
        if settings.sleep_seconds() == 0 {
            return None;
        }
        pre_stop::sleep(&self.workload(deployment), &settings, now)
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

        let rejection = state.new_pods.rejections.get(deployment.uid.as_str());
        rejection.is_some_and(|rejection| now < rejection.paused_until)
            || state.has_failing_set(deployment)
    }

    /// Returns the workloads whose new pods lack their `preStop` sleep because of a rejection, each with an Event's note.
    /// Omits those whose pods are still rejected, because they get no pod at all.
    pub fn omitted_sleeps(
        &self,
        namespace: &str,
        default: &DefaultPolicy,
        now: Timestamp,
    ) -> Vec<(Reference, String)> {
        let state = self.state.read();

        let mut omitted = Vec::new();
        for (uid, rejection) in &state.new_pods.rejections {
            if now < rejection.paused_until
                && let Some(key) = state.deployment_names.get(uid)
                && &*key.namespace == namespace
                && let Some(deployment) = state.deployment(key)
                && !state.has_failing_set(deployment)
                && state.pre_stop_sleep(deployment, default, now).is_some()
            {
                let note = format!(
                    "Belay adds no preStop sleep to the new pods of {} until {}, because the API server rejected a pod: {}",
                    deployment.title(),
                    format_time(rejection.paused_until, now),
                    rejection.message
                );
                omitted.push((Reference::workload(deployment), note));
            }
        }
        omitted
    }

    /// Returns whether a new pod of the workload can be a held pod's replacement.
    ///
    /// A released pod can remain for minutes, even after its drain. Only a workload that has opted in avoids its node then.
    pub fn is_in_handover(
        &self,
        namespace: &str,
        workload: &str,
        consent: Option<Consent>,
    ) -> bool {
        let end = if consent == Some(Consent::Default) {
            Phase::Released
        } else {
            Phase::Completed
        };

        let state = self.state.read();
        let mut holds = state.holds_of(&WorkloadKey::new(namespace, workload));
        holds.any(|hold| hold.status.phase < end)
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

    /// Returns who requested the workload's protection. Returns `None` if it is not protected, or not cached yet.
    pub fn consent(
        &self,
        namespace: &str,
        workload: &str,
        default: &DefaultPolicy,
    ) -> Option<Consent> {
        let state = self.state.read();
        let deployment = get(&state.deployments, namespace, workload)?;
        Some(state.protection(deployment, default)?.settings.consent)
    }

    /// Returns the `preStop` sleep for the workload's pods, if it is protected and can have one.
    pub fn pre_stop_sleep(
        &self,
        namespace: &str,
        workload: &str,
        default: &DefaultPolicy,
        now: Timestamp,
    ) -> Option<Sleep> {
        let state = self.state.read();
        let deployment = get(&state.deployments, namespace, workload)?;
        state.pre_stop_sleep(deployment, default, now)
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
