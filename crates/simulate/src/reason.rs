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

            /// Returns the reason's published name.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

reasons! {
    /// The node is cordoned.
    Unschedulable,
    /// The node has a taint that the pod does not tolerate.
    Taints,
    /// The node does not match the pod's node selector or node affinity.
    NodeAffinity,
    /// Another pod on the node uses a host port that the pod needs.
    HostPorts,
    /// The node has insufficient free resources for the pod's requests.
    Resources,
    /// The node has reached its volume attachment limit.
    VolumeLimits,
    /// One of the pod's volumes is not available on the node.
    VolumeAffinity,
    /// The node would violate the pod's topology spread constraints.
    TopologySpread,
    /// The node does not satisfy the pod's pod affinity.
    PodAffinity,
    /// The node would violate the pod anti-affinity of this pod or of another pod.
    PodAntiAffinity,
    /// The devices that the pod requests do not exist on the node or are in use.
    Devices,
    /// The pod has a scheduling gate.
    SchedulingGates,
    /// A ResourceClaim or ResourceClaimTemplate that the pod uses is missing or is being deleted.
    ClaimNotFound,
    /// A PersistentVolumeClaim or PersistentVolume that the pod uses is missing or unusable.
    VolumeNotFound,
    /// The NodePool's limits do not allow another node.
    PoolLimits,
    /// No suitable instance type is known or available.
    NoInstanceType,
    /// The replacement node is not cheaper than the nodes that it would replace.
    NotCheaper,
    /// The pods would need more than one replacement node.
    SeveralNewNodes,
    /// The node is being removed.
    Deleting,
    /// The node is not initialized yet.
    Uninitialized,
    /// Karpenter has nominated the node for a pending pod.
    Nominated,
    /// The node does not belong to a known NodePool or node group.
    NoNodePool,
    /// The node's NodePool has a fixed number of nodes.
    StaticPool,
    /// The node's instance type, zone or capacity type is unknown.
    UnknownInstanceType,
    /// The node runs only DaemonSet and static pods.
    Empty,
    /// The NodePool's `consolidationPolicy` does not allow removing the node.
    Policy,
    /// Pods were added to or removed from the node within `consolidateAfter`, or `consolidateAfter` is `Never`.
    ConsolidateAfter,
    /// An annotation on the node or on one of its pods blocks disruption.
    DoNotDisrupt,
    /// A PodDisruptionBudget blocks the eviction of one of the node's pods.
    PodDisruptionBudget,
    /// A ResourceClaim needs a device that is not local to a node, so it is unknown whether a new node can access it.
    NonLocalDevice,
    /// A device selector matches an attribute that is unique to each machine, such as a UUID.
    PinnedDevice,
    /// The ResourceSlices of a resource pool are incomplete or inconsistent.
    IncompletePool,
    /// A device selector cannot be parsed or exceeds a limit.
    InvalidSelector,
    /// A static pod specifies ResourceClaims, which static pods cannot use.
    StaticPodClaim,
    /// A shared ResourceClaim is not allocated yet, or has too few reservations left for the new nodes.
    SharedClaim,
    /// Neither an existing node nor an instance type shows which devices the pool's nodes have.
    UnknownDevices,
    /// The search for a device allocation reached its limit before it tried all combinations.
    SearchLimit,
}

/// A reason with a human-readable message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Why {
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

/// A reason why a pod cannot be scheduled on some existing nodes, on a pool's new nodes, or on any node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Because {
    /// Machine-readable reason, such as `Taints` or `Resources`.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// Number of existing nodes for which this is the first check that fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<usize>,
    /// Name of the node that the message uses as an example.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<String>,
    /// Name of the NodePool or node group, if the reason applies to a new node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_pool: Option<String>,
    /// Human-readable explanation of the reason.
    pub message: String,
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
