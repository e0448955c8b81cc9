//! Why something does not go: single words that people and scripts look up.

use schemars::JsonSchema;
use serde::{Serialize, Serializer};

macro_rules! reasons {
    ($($(#[doc = $doc:literal])+ $name:ident,)*) => {
        /// Why something does not go.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Reason {
            $($(#[doc = $doc])+ $name,)*
        }

        impl Reason {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// It says what cannot be told of a fresh node, rather than why something does not go.
            pub fn is_unpredictable(self) -> bool {
                self >= Self::NonLocalDevice
            }

            /// The word.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

reasons! {
    /// The node is cordoned.
    Unschedulable,
    /// It has a taint that the pod does not tolerate.
    Taints,
    /// The pod's node selector or node affinity.
    NodeAffinity,
    /// A port of the node that another pod has.
    HostPorts,
    /// Too little is left of what the pod asks for.
    Resources,
    /// The node has as many volumes as it can.
    VolumeLimits,
    /// A volume that cannot be reached from there.
    VolumeAffinity,
    /// The pod's topology spread constraints.
    TopologySpread,
    /// The pod wants to be with others.
    PodAffinity,
    /// The pod wants to be without others, or they without it.
    PodAntiAffinity,
    /// The devices that the pod claims are not there, or not free.
    Devices,
    /// Somebody holds the pod back.
    SchedulingGates,
    /// A ResourceClaim is missing.
    ClaimNotFound,
    /// A volume or its claim is missing.
    VolumeNotFound,
    /// The NodePool's limits.
    PoolLimits,
    /// No instance type is large enough, or offered.
    NoInstanceType,
    /// The node that would replace the others is not cheaper.
    NotCheaper,
    /// One new node is not enough.
    SeveralNewNodes,
    /// The node is being removed.
    Deleting,
    /// It has not started yet.
    Uninitialized,
    /// Karpenter has promised it to a pending pod.
    Nominated,
    /// Nobody knows its pool.
    NoNodePool,
    /// Its NodePool has a fixed number of nodes.
    StaticPool,
    /// Its labels do not tell its type, zone or capacity type.
    UnknownInstanceType,
    /// It has no pods but those that every node has.
    Empty,
    /// Its NodePool's consolidation policy.
    Policy,
    /// Pods came or went too recently, or its NodePool is never consolidated.
    ConsolidateAfter,
    /// An annotation keeps the node or one of its pods.
    DoNotDisrupt,
    /// A PodDisruptionBudget lets a pod of it not go.
    PodDisruptionBudget,
    /// A claim needs a device that no node brings: whether a fresh node reaches it is not known.
    NonLocalDevice,
    /// A selector names one very device, by what is different on each machine.
    PinnedDevice,
    /// Slices of a pool of devices are missing, or contradict each other.
    IncompletePool,
    /// A selector does not parse, or is beyond a limit.
    InvalidSelector,
    /// A static pod asks for claims, which it cannot have.
    StaticPodClaim,
    /// A claim that several pods share is not allocated yet, or has no reservation left for each fresh node.
    SharedClaim,
    /// No node of the pool and no instance type tells which devices its machines bring.
    UnknownDevices,
    /// There are more ways to give out the devices than are tried.
    SearchLimit,
}

/// A reason, and the same for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Why {
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

/// What keeps a pod off some nodes, off the fresh nodes of a pool, or off all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Because {
    /// The word for it.
    #[schemars(with = "String")]
    pub reason: Reason,
    /// How many nodes refuse it for that first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<usize>,
    /// The one of them of which the message speaks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<String>,
    /// The pool, where it is about a fresh node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_pool: Option<String>,
    /// The same for people.
    pub message: String,
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
