//! Predicts the next pod of each DaemonSet from its template and its running pods.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_kube_rules::node_pool::KARPENTER;
use belay_kube_rules::taints::{
    DISK_PRESSURE, MEMORY_PRESSURE, NETWORK_UNAVAILABLE, NOT_READY, PID_PRESSURE, UNREACHABLE,
    UNSCHEDULABLE,
};
use belay_objects as objects;
use belay_objects::{Annotations, DaemonSet, PodSpec, Toleration};

use super::pod::PodEntry;
use super::source::NodeSource;
use super::{Builder, requests};
use crate::model::claims::ClaimName;
use crate::model::daemons::{Daemon, PodSource};
use crate::model::expression::{Expression, value_of};
use crate::model::shape::{NodeTerm, Shape};
use crate::names::Name;

/// The pod label that records the generation of the DaemonSet's template.
const TEMPLATE_GENERATION: &str = "pod-template-generation";

/// Tolerations that the DaemonSet controller adds to every pod (`pkg/controller/daemon/util/daemonset_util.go`).
const TOLERATED: [(&str, &str); 6] = [
    (NOT_READY, "NoExecute"),
    (UNREACHABLE, "NoExecute"),
    (DISK_PRESSURE, "NoSchedule"),
    (MEMORY_PRESSURE, "NoSchedule"),
    (PID_PRESSURE, "NoSchedule"),
    (UNSCHEDULABLE, "NoSchedule"),
];

/// The additional toleration for `hostNetwork` pods.
const TOLERATED_ON_HOST: (&str, &str) = (NETWORK_UNAVAILABLE, "NoSchedule");

/// Indexes into `Builder::pods`, by the namespace and name of the pods' DaemonSet.
type PodsByOwner = BTreeMap<(Name, Name), Vec<usize>>;

impl Builder {
    /// Removes the DaemonSets from the builder, and returns the next pod of each one that is not being deleted, highest
    /// priority first. If DaemonSets were not read, they are inferred from their pods.
    pub(super) fn daemons(&mut self, sources: &[NodeSource]) -> Vec<Daemon> {
        let mut pods_by_owner = PodsByOwner::new();
        for (index, pod) in self.pods.iter().enumerate() {
            if pod.is_daemon() && !pod.is_gone {
                let owner = (pod.namespace, pod.owner);
                pods_by_owner.entry(owner).or_default().push(index);
            }
        }

        let mut daemons = Vec::new();
        for set in std::mem::take(&mut self.daemon_sets).into_values() {
            let key = (
                self.names.intern(&set.metadata.namespace),
                self.names.intern(&set.metadata.name),
            );
            let pods = pods_by_owner.remove(&key).unwrap_or_default();
            if set.metadata.deletion_timestamp.is_none() {
                daemons.push(self.daemon(key, set, &pods));
            }
        }
        if !self.read_kinds.contains(&objects::Kind::DaemonSet) {
            daemons.extend(self.infer_daemons(sources, &pods_by_owner));
        }

        daemons.sort_by_key(|daemon| {
            let namespace = self.names.text(daemon.namespace);
            let name = self.names.text(daemon.name);
            (Reverse(daemon.priority), namespace, name)
        });
        daemons
    }

    /// Infers DaemonSets from their pods.
    ///
    /// A DaemonSet pod's required node affinity only specifies its own node. So that of the DaemonSet is assumed to
    /// exclude only the NodePools that have initialized nodes and none of its pods on them.
    fn infer_daemons(
        &mut self,
        sources: &[NodeSource],
        pods_by_owner: &PodsByOwner,
    ) -> Vec<Daemon> {
        let pool_by_node: HashMap<&str, &str> = sources
            .iter()
            .filter(|source| source.is_initialized(false))
            .map(|source| &source.node.metadata)
            .filter_map(|node| Some((&*node.name, node.label(KARPENTER)?)))
            .collect();
        let all_pools: BTreeSet<&str> = pool_by_node.values().copied().collect();

        let mut daemons = Vec::new();
        for (key, pods) in pods_by_owner {
            let pools_with_pod: BTreeSet<&str> = pods
                .iter()
                .map(|pod| self.names.text(self.pods[*pod].node))
                .filter_map(|node| pool_by_node.get(node).copied())
                .collect();
            let pools_without_pod: Vec<String> = all_pools
                .difference(&pools_with_pod)
                .map(|pool| (*pool).to_owned())
                .collect();
            daemons.extend(self.inferred_daemon(*key, pods, &pools_without_pod));
        }
        daemons
    }

    /// Predicts a DaemonSet's next pod from the newest of its `pods`. The required node affinity is replaced by one
    /// that only rules out `excluded_pools`. The node selector and the tolerations are unchanged.
    fn inferred_daemon(
        &mut self,
        (namespace, name): (Name, Name),
        pods: &[usize],
        excluded_pools: &[String],
    ) -> Option<Daemon> {
        let newest = self.newest_pod(pods.iter().copied())?.clone();

        let in_other_pool = Expression::new(&mut self.names, KARPENTER, "NotIn", excluded_pools);
        let term = NodeTerm {
            expressions: [in_other_pool].into(),
            fields: Box::default(),
        };
        let shape = Shape {
            required_terms: Some([term].into()),
            ..Shape::clone(&self.shapes[newest.shape as usize])
        };

        Some(Daemon {
            namespace,
            name,
            source: PodSource::DaemonSet,
            shape: self.intern_shape(shape),
            priority: newest.priority,
            is_inferred: true,
            claim_names: newest
                .claim_names
                .iter()
                .filter_map(ClaimName::for_replacement_pod)
                .collect(),
            claims: None,
        })
    }

    fn newest_pod(&self, pods: impl Iterator<Item = usize>) -> Option<&PodEntry> {
        pods.map(|pod| &*self.pods[pod])
            .max_by_key(|pod| (pod.created, self.names.text(pod.name)))
    }

    /// Predicts a DaemonSet's next pod from its template, and from the newest of its `pods` that has that template.
    fn daemon(
        &mut self,
        (namespace, name): (Name, Name),
        set: DaemonSet,
        pods: &[usize],
    ) -> Daemon {
        let meta = set.metadata;
        let template = set.spec.template;
        let generation = meta.annotation(Annotations::TEMPLATE_GENERATION);
        let current_pods = pods
            .iter()
            .copied()
            .filter(|pod| self.has_generation(&self.pods[*pod], generation));
        let running = self
            .newest_pod(current_pods)
            .map(|pod| (pod.shape, pod.priority));

        let mut spec = template.spec;
        // The DaemonSet controller selects nodes by the template, so tolerations added by admission do not apply.
        let tolerations = with_controller_tolerations(&spec);
        let previously_needed = self.admission.needed.clone();
        self.admission.admit(&meta.namespace, &mut spec);
        spec.tolerations = tolerations;
        super::fit_targets::pin_to_node_name(&mut spec);

        let requests = self.intern_requests(&requests::for_spec(&spec));
        let mut shape = Shape::new(
            &mut self.names,
            &meta.namespace,
            &template.metadata.labels,
            &spec,
            requests,
        );
        if let Some((running_shape, priority)) = running {
            copy_mutations(&mut shape, &self.shapes[running_shape as usize]);
            spec.priority = priority;
            // The running pod shows the result of admission, so the input needs no further kinds for this DaemonSet.
            self.admission.needed = previously_needed;
        }

        Daemon {
            namespace,
            name,
            source: PodSource::DaemonSet,
            shape: self.intern_shape(shape),
            priority: spec.priority,
            is_inferred: false,
            claim_names: spec
                .resource_claims
                .iter()
                .map(|claim| ClaimName::from_object(&mut self.names, claim))
                .collect(),
            claims: None,
        }
    }

    /// Returns whether a pod is from this generation of its DaemonSet's template. An unknown one matches.
    fn has_generation(&self, pod: &PodEntry, generation: Option<&str>) -> bool {
        let labels = &self.shapes[pod.shape as usize].labels;
        let pod_generation = self
            .names
            .find(TEMPLATE_GENERATION)
            .and_then(|key| value_of(labels, key));
        match (pod_generation, generation) {
            (Some(actual), Some(expected)) => self.names.text(actual) == expected,
            _ => true,
        }
    }
}

/// Copies the fields that a webhook or an autoscaler may have changed in the running pod: the requests, the node
/// selector and any additional host ports.
fn copy_mutations(next: &mut Shape, running: &Shape) {
    next.requests.clone_from(&running.requests);
    next.node_selector.clone_from(&running.node_selector);

    let extra_ports = running
        .ports
        .iter()
        .filter(|port| !next.ports.contains(port));
    next.ports = next.ports.iter().chain(extra_ports).cloned().collect();
}

fn with_controller_tolerations(spec: &PodSpec) -> Vec<Toleration> {
    let toleration = |(key, effect): (&str, &str)| Toleration {
        key: key.into(),
        operator: "Exists".into(),
        value: String::new(),
        effect: effect.into(),
    };

    let mut tolerations = spec.tolerations.clone();
    tolerations.extend(TOLERATED.map(toleration));
    if spec.host_network {
        tolerations.push(toleration(TOLERATED_ON_HOST));
    }
    tolerations
}
