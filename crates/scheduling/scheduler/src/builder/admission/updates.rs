//! Describes the replacements that differ from their pods, because of a newer template or an in-place resize.

use std::collections::HashMap;

use belay_kube_rules::eviction::Controller;
use belay_kube_rules::labels::REVISION_HASH;
use belay_objects::{
    Container, Meta, PendingUpdate, Pod, PodSpec, PodStatus, SecurityViolations, Workload,
};

use super::{apply_defaults, containers};

/// The prefix of the taints for which admission adds tolerations to every pod (`DefaultTolerationSeconds`).
const NODE_CONDITION_TAINTS: &str = "node.kubernetes.io/";

/// The namespace and the name of a StatefulSet.
type SetName = (String, String);

/// The latest template of a StatefulSet.
#[derive(Clone, Debug)]
struct LatestTemplate {
    revision: String,
    spec: PodSpec,
    /// A pod with a lower ordinal keeps its revision (`newVersionedStatefulSetPod` in `pkg/controller/statefulset`).
    partition: u64,
    /// Whether a pod from this template is ready. `None` if there is no such pod.
    has_ready_pod: Option<bool>,
}

/// The pod that a controller would create from its latest template.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct NewerPod {
    /// A pending pod with the template's spec and the old pod's claims.
    pub(super) pod: Pod,
    pub(super) needs_more: bool,
    pub(super) violations: SecurityViolations,
}

impl NewerPod {
    pub(super) fn new(old: &Pod, spec: &PodSpec) -> Self {
        // No real pod has a colon in its name.
        let name = format!("{}:updated", old.metadata.name);
        let claims = old
            .spec
            .volumes
            .iter()
            .filter(|volume| volume.persistent_volume_claim.is_some());
        let pod = Pod {
            metadata: Meta {
                name,
                uid: String::new(),
                deletion_timestamp: None,
                ..old.metadata.clone()
            },
            spec: PodSpec {
                volumes: claims.cloned().collect(),
                node_name: String::new(),
                ..spec.clone()
            },
            status: PodStatus {
                phase: "Pending".to_owned(),
                ..PodStatus::default()
            },
        };

        Self {
            pod,
            needs_more: !needs_no_more(&old.spec, spec),
            violations: spec.security_violations(),
        }
    }
}

/// The StatefulSets with an unfinished update.
#[derive(Clone, Debug, Default)]
pub(super) struct Updates(HashMap<SetName, LatestTemplate>);

impl Updates {
    pub(super) fn add_set(&mut self, set: &Workload) {
        let Some(PendingUpdate {
            revision,
            partition,
            spec,
        }) = set.pending_update()
        else {
            return;
        };

        let mut latest = LatestTemplate {
            revision: revision.to_owned(),
            spec: spec.clone(),
            partition,
            has_ready_pod: None,
        };
        apply_defaults(&mut latest.spec);

        let name = (set.metadata.namespace.clone(), set.metadata.name.clone());
        self.0.insert(name, latest);
    }

    /// Returns the pod that would replace this one, if that is from a newer template. For a pod that already has the
    /// latest template, records whether it is ready.
    pub(super) fn add_pod(&mut self, pod: &Pod) -> Option<NewerPod> {
        if self.0.is_empty() {
            return None;
        }

        let revision = pod.metadata.label(REVISION_HASH)?;
        let latest = self.0.get_mut(&set_name(&pod.metadata)?)?;
        if revision == latest.revision {
            let has_ready_pod = latest.has_ready_pod == Some(true) || pod.status.is_ready();
            latest.has_ready_pod = Some(has_ready_pod);
            return None;
        }

        let is_below_partition =
            ordinal(&pod.metadata).is_some_and(|ordinal| ordinal < latest.partition);
        if is_below_partition {
            return None;
        }
        Some(NewerPod::new(pod, &latest.spec))
    }

    /// Returns whether the pod's StatefulSet has pods from its latest template, and none of them is ready.
    pub(super) fn has_failed(&self, pod: &Meta) -> bool {
        set_name(pod)
            .and_then(|set| self.0.get(&set))
            .is_some_and(|latest| latest.has_ready_pod == Some(false))
    }
}

/// Returns the number at the end of the name of a StatefulSet's pod.
fn ordinal(pod: &Meta) -> Option<u64> {
    pod.name.rsplit('-').next()?.parse().ok()
}

fn set_name(pod: &Meta) -> Option<SetName> {
    let owner = pod.controller()?;
    (pod.pod_controller() == Controller::StatefulSet)
        .then(|| (pod.namespace.clone(), owner.name.clone()))
}

/// Returns whether `new` is known to fit wherever `old` fits. Containers are compared by name, because a webhook that
/// added a sidecar to the old pod also adds it to the new one.
fn needs_no_more(old: &PodSpec, new: &PodSpec) -> bool {
    let are_containers_covered = containers(new).all(|new_container| {
        containers(old)
            .find(|old_container| old_container.name == new_container.name)
            .is_some_and(|old_container| container_needs_no_more(old_container, new_container))
    });
    let has_no_new_claim = new
        .volumes
        .iter()
        .filter(|volume| volume.persistent_volume_claim.is_some() || volume.ephemeral.is_some())
        .all(|volume| old.volumes.contains(volume));
    let keeps_tolerations = old
        .tolerations
        .iter()
        .filter(|toleration| !toleration.key.starts_with(NODE_CONDITION_TAINTS))
        .all(|toleration| new.tolerations.contains(toleration));
    let has_no_new_selector = new
        .node_selector
        .iter()
        .all(|(key, value)| old.node_selector.get(key) == Some(value));

    are_containers_covered
        && has_no_new_claim
        && keeps_tolerations
        && has_no_new_selector
        && new.other_scheduler() == old.other_scheduler()
        && new.resources == old.resources
        && new.affinity == old.affinity
        && new.topology_spread_constraints == old.topology_spread_constraints
        && new.resource_claims == old.resource_claims
        && new.runtime_class_name == old.runtime_class_name
}

/// Returns whether `new` has no larger request and no other host port than `old`.
fn container_needs_no_more(old: &Container, new: &Container) -> bool {
    let has_no_larger_request = new.resources.requests.iter().all(|(name, amount)| {
        let old_amount = old.resources.requests.get(name);
        old_amount.is_some_and(|old_amount| amount <= old_amount)
    });
    let has_no_new_host_port = new
        .ports
        .iter()
        .all(|port| port.host_port == 0 || old.ports.contains(port));
    has_no_larger_request && has_no_new_host_port
}
