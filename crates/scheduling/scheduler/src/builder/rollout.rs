//! Prepares the objects for a rollout, and creates those that its placement implies.

use std::collections::BTreeSet;

use belay_objects::{FitQuery, Object, Pod};

use super::{Builder, Targets};
use crate::not_found::NotFound;

impl Builder {
    /// Like [`Self::add_fit_targets`], but also removes the `deleted` pods and frees their quota.
    pub(crate) fn add_rollout_targets(
        &mut self,
        query: FitQuery,
        deleted: &[Pod],
    ) -> Result<Targets, NotFound> {
        let namespaces: BTreeSet<&str> = self.admission.quotas.keys().map(String::as_str).collect();
        let (current, _) = self.current_quotas(&namespaces);
        let mut targets = self.add_fit_targets(query)?;

        for pod in deleted {
            if let Some(index) = self.find_pod(&pod.metadata.namespace, &pod.metadata.name) {
                self.pods
                    .remove(&self.interner.names, index, &mut self.devices);
                let creation = self
                    .admission
                    .creation(self.claims(), &pod.metadata, &pod.spec);
                targets.quotas.load(&current, &pod.metadata.namespace);
                targets.quotas.release(&creation, 1);
            }
        }

        // Also return the other quotas that are in use, so that a quota from a manifest keeps the status that it has in
        // the cluster.
        for (namespace, quotas) in &self.admission.quotas {
            if quotas.values().any(|quota| !quota.status.used.is_empty()) {
                targets.quotas.load(&current, namespace);
            }
        }

        Ok(targets)
    }

    /// Returns a new pod as the API server would store it.
    pub(crate) fn admitted(&mut self, pod: &Pod) -> Pod {
        let mut pod = pod.clone();
        self.admission.admit(&pod.metadata.namespace, &mut pod.spec);
        pod
    }

    /// Binds the unbound claims of a placed pod. Returns those claims and their new volumes.
    pub(crate) fn bind_claims(&mut self, pod: &Pod) -> Vec<Object> {
        let node = self.nodes.objects().get(&pod.spec.node_name);
        self.storage
            .bind_claims(pod, node.map(|node| &node.metadata))
    }
}
