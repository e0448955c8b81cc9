//! Namespaces that opt out with a label. The API server does not call the webhook for them. This module stops the
//! controller from acting in them, and from reporting their workloads as protected.

use super::changes::{Affected, Indexed};
use super::{Index, PodKey, State};

/// The name of a namespace that has the ignore label.
#[derive(Clone, Debug)]
pub struct IgnoredNamespace(pub Box<str>);

impl Index {
    /// Returns whether the namespace has opted out.
    pub fn ignores(&self, namespace: &str) -> bool {
        self.state.read().ignored_namespaces.contains(namespace)
    }
}

/// Enqueues the policies, workloads and pods that depend on whether a namespace is ignored.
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
