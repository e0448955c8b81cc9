//! Machine-readable reasons why a pod cannot be scheduled or a node cannot be removed.

use schemars::JsonSchema;
use serde::{Serialize, Serializer};

macro_rules! reasons {
    ($($(#[doc = $doc:literal])+ $name:ident,)*) => {
        /// The reason why a pod cannot be scheduled, a node cannot be removed, or a result cannot be predicted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Reason {
            $($(#[doc = $doc])+ $name,)*
        }

        impl Reason {
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns whether the reason explains why a new node's devices cannot be predicted.
            pub fn is_unpredictable(self) -> bool {
                self >= Self::NonLocalDevice
            }

            /// Returns whether the reason is a failure of another component, which keeps a pod Pending even if it fits.
            pub fn is_stall(self) -> bool {
                matches!(self, Self::ScaleUpFailed | Self::AutoscalerNotReady | Self::VolumeNotProvisioned)
            }

            /// Returns the reason's published name.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

reasons! {
    /// The node is cordoned. In a plan, also if the node is within its `consolidateAfter`, or if no other node remains.
    Unschedulable,
    /// The node has a taint that the pod does not tolerate.
    Taints,
    /// The node does not match the pod's node selector or node affinity, does not declare a feature that the pod needs,
    /// or is excluded by `--destinations`.
    NodeAffinity,
    /// Another pod on the node uses a host port that the pod needs.
    HostPorts,
    /// The node has insufficient free resources for the pod's requests.
    Resources,
    /// The node has reached its volume attachment limit.
    VolumeLimits,
    /// One of the pod's volumes is not available on the node: it is in another zone or local to another node, no
    /// PersistentVolume is left to bind, or the StorageClass has too little free storage. A plan also does not move a pod
    /// that shares a `ReadWriteOnce` disk with another pod.
    VolumeAffinity,
    /// The node would violate the pod's topology spread constraints.
    TopologySpread,
    /// The node does not satisfy the pod's pod affinity.
    PodAffinity,
    /// The node would violate the pod anti-affinity of this pod or of another pod.
    PodAntiAffinity,
    /// The devices that the pod requests do not exist on the node or are in use. With `--search Prefixes`, this applies
    /// to every pod that requests devices.
    Devices,
    /// The pod has a scheduling gate.
    SchedulingGates,
    /// A ResourceClaim or ResourceClaimTemplate that the pod uses is missing, is being deleted, or is not in the input.
    /// Create it, or add it to the input.
    ClaimNotFound,
    /// A PersistentVolumeClaim or PersistentVolume that the pod uses is missing, is unusable, or is not in the input.
    /// Also reported for a `ReadWriteOncePod` claim that another pod uses.
    VolumeNotFound,
    /// A NodePool's limits or a node group's maximum size allow no other node, or Cluster Autoscaler adds none for the pod.
    PoolLimits,
    /// No instance type that the pools can launch is large enough and available, or `--isolation` allows none.
    NoInstanceType,
    /// The replacement node is not cheaper than the nodes that it would replace, or its price is unknown. Also
    /// reported for a node with a price of 0.
    NotCheaper,
    /// The pods would need more than one replacement node.
    SeveralNewNodes,
    /// The node is being deleted, or has a taint with which Karpenter, Cluster Autoscaler or Belay marks its removal.
    Deleting,
    /// The node is not initialized yet, or Karpenter is rebooting it.
    Uninitialized,
    /// A pending pod has the node in `status.nominatedNodeName`, or Karpenter nominated it in the last 20 seconds. The
    /// target also keeps an empty node that pending or evicted pods need.
    Nominated,
    /// The node has no label for its NodePool or node group, or its NodePool or NodeClaim no longer exists.
    NoNodePool,
    /// The node's NodePool has a fixed number of nodes, or the node runs the control plane.
    StaticPool,
    /// A Karpenter node lacks the label for its instance type, zone or capacity type. With `--search Prefixes`, also if
    /// Karpenter cannot launch its instance type.
    UnknownInstanceType,
    /// The node runs only DaemonSet and static pods, or Karpenter treats it as empty because its pods have very low
    /// deletion costs. The diagnosis reports whether an autoscaler removes it.
    ///
    /// The node needs no plan and can receive pods.
    Empty,
    /// The NodePool's `consolidationPolicy` is `WhenEmpty`. Or it is `Balanced`, and the savings are too small for the
    /// pods that would be disrupted. That check is skipped if prices are unknown.
    Policy,
    /// Pods were added to or removed from the node within `consolidateAfter`, or `consolidateAfter` is `Never`.
    ConsolidateAfter,
    /// The node or one of its pods has `karpenter.sh/do-not-disrupt`. The controller also reports this for a busy pod.
    /// In a node group, it includes `scale-down-disabled`, and a blocking `safe-to-evict` unless the pod's priority is
    /// below -10.
    ///
    /// The values `"false"` and `"on-completion"` of `safe-to-evict` block the removal.
    DoNotDisrupt,
    /// A PodDisruptionBudget blocks the eviction of one of the node's pods.
    PodDisruptionBudget,
    /// The NodePool's disruption budgets never allow a removal, or are used up by nodes that are NotReady or stuck.
    DisruptionBudget,
    /// The node group is at its minimum size, or the node is the last one of an AKS system pool or of the cluster.
    MinSize,
    /// The node exists for a DaemonSet pod, a static pod or the data on its disks, as an ingress or storage node does.
    Dedicated,
    /// The node is in a NodePool in `Execute` mode, and has a pod of a namespace that you excluded.
    ExcludedNamespace,
    /// Nothing would recreate a pod on another node: it has no controller, runs a task for a custom controller, belongs to a
    /// custom DaemonSet, or is detached by a handover.
    NotRecreated,
    /// The API server would reject a pod's replacement, for example because of a deleted PriorityClass, a ResourceQuota or
    /// Pod Security.
    ReplacementRejected,
    /// A StatefulSet would recreate a pod from a newer template that requests more, has other constraints, or has no ready
    /// pod.
    TemplateChanged,
    /// The node was not evaluated, because the search timed out, `--node-pool` omits its pool, or the input is unusable.
    NotSearched,
    /// The pod's requests or limits are invalid, such as a negative request or a request above its limit.
    InvalidResources,
    /// The pod's PriorityClass does not exist, or the pod specifies another priority or preemption policy.
    PriorityClass,
    /// The pod's RuntimeClass does not exist, or the pod's overhead or node selector conflicts with it.
    RuntimeClass,
    /// The pod or one of its new PersistentVolumeClaims violates a LimitRange.
    LimitRange,
    /// A claim of the pod requests `adminAccess`, but the namespace lacks the label
    /// `resource.kubernetes.io/admin-access=true`.
    AdminAccess,
    /// The pod or one of its new claims exceeds a ResourceQuota, or a container omits a request or limit that the quota
    /// requires.
    ResourceQuota,
    /// Belay may have misread the pod's manifest, for example because of an unknown field. The verdict is `Unknown`.
    UncertainManifest,
    /// The pool fails to add nodes. Cluster Autoscaler reports a backoff, an unhealthy group or instances that did not
    /// join, or a NodeClaim did not launch or register. The autoscaler can also ignore the pod's ResourceClaim.
    ScaleUpFailed,
    /// The pod needs a new node, but no pod of Cluster Autoscaler or Karpenter is ready.
    AutoscalerNotReady,
    /// A PersistentVolumeClaim of the pod needs a CSI driver that is not installed, or has waited for its volume for
    /// more than 5 minutes.
    VolumeNotProvisioned,
    /// A ResourceClaim needs a device that is not local to a node, such as a network fabric device. Check again once
    /// the node exists, or share a ResourceClaim that is already allocated.
    NonLocalDevice,
    /// A device selector matches an attribute that is unique to each machine, such as a UUID or a serial number. Select
    /// devices by model or capacity instead.
    PinnedDevice,
    /// The ResourceSlices of a resource pool do not match their `resourceSliceCount`, or contradict each other. Wait
    /// for the driver, or run `belay template NODE` for another node. Omit the count in slices that you write.
    IncompletePool,
    /// A device selector cannot be parsed or exceeds a limit. Correct the selector at the position in the message.
    InvalidSelector,
    /// A static pod specifies ResourceClaims, which Kubernetes rejects. Use a DaemonSet instead.
    StaticPodClaim,
    /// The pods of a DaemonSet share a ResourceClaim that is not allocated yet, or has too few reservations left for
    /// the new nodes. Use a ResourceClaimTemplate to give each pod its own claim.
    SharedClaim,
    /// The pool has no node and no instance type has `resourceSlices`, or the input lacks DeviceClasses or
    /// ResourceSlices. Describe the devices in the `--instance-types` file, or add the objects to the input.
    UnknownDevices,
    /// The search for a device allocation reached its limit before it tried all combinations. Request fewer devices or
    /// constraints in one pod.
    SearchLimit,
}

/// A reason with a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReasonDetail {
    pub reason: Reason,
    pub message: String,
}

/// A reason why a pod cannot be scheduled on some existing nodes, on a pool's new nodes, or on any node.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Because {
    /// Machine-readable reason, such as `Taints` or `Resources`.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// Number of existing nodes for which this is the first check that fails.
    pub nodes: Option<usize>,
    /// Name of the node that the message uses as an example.
    pub example: Option<String>,
    /// Name of the NodePool or node group, if the reason applies to a new node.
    pub node_pool: Option<String>,
    /// Human-readable explanation of the reason.
    pub message: String,
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
