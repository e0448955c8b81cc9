//! State that shows why a handover or a hold does not apply: volumes that only one node can mount, and opt-in
//! annotations that have no effect.

use belay_holds::action::Reference;
use belay_holds::policy;
use belay_holds::view::{DeploymentView, PodView};

use super::changes::{Affected, Indexed};
use super::{Index, State, get, insert, remove};
use crate::project::VolumeClaim;

impl State {
    /// Returns the first of a Deployment's claims that only one node can mount.
    pub(super) fn exclusive_claim<'a>(&self, deployment: &'a DeploymentView) -> Option<&'a str> {
        let mut claims = deployment.claims.iter().map(String::as_str);
        claims.find(|claim| get(&self.exclusive_claims, &deployment.namespace, claim).is_some())
    }

    /// Returns why the annotation on a pod's workload does not protect it.
    pub(super) fn annotation_error_for(&self, pod: &PodView) -> Option<String> {
        if pod.replica_set.is_some() {
            let deployment = self.deployment_of(pod)?;
            return policy::annotation_error(deployment);
        }
        self.stateful_set_of(pod)?.annotation_error.clone()
    }
}

impl Index {
    /// Returns the workloads in a namespace whose opt-in annotation has no effect, each with the reason.
    pub fn annotation_errors(&self, namespace: &str) -> Vec<(Reference, String)> {
        let state = self.state.read();
        let mut errors = Vec::new();

        for (_, deployment) in state.deployments.get(namespace).into_iter().flatten() {
            if let Some(error) = policy::annotation_error(deployment) {
                errors.push((Reference::workload(deployment), error));
            }
        }

        for (name, set) in state.stateful_sets.get(namespace).into_iter().flatten() {
            if let Some(error) = &set.annotation_error {
                let reference = Reference {
                    kind: "StatefulSet",
                    ..Reference::deployment(name, &set.object.uid)
                };
                errors.push((reference, error.clone()));
            }
        }

        errors
    }
}

impl Indexed for VolumeClaim {
    fn clear(state: &mut State) {
        state.exclusive_claims.clear();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        if !self.is_exclusive {
            return self.take(state, affected);
        }

        let before = insert(&mut state.exclusive_claims, &self.namespace, &self.name, ());
        if before.is_none() {
            affected.policies.push(self.namespace);
        }
    }

    fn take(self, state: &mut State, affected: &mut Affected) {
        if remove(&mut state.exclusive_claims, &self.namespace, &self.name).is_some() {
            affected.policies.push(self.namespace);
        }
    }

    fn enqueue_for_relist(state: &State, affected: &mut Affected) {
        affected
            .policies
            .extend(state.exclusive_claims.keys().cloned());
        affected.add_workloads_in_handover(state, None);
    }
}
