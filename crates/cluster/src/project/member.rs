//! Projects the pods of StatefulSets to their availability.

use belay_decide::busy::members::{Condition, Member, ordinal};
use jiff::{SignedDuration, Timestamp};

use crate::watch::subset::PodSubset;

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
    let created = meta
        .creation_timestamp
        .as_ref()
        .map_or(Timestamp::UNIX_EPOCH, |time| time.0);
    let ready = pod
        .status
        .conditions
        .iter()
        .find(|condition| condition.type_ == "Ready");
    let is_ready = ready.is_some_and(|ready| ready.status == "True");
    let changed_at = ready
        .and_then(|ready| ready.last_transition_time.as_ref())
        .map_or(created, |time| time.0);
    let (condition, since) = match &meta.deletion_timestamp {
        Some(deletion) => {
            // A deletion starts a new recovery, even if the pod was down before.
            // `deletionTimestamp` is the end of the grace period.
            let grace =
                SignedDuration::from_secs(meta.deletion_grace_period_seconds.unwrap_or_default());
            let deleted_at = deletion.0.saturating_sub(grace).unwrap_or(deletion.0);
            (Condition::Terminating, deleted_at)
        }
        None if is_ready => (Condition::Ready, changed_at),
        None if pod.spec.node_name.as_deref().is_none_or(str::is_empty) => {
            (Condition::Unscheduled, created)
        }
        None => (Condition::NotReady, changed_at),
    };
    let name: Box<str> = super::text(meta.name.as_ref());
    let slot = super::busy::controller(meta)
        .map(|controller| controller.uid)
        .zip(ordinal(&name));
    MemberPod {
        namespace: super::text(meta.namespace.as_ref()),
        name,
        slot,
        member: Member { condition, since },
    }
}
