//! Selects the pods that `fit` evaluates, and adds the missing DaemonSet pods that are scheduled before them.

use std::collections::{HashMap, HashSet};

use super::Builder;
use super::pod::PodEntry;
use crate::cluster::daemons::Daemon;
use crate::cluster::pod::Kind;
use crate::cluster::shape::Shape;
use crate::cluster::{Cluster, FitTarget, Node, Selection};
use crate::ids::{IdVec, NodeId};
use crate::names::Name;
use crate::not_found::NotFound;
use crate::objects::{self, DaemonSet, Expression, NodeTerm, Pod, PodSpec};

/// The only node field that `matchFields` supports.
const NODE_NAME: &str = "metadata.name";

/// The pods that `fit` evaluates. An empty query selects all pending pods.
#[derive(Clone, Debug, Default)]
pub struct FitQuery {
    /// Existing pods, by namespace and name.
    pub named: Vec<(String, String)>,
    /// New pods as their controllers would create them, before admission.
    pub pods: Vec<Pod>,
    /// DaemonSets that are new or replace existing ones.
    pub daemon_sets: Vec<DaemonSet>,
    /// Whether manifests were given. If so, pending pods are not selected, even if the manifests create no pods.
    pub has_manifests: bool,
    /// The manifests that `pods` and `daemon_sets` come from, in the order of the input.
    pub workloads: Vec<QueriedWorkload>,
}

/// One pod template of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueriedWorkload {
    /// The manifest's kind, such as `Deployment` or `RayCluster`.
    pub kind: String,
    pub namespace: String,
    pub name: String,
    /// Which of the manifest's pod templates this is, if it has several, such as `head` or `workers`.
    pub role: Option<String>,
    /// The name of each pod in [`FitQuery::pods`], and its real name if that is known. Empty for a DaemonSet.
    pub pods: Vec<(String, Option<String>)>,
    /// Why the pods may have been misread, such as an unknown field. Their verdict is `Unknown`.
    pub unknown_because: Option<String>,
}

impl Builder {
    /// Marks the existing pods that the query selects, and adds its new pods.
    pub(crate) fn add_fit_targets(&mut self, query: FitQuery) -> Result<(), NotFound> {
        let FitQuery { named, pods, daemon_sets, has_manifests } = query;
        if named.is_empty() && pods.is_empty() && daemon_sets.is_empty() && !has_manifests {
            let pending = self.pods.iter_mut().filter(|pod| !pod.node.is_some() && !pod.is_terminating);
            pending.for_each(|pod| pod.fit_target = FitTarget::Yes);
        }
        for (namespace, name) in &named {
            let index = self.pod_index(namespace, name).ok_or_else(|| {
                NotFound(format!(
                    "no pending or running pod {namespace}/{name} found; specify a pod as NAMESPACE/POD, or a manifest \
                     with -f"
                ))
            })?;
            self.pods[index].fit_target = FitTarget::Yes;
        }
        for pod in pods {
            self.add_new_target(pod);
        }
        for mut set in daemon_sets {
            let meta = &mut set.metadata;
            meta.deletion_timestamp = None;
            let key = (self.names.intern(&meta.namespace), self.names.intern(&meta.name));
            // The new DaemonSet's pods replace the existing ones.
            let old = self.pods.iter_mut().filter(|pod| pod.kind == Kind::Daemon && (pod.namespace, pod.owner) == key);
            for pod in old {
                pod.is_gone = true;
                for generated_claim in
                    pod.claim_names.iter().filter(|claim| claim.for_replacement_pod() != Some(**claim))
                {
                    self.devices
                        .claims
                        .remove(&(meta.namespace.clone(), self.names.text(generated_claim.claim).to_owned()));
                }
            }
            self.target_daemon_sets.push(key);
            self.daemon_sets.insert((meta.namespace.clone(), meta.name.clone()), set);
        }
        Ok(())
    }

    fn add_new_target(&mut self, mut pod: Pod) {
        // The manifest may be `kubectl get` output for a running pod.
        let meta = &mut pod.metadata;
        (meta.creation_timestamp, meta.deletion_timestamp) = (None, None);
        pod.status = objects::PodStatus::default();
        self.admission.admit(&meta.namespace, &mut pod.spec);
        pin_to_node_name(&mut pod.spec);
        let entry = self.entry(&pod);
        self.pods.extend(entry.map(|entry| PodEntry { fit_target: FitTarget::Yes, is_pending: true, ..entry }));
    }

    /// Adds a pending pod for each node that should run a DaemonSet pod but does not.
    pub(super) fn add_missing_daemon_pods(
        &mut self,
        daemons: &[Daemon],
        nodes: &IdVec<NodeId, Node>,
        selection: &Selection,
    ) {
        let mut existing = HashSet::new();
        for pod in self.pods.iter_mut().filter(|pod| pod.kind == Kind::Daemon && !pod.is_gone) {
            // Until a DaemonSet pod is bound, only its node affinity identifies its node.
            let terms = self.shapes[pod.shape as usize].required_terms.iter().flatten();
            let pinned_node = terms.flat_map(|term| &term.fields).flat_map(|field| &field.values).next();
            existing.insert((
                pod.namespace,
                pod.owner,
                if pod.node.is_some() { Some(pod.node) } else { pinned_node.copied() },
            ));
            if !pod.node.is_some() && !pod.is_terminating && pod.fit_target == FitTarget::No {
                pod.fit_target = FitTarget::Silently;
            }
        }
        for daemon in daemons.iter().filter(|daemon| !daemon.is_inferred) {
            let is_target = self.target_daemon_sets.contains(&(daemon.namespace, daemon.name));
            let wanted = daemon.nodes(&self.names, &self.shapes, selection);
            let lacks_pod =
                |node: &NodeId| !existing.contains(&(daemon.namespace, daemon.name, Some(nodes[*node].name)));
            for (count, node) in (1..).zip(wanted.iter().filter(lacks_pod)) {
                let (name, target) = if is_target {
                    let name = format!("{}-{count}", self.names.text(daemon.name));
                    (self.names.intern(&name), FitTarget::Yes)
                } else {
                    (daemon.name, FitTarget::Silently)
                };
                self.pods.push(PodEntry {
                    owner: daemon.name,
                    priority: daemon.priority,
                    claim_names: daemon.claim_names.clone(),
                    only_on: Some(node),
                    fit_target: target,
                    ..PodEntry::pending(daemon.namespace, name, daemon.shape, Kind::Daemon)
                });
            }
        }
    }

    /// Returns whether the pod exists and is not bound to a node.
    pub(super) fn is_unbound(&self, namespace: &str, name: &str) -> bool {
        self.pod_index(namespace, name).is_some_and(|index| self.pods[index].node == Name::NONE)
    }
}

impl Cluster {
    /// Merges the shapes of target pods that differ only in labels that no scheduling rule reads, such as the pods of a
    /// StatefulSet or an indexed Job.
    pub(super) fn merge_target_shapes(&mut self) {
        let mut shape_by_key = HashMap::new();
        for pod in self.pods.iter_mut().filter(|pod| pod.fit_target != FitTarget::No && pod.only_on.is_none()) {
            let (shape, rules) = (&*self.shapes[pod.shape as usize], &self.topology.rules[pod.shape as usize]);
            let key = (Shape { labels: Box::default(), ..shape.clone() }, &rules.counted_in, &rules.repelled_by);
            pod.shape = *shape_by_key.entry(key).or_insert(pod.shape);
        }
    }
}

/// Converts `spec.nodeName` into an equivalent required node affinity.
pub(super) fn pin_to_node_name(spec: &mut PodSpec) {
    if spec.node_name.is_empty() {
        return;
    }
    let values = vec![std::mem::take(&mut spec.node_name)];
    let name_requirement = Expression { key: NODE_NAME.to_owned(), operator: "In".to_owned(), values };
    match &mut spec.affinity.node_affinity.required {
        Some(required) => {
            let terms = required.node_selector_terms.iter_mut().filter(|term| **term != NodeTerm::default());
            terms.for_each(|term| term.match_fields.push(name_requirement.clone()));
        }
        none => {
            let node_selector_terms = vec![NodeTerm { match_fields: vec![name_requirement], ..NodeTerm::default() }];
            *none = Some(objects::NodeSelector { node_selector_terms });
        }
    }
}
