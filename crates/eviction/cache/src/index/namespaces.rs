//! Namespaces that opt out with a label, or that opt in to the default policy with one.
//!
//! The API server does not call the webhook for a namespace that opts out. This module stops the controller from acting
//! there, and from reporting its workloads as protected.

use super::changes::{Affected, Indexed};
use super::{Index, PodKey, State};

/// The name of a namespace that has the ignore label.
#[derive(Clone, Debug)]
pub struct IgnoredNamespace(pub Box<str>);

/// The name of a namespace that has the label `belay.dev/protect`.
#[derive(Clone, Debug)]
pub struct ProtectedNamespace(pub Box<str>);

impl Index {
    /// Returns whether the namespace has opted out.
    pub fn ignores(&self, namespace: &str) -> bool {
        self.state.read().ignored_namespaces.contains(namespace)
    }
}

/// Enqueues the policies, workloads and pods that depend on a namespace's labels.
fn enqueue(state: &State, namespace: &str, affected: &mut Affected) {
    affected.policies.push(namespace.into());
    affected.add_workloads_in_handover(state, Some(namespace));
    state.enqueue_on_leaving_nodes(affected);
    for name in state.busy.selected_in(namespace) {
        affected.pods.push(PodKey::new(namespace, name));
    }
}

impl Indexed for IgnoredNamespace {
    fn clear(state: &mut State) {
        state.ignored_namespaces.clear();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        enqueue(state, &self.0, affected);
        state.ignored_namespaces.insert(self.0);
    }

    fn take(self, state: &mut State, affected: &mut Affected) {
        state.ignored_namespaces.remove(&self.0);
        enqueue(state, &self.0, affected);
    }

    fn enqueue_for_relist(state: &State, affected: &mut Affected) {
        for namespace in &state.ignored_namespaces {
            enqueue(state, namespace, affected);
        }
    }
}

impl Indexed for ProtectedNamespace {
    fn clear(state: &mut State) {
        state.protected_namespaces.clear();
    }

    fn put(self, state: &mut State, affected: &mut Affected) {
        enqueue(state, &self.0, affected);
        state.protected_namespaces.insert(self.0);
    }

    fn take(self, state: &mut State, affected: &mut Affected) {
        state.protected_namespaces.remove(&self.0);
        enqueue(state, &self.0, affected);
    }

    fn enqueue_for_relist(state: &State, affected: &mut Affected) {
        for namespace in &state.protected_namespaces {
            enqueue(state, namespace, affected);
        }
    }
}
