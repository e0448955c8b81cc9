//! Selects the pods that `fit` evaluates, and adds the missing DaemonSet pods that are scheduled before them.

mod targets;
mod workloads;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use belay_kube_rules::eviction::Controller;
use belay_objects as objects;
use belay_objects::{DaemonSet, Expression, FitQuery, NodeTerm, Pod, PodSpec};

use super::Builder;
use super::pod::PodEntry;
use crate::ids::{IdVec, NodeId};
use crate::model::daemons::Daemon;
use crate::model::shape::Shape;
use crate::model::{Cluster, FitTarget, Node, Selection};
use crate::names::Name;
use crate::not_found::NotFound;
use targets::{Origins, unverified_warning};

pub(crate) use targets::{Target, Targets};
pub use workloads::{WorkloadClaim, WorkloadRequests};

/// The only node field that `matchFields` supports.
const NODE_NAME: &str = "metadata.name";

/// A DaemonSet from a manifest.
#[derive(Clone, Copy, Debug)]
pub(super) struct TargetDaemonSet {
    /// An index into `Targets::details`.
    target: u32,
    scheduler_name: Name,
    may_preempt: bool,
    /// The API server rejects all of its pods.
    is_invalid: bool,
}

impl Builder {
    /// Marks the existing pods that the query selects, and adds its new pods and DaemonSets. An empty query selects the
    /// unbound pods that are not terminating. Fails if a named pod is not found.
    pub(crate) fn add_fit_targets(&mut self, query: FitQuery) -> Result<Targets, NotFound> {
        let FitQuery {
            named,
            pods,
            daemon_sets,
            has_manifests,
            workloads,
        } = query;

        let namespaces = pods
            .iter()
            .map(|pod| &pod.metadata)
            .chain(daemon_sets.iter().map(|set| &set.metadata))
            .map(|meta| meta.namespace.as_str())
            .collect();
        let (quotas, warnings) = self.current_quotas(&namespaces);
        let mut targets = Targets {
            details: Vec::new(),
            workloads: workloads.iter().map(WorkloadRequests::from).collect(),
            quotas,
            warnings,
        };

        let is_query_empty =
            named.is_empty() && pods.is_empty() && daemon_sets.is_empty() && !has_manifests;
        if is_query_empty {
            self.select_unbound_pods(&mut targets);
        }
        for (namespace, name) in &named {
            let index = self.pod_index(namespace, name).ok_or_else(|| {
                NotFound(format!(
                    "no pending or running pod {namespace}/{name} found; specify a pod as NAMESPACE/POD, or a manifest \
                     with -f"
                ))
            })?;
            self.select_existing_pod(index, &mut targets);
        }

        let origins = Origins::new(&workloads);
        self.add_target_pods(pods, &origins, &mut targets);
        for set in daemon_sets {
            let target = origins.of_daemon_set(&set.metadata);
            self.add_target_daemon_set(set, target, &mut targets);
        }

        self.count_unused_claims(&mut targets.quotas);
        for (kind, name) in &self.admission.unverified {
            targets.warnings.push(unverified_warning(*kind, name));
        }
        Ok(targets)
    }

    /// Selects each pod that has no node and is not terminating.
    fn select_unbound_pods(&mut self, targets: &mut Targets) {
        for index in 0..self.pods.len() {
            let pod = &self.pods[index];
            if !pod.node.is_some() && !pod.eviction.is_terminating {
                self.select_existing_pod(index, targets);
            }
        }
    }

    fn select_existing_pod(&mut self, index: usize, targets: &mut Targets) {
        let pod = Arc::make_mut(&mut self.pods[index]);
        let target = Target {
            name: Some(self.names.text(pod.name).to_owned()),
            unscheduled: self.unscheduled.get(&(pod.namespace, pod.name)).cloned(),
            ..Target::default()
        };
        pod.fit_target = FitTarget::Yes;
        pod.target = Some(targets.push(target));
    }

    /// Admits and adds the pods of manifests. The first pod of each workload describes its requests.
    fn add_target_pods(&mut self, pods: Vec<Pod>, origins: &Origins<'_>, targets: &mut Targets) {
        let mut is_described = vec![false; targets.workloads.len()];
        for mut pod in pods {
            let mut target = origins.of_pod(&pod.metadata);
            target.creation = Some(self.review_pod(&pod.metadata, &mut pod.spec));

            if let Some(index) = target.workload
                && !is_described[index]
            {
                self.describe_workload(&mut targets.workloads[index], &pod.metadata, &pod.spec);
                is_described[index] = true;
            }

            self.add_new_pod(pod, targets.push(target));
        }
    }

    /// Adds a pod after admission. `target` is its index in `Targets::details`.
    fn add_new_pod(&mut self, mut pod: Pod, target: u32) {
        // The manifest may be `kubectl get` output for a running pod.
        pod.metadata.creation_timestamp = None;
        pod.metadata.deletion_timestamp = None;
        pod.status = objects::PodStatus::default();

        // kube-scheduler does not process a pod that specifies its node, and so preempts no pods for it.
        if !pod.spec.node_name.is_empty() {
            "Never".clone_into(&mut pod.spec.preemption_policy);
        }
        pin_to_node_name(&mut pod.spec);

        if let Some(entry) = self.pod_entry(&pod) {
            self.pods.push(Arc::new(PodEntry {
                fit_target: FitTarget::Yes,
                target: Some(target),
                ..entry
            }));
        }
    }

    /// Admits and adds the DaemonSet of a manifest. Unless its pods are invalid, they replace the existing ones.
    fn add_target_daemon_set(
        &mut self,
        mut set: DaemonSet,
        mut target: Target,
        targets: &mut Targets,
    ) {
        set.metadata.deletion_timestamp = None;
        let meta = &set.metadata;
        let mut spec = set.spec.template.spec.clone();
        let creation = self.review_pod(meta, &mut spec);
        if let Some(index) = target.workload {
            self.describe_workload(&mut targets.workloads[index], meta, &spec);
        }

        let key = (meta.namespace.clone(), meta.name.clone());
        let is_invalid = creation.is_invalid();
        let owner = (
            self.names.intern(&meta.namespace),
            self.names.intern(&meta.name),
        );
        if !is_invalid {
            // The replaced pods free their quota. Without their DaemonSet, assume that they equal the new pods.
            let old_spec = self
                .daemon_sets
                .get(&key)
                .map(|old| old.spec.template.spec.clone());
            let old_creation =
                old_spec.map(|mut old_spec| self.existing_pod_creation(meta, &mut old_spec));
            let count = self.remove_daemon_pods(owner);
            targets
                .quotas
                .release(old_creation.as_ref().unwrap_or(&creation), count);
        }

        target.creation = Some(creation);
        let daemon_set = TargetDaemonSet {
            target: targets.push(target),
            scheduler_name: self.names.intern_nonempty(spec.other_scheduler()),
            may_preempt: spec.may_preempt(),
            is_invalid,
        };
        self.target_daemon_sets.insert(owner, daemon_set);
        self.daemon_sets.insert(key, set);
    }

    /// Removes the pods of a DaemonSet. Returns the number of pods.
    fn remove_daemon_pods(&mut self, owner: (Name, Name)) -> usize {
        let mut count = 0;
        for index in 0..self.pods.len() {
            let pod = &self.pods[index];
            if pod.is_daemon() && !pod.is_gone && (pod.namespace, pod.owner) == owner {
                self.remove_pod(index);
                count += 1;
            }
        }
        count
    }

    /// Removes a pod and its generated ResourceClaims.
    pub(super) fn remove_pod(&mut self, index: usize) {
        let pod = Arc::make_mut(&mut self.pods[index]);
        pod.is_gone = true;

        for reference in &pod.claim_names {
            let is_generated = reference.for_replacement_pod() != Some(*reference);
            if is_generated {
                let namespace = self.names.text(pod.namespace).to_owned();
                let name = self.names.text(reference.claim).to_owned();
                self.devices.claims.remove(&(namespace, name));
            }
        }
    }

    /// Returns whether the API server rejects all pods of a DaemonSet, so that they use no capacity on new nodes.
    pub(super) fn is_invalid_daemon_set(&self, daemon: &Daemon) -> bool {
        self.target_daemon_sets
            .get(&(daemon.namespace, daemon.name))
            .is_some_and(|set| set.is_invalid)
    }

    /// Adds a pending pod for each node that should run a DaemonSet pod but does not. These pods, and the DaemonSet
    /// pods that are already pending, are scheduled to reserve their capacity.
    ///
    /// A DaemonSet from a manifest gets a reported pod for each of its nodes. An inferred DaemonSet gets no pods.
    pub(super) fn add_missing_daemon_pods(
        &mut self,
        daemons: &[Daemon],
        nodes: &IdVec<NodeId, Node>,
        selection: &Selection,
    ) {
        let mut existing = HashSet::new();
        for pod in self
            .pods
            .iter_mut()
            .filter(|pod| pod.is_daemon() && !pod.is_gone)
        {
            let node = daemon_pod_node(pod, &self.shapes[pod.shape as usize]);
            existing.insert((pod.namespace, pod.owner, node));

            let is_pending = !pod.node.is_some() && !pod.eviction.is_terminating;
            if is_pending && pod.fit_target == FitTarget::No {
                Arc::make_mut(pod).fit_target = FitTarget::Silently;
            }
        }

        for daemon in daemons.iter().filter(|daemon| !daemon.is_inferred) {
            let target = self
                .target_daemon_sets
                .get(&(daemon.namespace, daemon.name))
                .copied();
            let wanted = daemon.nodes(&self.names, &self.shapes, selection);
            let lacks_pod = |node: &NodeId| {
                target.is_some()
                    || !existing.contains(&(daemon.namespace, daemon.name, Some(nodes[*node].name)))
            };
            for (number, node) in (1..).zip(wanted.iter().filter(lacks_pod)) {
                let mut pod = pending_daemon_pod(daemon, node);
                if let Some(set) = target {
                    let name = format!("{}-{number}", self.names.text(daemon.name));
                    pod.name = self.names.intern(&name);
                    pod.fit_target = FitTarget::Yes;
                    pod.target = Some(set.target);
                    pod.scheduler_name = set.scheduler_name;
                    pod.may_preempt = set.may_preempt;
                }
                self.pods.push(Arc::new(pod));
            }
        }
    }

    /// Returns whether the pod exists and is not bound to a node.
    pub(super) fn is_unbound(&self, namespace: &str, name: &str) -> bool {
        self.pod_index(namespace, name)
            .is_some_and(|index| self.pods[index].node == Name::NONE)
    }
}

impl Cluster {
    /// Merges the shapes of target pods that differ only in labels that no scheduling rule reads, such as the pods of a
    /// StatefulSet or an indexed Job.
    pub(super) fn merge_target_shapes(&mut self) {
        let mut shape_by_key = HashMap::new();
        for pod in &mut self.pods {
            if pod.fit_target == FitTarget::No || pod.only_on.is_some() {
                continue;
            }

            let without_labels = Shape {
                labels: Box::default(),
                ..Shape::clone(&self.shapes[pod.shape as usize])
            };
            let rules = &self.topology.rules[pod.shape as usize];
            let key = (without_labels, &rules.counted_in, &rules.repelled_by);
            pod.shape = *shape_by_key.entry(key).or_insert(pod.shape);
        }
    }
}

/// Returns the node of a DaemonSet pod. Until the pod is bound, only its node affinity identifies that node.
fn daemon_pod_node(pod: &PodEntry, shape: &Shape) -> Option<Name> {
    if pod.node.is_some() {
        return Some(pod.node);
    }
    shape
        .required_terms
        .iter()
        .flatten()
        .flat_map(|term| &term.fields)
        .flat_map(|field| &field.values)
        .next()
        .copied()
}

/// Returns a DaemonSet's next pod for a node. It is scheduled, but not reported.
fn pending_daemon_pod(daemon: &Daemon, node: NodeId) -> PodEntry {
    PodEntry {
        owner: daemon.name,
        priority: daemon.priority,
        claim_names: daemon.claim_names.clone(),
        only_on: Some(node),
        fit_target: FitTarget::Silently,
        ..PodEntry::pending(
            daemon.namespace,
            daemon.name,
            daemon.shape,
            Controller::DaemonSet,
        )
    }
}

/// Replaces `spec.nodeName` with a required node affinity for that node.
pub(super) fn pin_to_node_name(spec: &mut PodSpec) {
    if spec.node_name.is_empty() {
        return;
    }

    let name_requirement = Expression {
        key: NODE_NAME.to_owned(),
        operator: "In".to_owned(),
        values: vec![std::mem::take(&mut spec.node_name)],
    };
    let affinity = &mut spec.affinity.node_affinity;
    match &mut affinity.required {
        Some(required) => {
            // An empty term matches no node. Adding the requirement would make it match this one.
            for term in &mut required.node_selector_terms {
                if *term != NodeTerm::default() {
                    term.match_fields.push(name_requirement.clone());
                }
            }
        }
        None => {
            let term = NodeTerm {
                match_fields: vec![name_requirement],
                ..NodeTerm::default()
            };
            affinity.required = Some(objects::NodeSelector {
                node_selector_terms: vec![term],
            });
        }
    }
}
