//! Reads a node's abnormal states from its Node and NodeClaim.

use belay_objects::Condition;

use super::source::NodeSource;
use crate::model::Health;
use crate::names::Names;

pub(super) fn health(names: &mut Names, source: &NodeSource) -> Health {
    let node = &source.node;
    let claim = source.claim.as_ref();

    let ready = node
        .status
        .conditions
        .iter()
        .find(|condition| condition.type_ == "Ready");
    let has_taint = |key: &str| node.spec.taints.iter().any(|taint| taint.key == key);
    let startup_taint = claim
        .iter()
        .flat_map(|claim| &claim.spec.startup_taints)
        .find(|startup| has_taint(&startup.key));
    let deletions = [
        node.metadata.deletion_timestamp,
        claim.and_then(|claim| claim.metadata.deletion_timestamp),
    ];

    Health {
        is_not_ready: ready.is_some_and(|ready| ready.status != "True"),
        is_rebooting: claim.is_some_and(|claim| {
            Condition::find_true(&claim.status.conditions, "Rebooting").is_some()
        }),
        ready_changed_at: ready.and_then(|ready| ready.last_transition_time),
        deleted_at: deletions.into_iter().flatten().min(),
        startup_taint: startup_taint.map(|taint| names.intern(&taint.key)),
    }
}
