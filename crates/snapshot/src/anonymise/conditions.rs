//! Anonymizes status conditions. Any controller can add one, with names in its type, reason and message.

use serde_json::{Map, Value};

use super::Rename;

/// The types that are preserved. Add every type that a command reads.
const TYPES: &[&str] = &[
    "Available",
    "Consolidatable",
    "ContainersReady",
    "DiskPressure",
    "DisruptionAllowed",
    "DisruptionTarget",
    "DrainInProgress",
    "Drained",
    "Drifted",
    "Initialized",
    "InstanceTerminating",
    "Launched",
    "MaintenancePlanned",
    "MemoryPressure",
    "NetworkUnavailable",
    "NodeClassReady",
    "NodeRegistrationHealthy",
    "PIDPressure",
    "PodResizePending",
    "PodScheduled",
    "PreemptionScheduled",
    "Progressing",
    "Ready",
    "Rebooting",
    "Registered",
    "ReplicaFailure",
    "ValidationSucceeded",
];

/// The reasons that are preserved. Add every reason that a command reads.
const REASONS: &[&str] = &[
    "AwaitingReconciliation",
    "Infeasible",
    "InsufficientPods",
    "LaunchFailed",
    "NodeNotFound",
    "ProgressDeadlineExceeded",
    "ReplicaSetCreateError",
    "SchedulingGated",
    "SyncFailed",
    "Unschedulable",
];

/// Replaces a condition's type and reason unless they are well known, and removes its message.
pub(super) fn rename(condition: &mut Map<String, Value>, names: &mut dyn Rename) {
    condition.remove("message");
    for (field, preserved) in [("type", TYPES), ("reason", REASONS)] {
        if let Some(Value::String(text)) = condition.get_mut(field)
            && !preserved.contains(&text.as_str())
        {
            *text = names.name(text);
        }
    }
}
