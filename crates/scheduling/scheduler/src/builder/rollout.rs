//! Prepares the objects for a rollout, and creates those that its placement implies.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_kube_rules::labels::{HOSTNAME, ZONE};
use belay_kube_rules::node_pool::KARPENTER;
use belay_objects::{FitQuery, Node, Pod};

use super::drain::rename;
use super::node::true_condition;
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
            if let Some(index) = self.pod_index(&pod.metadata.namespace, &pod.metadata.name) {
                self.remove_pod(index);
                let creation = self.creation(&pod.metadata, &pod.spec);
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

    /// Adds a copy of one of a pool's nodes, in one of the `zones`. In an empty pool without a saved node, the node
    /// accepts no further pods.
    pub(crate) fn add_launched_node(
        &mut self,
        pool: &str,
        zones: &[String],
        pools_by_node: &BTreeMap<String, String>,
    ) -> Node {
        let is_in_zone = |node: &Node| zones.iter().any(|zone| node.metadata.zone() == Some(zone));
        let sample = pools_by_node
            .iter()
            .filter(|(_, name)| *name == pool)
            .filter_map(|(node, _)| self.nodes.get(node))
            .min_by_key(|node| {
                (
                    node.spec.unschedulable,
                    !is_in_zone(node),
                    node.spec.taints.len(),
                )
            })
            .or_else(|| self.saved_node_of(pool, zones));
        let mut node = sample.cloned().unwrap_or_default();

        let name = format!("{pool}-added-{}", self.nodes.len() + 1);
        rename(&mut node, &name);
        if !is_in_zone(&node)
            && let Some(zone) = zones.first()
        {
            node.metadata.labels.insert(ZONE.to_owned(), zone.clone());
        }
        node.metadata
            .labels
            .insert(HOSTNAME.to_owned(), name.clone());
        if self.node_pools.contains_key(pool) {
            node.metadata
                .labels
                .insert(KARPENTER.to_owned(), pool.to_owned());
        }

        node.metadata.annotations.0.remove(DO_NOT_DISRUPT);
        node.metadata.deletion_timestamp = None;
        node.spec.provider_id.clone_from(&name);
        node.status.conditions = vec![true_condition("Ready")];

        self.nodes.insert(name, node.clone());
        node
    }
}
