//! Queries for the pods that share a node with a pinned pod ([`belay_decide::pinned`]).

use std::collections::{BTreeSet, HashSet};

use belay_decide::node_removal::NodeRemoval;
use belay_decide::policy::{DefaultPolicy, is_opted_out};
use belay_decide::view::PodView;

use super::{Index, PodKey, State, get};

/// A pod that may be pinned to its node.
#[derive(Clone, Debug)]
pub struct LeavingPod {
    pub pod: PodView,
    /// `None` if the cache does not show that the node is being removed.
    pub removal: Option<NodeRemoval>,
}

impl State {
    /// Returns whether the pod's workload shows that the pod is never held as a pinned pod.
    fn is_exempt(&self, pod: &PodView) -> bool {
        match self.deployment_of(pod) {
            Some(deployment) => {
                is_opted_out(deployment.handover.as_deref())
                    || !deployment.template.is_pinned_to_node && deployment.claims.is_empty()
            }
            None => self.stateful_set_of(pod).is_some_and(|set| set.is_opted_out),
        }
    }
}

impl Index {
    /// Returns the pod, unless the cache shows that it is not pinned or has opted out.
    pub fn possibly_pinned_pod(&self, namespace: &str, name: &str) -> Option<LeavingPod> {
        let state = self.state.read();
        let pod = get(&state.pods, namespace, name)?;
        let removal = state.node_removals.get(pod.node.as_deref()?).filter(|removal| !removal.soft);
        let is_exempt = state.ignored_namespaces.contains(namespace) || state.is_exempt(pod);
        (!is_exempt).then(|| LeavingPod { pod: (**pod).clone(), removal: removal.cloned() })
    }

    /// Returns the pods on a node that a policy protects or a busy rule selects.
    pub fn protected_pods_on(&self, node: &str, default: &DefaultPolicy) -> BTreeSet<PodKey> {
        let state = self.state.read();
        let sets: HashSet<_> = state.sets_by_node.get(node).into_iter().flatten().collect();
        let of_protected_sets = sets.into_iter().filter_map(|set| {
            let key = state.deployment_names.get(state.set_owner.get(set)?)?;
            state.protection(get(&state.deployments, &key.namespace, &key.name)?, default)?;
            let pods = state.pods.get(&*key.namespace)?;
            Some(state.pods_by_set.get(set)?.iter().filter_map(|name| pods.get(name)))
        });
        let on_node = of_protected_sets.flatten().filter(|pod| pod.node.as_deref() == Some(node));
        on_node.map(|pod| PodKey::new(&pod.namespace, &pod.name)).chain(state.busy.selected_on(node)).collect()
    }
}
