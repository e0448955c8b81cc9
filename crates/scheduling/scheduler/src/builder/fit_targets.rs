//! Selects the pods that `fit` evaluates, and adds those of manifests.

mod targets;
mod workloads;

use std::collections::HashMap;

use belay_objects as objects;
use belay_objects::{DaemonSet, FitQuery, Pod};
use jiff::Timestamp;

use super::daemons::TargetDaemonSet;
use super::pod::{PodEntry, pin_to_node_name};
use super::{Builder, Stalls};
use crate::model::shape::Shape;
use crate::model::{Cluster, FitTarget};
use crate::not_found::NotFound;
use targets::{Origins, unverified_warning};

pub(crate) use targets::{Target, Targets};
pub use workloads::{WorkloadClaim, WorkloadRequests};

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
            let index = self.find_pod(namespace, name).ok_or_else(|| {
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

        self.admission
            .count_unused_claims(self.claims(), &mut targets.quotas);
        for (kind, name) in &self.admission.unverified {
            targets.warnings.push(unverified_warning(*kind, name));
        }
        Ok(targets)
    }

    /// Returns the failures that keep pods Pending. Call this after [`Self::add_fit_targets`].
    pub(crate) fn stalls(&self, now: Timestamp) -> Stalls {
        Stalls::new(
            &self.interner.names,
            &self.pods,
            &self.nodes,
            &self.storage,
            &self.autoscalers.pods,
            &self.coverage,
            now,
        )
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
        let pod = &self.pods[index];
        let target = Target {
            name: Some(self.interner.names.text(pod.name).to_owned()),
            unscheduled: self.pods.unscheduled_condition(pod).cloned(),
            ..Target::default()
        };

        let pod = self.pods.make_mut(index);
        pod.fit_target = FitTarget::Yes;
        pod.target = Some(targets.push(target));
    }

    /// Admits and adds the pods of manifests. The first pod of each workload describes its requests.
    fn add_target_pods(&mut self, pods: Vec<Pod>, origins: &Origins<'_>, targets: &mut Targets) {
        let mut is_described = vec![false; targets.workloads.len()];
        for mut pod in pods {
            let mut target = origins.of_pod(&pod.metadata);
            target.creation = Some(self.reviewer().review_pod(&pod.metadata, &mut pod.spec));

            if let Some(index) = target.workload
                && !is_described[index]
            {
                targets.workloads[index].describe(self.claims(), &pod.metadata, &pod.spec);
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

        if let Some(entry) = PodEntry::new(&mut self.interner, &pod) {
            self.pods.push(PodEntry {
                fit_target: FitTarget::Yes,
                target: Some(target),
                ..entry
            });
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
        let creation = self.reviewer().review_pod(meta, &mut spec);
        if let Some(index) = target.workload {
            targets.workloads[index].describe(self.claims(), meta, &spec);
        }

        let key = (meta.namespace.clone(), meta.name.clone());
        let is_invalid = creation.is_invalid();
        let owner = (
            self.interner.names.intern(&meta.namespace),
            self.interner.names.intern(&meta.name),
        );
        if !is_invalid {
            // The replaced pods free their quota. Without their DaemonSet, assume that they equal the new pods.
            let old_spec = self
                .daemon_sets
                .objects
                .get(&key)
                .map(|old| old.spec.template.spec.clone());
            let old_creation = old_spec
                .map(|mut old_spec| self.reviewer().existing_pod_creation(meta, &mut old_spec));
            let count =
                self.pods
                    .remove_daemon_pods(&self.interner.names, owner, &mut self.devices);
            targets
                .quotas
                .release(old_creation.as_ref().unwrap_or(&creation), count);
        }

        target.creation = Some(creation);
        let daemon_set = TargetDaemonSet {
            target: targets.push(target),
            scheduler_name: self.interner.names.intern_nonempty(spec.other_scheduler()),
            may_preempt: spec.may_preempt(),
            is_invalid,
        };
        self.daemon_sets.targets.insert(owner, daemon_set);
        self.daemon_sets.objects.insert(key, set);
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
