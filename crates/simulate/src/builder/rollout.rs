//! Prepares the objects for a rollout, and creates those that its placement implies.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::do_not_disrupt::DO_NOT_DISRUPT;
use belay_core::labels::{HOSTNAME, ZONE};
use belay_core::node_pool::KARPENTER;
use belay_objects::{Condition, FitQuery, Node, Pod};

use super::drain::rename;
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
                targets.quotas.load(&current, &pod.metadata.namespace);
                targets
                    .quotas
                    .release(&self.creation(&pod.metadata, &pod.spec), 1);
            }
        }
        // A quota from a manifest keeps the status that it has in the cluster.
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
        let members = pools_by_node
            .iter()
            .filter(|(_, name)| *name == pool)
            .filter_map(|(node, _)| self.nodes.get(node));
        let is_in_zone = |node: &Node| zones.iter().any(|zone| node.metadata.zone() == Some(zone));
        let sample = members.min_by_key(|node| {
            (
                node.spec.unschedulable,
                !is_in_zone(node),
                node.spec.taints.len(),
            )
        });
        let sample = sample.or_else(|| self.saved_node_of(pool, zones));
        let mut node = sample.cloned().unwrap_or_default();
        let name = format!("{pool}-added-{}", self.nodes.len() + 1);
        rename(&mut node, &name);
        let zone = zones.first().filter(|_| !is_in_zone(&node));
        let labels = [
            (HOSTNAME, Some(&*name)),
            (ZONE, zone.map(String::as_str)),
            (KARPENTER, self.pools.contains_key(pool).then_some(pool)),
        ];
        node.metadata.labels.extend(
            labels
                .into_iter()
                .filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned()))),
        );
        node.metadata.annotations.0.remove(DO_NOT_DISRUPT);
        node.metadata.deletion_timestamp = None;
        node.spec.provider_id.clone_from(&name);
        node.status.conditions = vec![Condition {
            type_: "Ready".into(),
            status: "True".into(),
            ..Condition::default()
        }];
        self.nodes.insert(name, node.clone());
        node
    }
}
