//! Warnings: facts that make a result less certain.

use schemars::JsonSchema;
use serde::Serialize;

/// Something that makes the result less certain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct Warning {
    /// Machine-readable reason, such as `PartialInput`.
    pub reason: WarningReason,
    /// Human-readable explanation.
    pub message: String,
    /// Up to 20 of the affected nodes, pods, pools, instance types or files. `belay plan` lists all workloads
    /// that lose redundancy.
    pub objects: Vec<String>,
}

impl Warning {
    /// The maximum number of objects that one warning lists. Its message has the total.
    pub const MAX_OBJECTS: usize = 20;

    /// Creates a warning. `message` consists of complete sentences.
    pub fn new(reason: WarningReason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            objects: Vec::new(),
        }
    }

    /// Sets the affected objects. Only the first [`Self::MAX_OBJECTS`] are kept.
    #[must_use]
    pub fn with_objects(self, objects: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            objects: objects
                .into_iter()
                .take(Self::MAX_OBJECTS)
                .map(Into::into)
                .collect(),
            ..self
        }
    }
}

/// The reason for a warning, from the most serious to the least serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, JsonSchema)]
pub enum WarningReason {
    /// The input looks incomplete: a must-gather, a few namespaces, a truncated dump, or objects without status.
    PartialInput,
    /// An object, or a file of a directory or archive, could not be parsed and was skipped.
    UnreadableObject,
    /// A manifest has a custom kind that may create pods, and Belay did not count them.
    KindNotCounted,
    /// A manifest has a field that Kubernetes does not know.
    UnknownField,
    /// Belay finds room on an existing node for a pod that kube-scheduler has marked Unschedulable.
    SchedulerDisagrees,
    /// A pod is placed by a scheduler whose rules Belay does not model.
    OtherScheduler,
    /// The free storage of a StorageClass is not in the input, or is less than the new volumes need together.
    StorageCapacity,
    /// Pods that would move have no CPU or memory requests, so they appear to fit anywhere.
    NoRequests,
    /// Pods that would be evicted have no controller, so nothing recreates them.
    UnmanagedPods,
    /// Pods that would be evicted run a Job or another task, which loses its progress.
    InterruptedTasks,
    /// Karpenter's search would evict pods whose replacement is rejected, or is from a newer template.
    PodsMayNotReturn,
    /// A node is NotReady, stuck deleting, or has not initialized. For `fit`, a starting node is treated as started.
    NodeNotReady,
    /// The plan removes a storage node, or all nodes of a node group, a taint or a DaemonSet. Or it leaves a single node
    /// for workloads, or a single zone for a workload that runs in several.
    LostRedundancy,
    /// Workloads have ready pods on several nodes now, and on only one node after the plan.
    ReducedRedundancy,
    /// The group label or a zone budget matches no node.
    UnusedSetting,
    /// Steps of the plan must wait for `consolidateAfter`, a scheduled disruption budget or another temporary condition.
    NotYet,
    /// All disruption budgets of a NodePool have a schedule and none is active, so Karpenter's disruptions are unlimited.
    NoActiveBudget,
    /// The search reached its time limit, so more savings may exist.
    SearchTimedOut,
    /// The result depends on a node group's minimum or maximum size, and the input does not show it.
    GroupLimitUnknown,
    /// A setting, such as a feature gate or an autoscaler flag, could not be read, so its default was assumed.
    AssumedSetting,
    /// The allocatable resources of a new node are an estimate.
    EstimatedAllocatable,
    /// A price is an estimate.
    EstimatedPrices,
    /// A volume does not detach from a drained node. Some eviction clients wait for it.
    StuckAttachment,
    /// Karpenter launches a node for a held pod, although its replacement already has one.
    ExtraNode,
    /// The drains leave no ready pod in any of the StatefulSets that one Service selects.
    ApplicationDown,
}
