//! The writes of a command, as values.

use serde_json::Value as Json;

use super::Execution;
use crate::action::{Event, Reference};
use crate::view::ObjectRef;

/// One write. Each may be performed twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write `status.execution`. The plan's version is a precondition, so a leader with an old view stops here.
    Record {
        /// The ConsolidationPlan.
        plan: ObjectRef,
        /// The record; absent takes it away.
        execution: Option<Execution>,
    },
    /// Add Belay's taint to those of a node.
    Taint {
        /// Its name.
        node: String,
        /// Its `spec.providerID`: a successor of the same name is not touched.
        provider_id: String,
    },
    /// Take Belay's taint off a node, where it has it.
    Untaint {
        /// Its name.
        node: String,
    },
    /// Create the replacement.
    CreateNodeClaim(Json),
    /// Delete the NodeClaim of a node that goes, whatever was written to it.
    DeleteSource {
        /// Its name.
        name: String,
        /// Its UID, as a precondition.
        uid: String,
    },
    /// Delete a replacement that nobody uses, if it is as it was.
    DeleteReplacement(ObjectRef),
    /// Take the label and the annotation of a replacement off a node.
    UnlabelNode(String),
    /// The same off a NodeClaim.
    UnlabelNodeClaim(String),
    /// Tell people of the writes before it; nothing is told where none of them changed anything.
    Event(Event),
}

/// The API server takes a note of 1,024 bytes at most (`pkg/apis/core/validation/events.go`).
const NOTE: usize = 1024;

impl Action {
    /// It takes something back, and is worth a try even where another such write is refused.
    pub fn undoes(&self) -> bool {
        matches!(
            self,
            Self::Untaint { .. } | Self::DeleteReplacement(_) | Self::UnlabelNode(_) | Self::UnlabelNodeClaim(_)
        )
    }

    pub(super) fn event(regarding: Reference, warning: bool, reason: &'static str, mut note: String) -> Self {
        note.truncate(note.floor_char_boundary(NOTE));
        let namespace = String::new();
        Self::Event(Event { namespace, regarding, related: None, warning, reason, action: "Consolidate", note })
    }
}

/// The ConsolidationPlan, for an Event.
pub(super) fn regarding(plan: &ObjectRef) -> Reference {
    let (name, uid) = (plan.name.clone(), plan.uid.clone());
    Reference { api_version: "belay.dev/v1alpha1", kind: "ConsolidationPlan", name, uid, field: None }
}
