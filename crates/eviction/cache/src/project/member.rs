//! Projects the pods of StatefulSets to their availability.

use belay_busy_rules::members::{Condition, Member, ordinal};

use super::{busy, condition, creation_time, deletion_start, node_name, text};
use crate::subset::PodSubset;

/// A pod of a StatefulSet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberPod {
    pub namespace: Box<str>,
    pub name: Box<str>,
    /// The UID of the pod's controller, and the pod's ordinal. `None` for an orphaned pod.
    pub slot: Option<(Box<str>, u32)>,
    pub member: Member,
}

/// Projects a pod that has the label of a StatefulSet's pods.
pub fn member(pod: &PodSubset) -> MemberPod {
    let meta = &pod.metadata;
    let name: Box<str> = text(meta.name.as_ref());
    let slot = busy::controller(meta)
        .map(|controller| controller.uid)
        .zip(ordinal(&name));

    MemberPod {
        namespace: text(meta.namespace.as_ref()),
        name,
        slot,
        member: availability(pod),
    }
}

fn availability(pod: &PodSubset) -> Member {
    let created = creation_time(&pod.metadata);
    let ready = condition(&pod.status.conditions, "Ready");
    let is_ready = ready.is_some_and(|ready| ready.status == "True");
    let changed_at = ready
        .and_then(|ready| ready.last_transition_time)
        .unwrap_or(created);

    let (condition, since) = match deletion_start(&pod.metadata) {
        // A deletion starts a new recovery, even if the pod was down before.
        Some(deleted_at) => (Condition::Terminating, deleted_at),
        None if is_ready => (Condition::Ready, changed_at),
        None if node_name(pod).is_none() => (Condition::Unscheduled, created),
        None => (Condition::NotReady, changed_at),
    };
    Member { condition, since }
}
