//! Finds the pods whose replacement differs from them, because of a newer template or an in-place resize.

use std::collections::HashMap;

use belay_core::eviction::Controller;
use belay_core::labels::REVISION_HASH;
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
struct Latest {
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
pub(super) struct Updates(HashMap<SetName, Latest>);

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
        let mut latest = Latest {
            revision: revision.to_owned(),
            spec: spec.clone(),
            partition,
            has_ready_pod: None,
        };
        apply_defaults(&mut latest.spec);
        self.0.insert(
            (set.metadata.namespace.clone(), set.metadata.name.clone()),
            latest,
        );
    }

    /// Returns the pod that would replace this one, if that is from a newer template.
    pub(super) fn add_pod(&mut self, pod: &Pod) -> Option<NewerPod> {
        if self.0.is_empty() {
            return None;
        }
        let revision = pod.metadata.label(REVISION_HASH)?;
        let latest = self.0.get_mut(&set_name(&pod.metadata)?)?;
        if revision == latest.revision {
            latest.has_ready_pod = latest.has_ready_pod.max(Some(pod.status.is_ready()));
            return None;
        }
        let ordinal = pod
            .metadata
            .name
            .rsplit('-')
            .next()
            .and_then(|number| number.parse().ok());
        if ordinal.is_some_and(|ordinal: u64| ordinal < latest.partition) {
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

fn set_name(pod: &Meta) -> Option<SetName> {
    let owner = pod.owner_references.iter().find(|owner| owner.controller)?;
    (pod.pod_controller() == Controller::StatefulSet)
        .then(|| (pod.namespace.clone(), owner.name.clone()))
}

/// Returns whether `new` is known to fit wherever `old` fits. Containers are compared by name, because a webhook that
/// added a sidecar to the old pod also adds it to the new one.
fn needs_no_more(old: &PodSpec, new: &PodSpec) -> bool {
    let is_covered = |new: &Container| {
        containers(old)
            .find(|old| old.name == new.name)
            .is_some_and(|old| {
                let mut requests = new.resources.requests.iter();
                requests.all(|(name, amount)| {
                    old.resources
                        .requests
                        .get(name)
                        .is_some_and(|had| amount <= had)
                }) && new
                    .ports
                    .iter()
                    .all(|port| port.host_port == 0 || old.ports.contains(port))
            })
    };
    let mut own_tolerations = old
        .tolerations
        .iter()
        .filter(|one| !one.key.starts_with(NODE_CONDITION_TAINTS));
    let mut claims = new
        .volumes
        .iter()
        .filter(|one| one.persistent_volume_claim.is_some() || one.ephemeral.is_some());
    containers(new).all(is_covered)
        && claims.all(|one| old.volumes.contains(one))
        && new.other_scheduler() == old.other_scheduler()
        && own_tolerations.all(|one| new.tolerations.contains(one))
        && new
            .node_selector
            .iter()
            .all(|(key, value)| old.node_selector.get(key) == Some(value))
        && new.resources == old.resources
        && new.affinity == old.affinity
        && new.topology_spread_constraints == old.topology_spread_constraints
        && new.resource_claims == old.resource_claims
        && new.runtime_class_name == old.runtime_class_name
}
