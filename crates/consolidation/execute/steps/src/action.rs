//! The API writes that a command performs, as values.

use belay_kube_rules::api_versions::BELAY_V1ALPHA1;
use serde_json::Value as Json;

use super::Execution;
use belay_holds::action::{Event, Reference};
use belay_holds::view::ObjectRef;

/// A single idempotent write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Writes the running commands. The plan's resource version is a precondition, so a stale leader stops here.
    Record {
        plan: ObjectRef,
        /// `None` clears the command's record.
        execution: Option<Execution>,
        /// The other running commands, which are not changed.
        others: Vec<Execution>,
    },
    /// Adds Belay's taint to a node.
    Taint {
        node: String,
        /// The node's `spec.providerID`, so that a newer node with the same name is not tainted.
        provider_id: String,
    },
    /// Labels a node that has Belay's taint, so that external load balancers stop using it.
    ExcludeFromLoadBalancers { node: String },
    /// Removes Belay's taint and its load balancer label from a node, if present.
    Untaint { node: String },
    /// Creates a replacement NodeClaim.
    CreateNodeClaim(Json),
    /// Requests the eviction of a pod, regardless of its resource version.
    Evict(ObjectRef),
    /// Sets a pod's `status.nominatedNodeName`, unless the pod has changed since it was read.
    Nominate { pod: ObjectRef, node: String },
    /// Clears a pod's `status.nominatedNodeName`.
    ClearNomination(ObjectRef),
    /// Deletes the NodeClaim of a node that is being removed, regardless of its resource version.
    DeleteSource {
        name: String,
        /// Used as a precondition.
        uid: String,
    },
    /// Deletes an unused replacement NodeClaim, unless it has changed since it was read.
    DeleteReplacement(ObjectRef),
    /// Removes the replacement label and annotation from a node.
    UnlabelNode(String),
    /// Removes the replacement label and annotation from a NodeClaim.
    UnlabelNodeClaim(String),
    /// Emits an Event for the preceding writes, unless none of them changed anything.
    Event(Event),
}

/// The API server's limit on an Event note (`pkg/apis/core/validation/events.go`).
const MAX_NOTE_BYTES: usize = 1024;

impl Action {
    /// Returns whether this write reverts an earlier one. Such writes are attempted even if another of them is rejected.
    pub fn undoes(&self) -> bool {
        matches!(
            self,
            Self::Untaint { .. }
                | Self::DeleteReplacement(_)
                | Self::UnlabelNode(_)
                | Self::UnlabelNodeClaim(_)
                | Self::ClearNomination(_)
        )
    }

    /// Returns all running commands after this write, in their stored order, or `None` if it is not a `Record`.
    pub fn recorded(&self) -> Option<Vec<Execution>> {
        let Self::Record {
            execution, others, ..
        } = self
        else {
            return None;
        };
        let mut all: Vec<Execution> = execution.iter().chain(others).cloned().collect();
        all.sort_by_key(Execution::nodes);
        Some(all)
    }

    pub(super) fn event(
        regarding: Reference,
        warning: bool,
        reason: &'static str,
        mut note: String,
    ) -> Self {
        note.truncate(note.floor_char_boundary(MAX_NOTE_BYTES));
        Self::Event(Event {
            namespace: String::new(),
            regarding,
            related: None,
            warning,
            reason,
            action: "Consolidate",
            note,
        })
    }
}

/// Returns an Event reference to the ConsolidationPlan.
pub(super) fn regarding(plan: &ObjectRef) -> Reference {
    Reference {
        api_version: BELAY_V1ALPHA1,
        kind: "ConsolidationPlan",
        name: plan.name.clone(),
        uid: plan.uid.clone(),
        field: None,
    }
}
