//! An object of any kind that is read.

use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};

use super::{
    CsiDriver, CsiNode, DaemonSet, DeviceClass, DeviceTaintRule, Event, LimitRange, Meta, Namespace, Node, NodeClaim,
    NodePool, PersistentVolume, PersistentVolumeClaim, Pod, PodDisruptionBudget, PriorityClass, ResourceClaim,
    ResourceClaimTemplate, ResourceSlice, RuntimeClass, StorageClass, VolumeAttachment,
};

macro_rules! objects {
    ($($(#[$doc:meta])* $kind:ident($type:ty) = $name:literal of $group:literal,)*) => {
        /// A kind of objects that the planner reads.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$kind,)*];

            /// `kind`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)* }
            }

            /// The API group, empty for the core's.
            pub const fn group(self) -> &'static str {
                match self { $(Self::$kind => $group,)* }
            }
        }

        /// An object, as far as the planner reads it.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(untagged)]
        pub enum Object {
            $($(#[$doc])* $kind(Box<$type>),)*
        }

        impl Object {
            /// Its kind.
            pub const fn kind(&self) -> Kind {
                match self { $(Self::$kind(_) => Kind::$kind,)* }
            }

            /// `metadata`.
            pub const fn metadata(&self) -> &Meta {
                match self { $(Self::$kind(object) => &object.metadata,)* }
            }

            /// `metadata`.
            pub const fn metadata_mut(&mut self) -> &mut Meta {
                match self { $(Self::$kind(object) => &mut object.metadata,)* }
            }
        }

        impl<'de> DeserializeSeed<'de> for Kind {
            type Value = Object;

            /// Reads an object of this kind.
            fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Object, D::Error> {
                match self { $(Self::$kind => <$type>::deserialize(deserializer).map(Object::from),)* }
            }
        }

        $(impl From<$type> for Object {
            fn from(object: $type) -> Self {
                Self::$kind(Box::new(object))
            }
        })*
    };
}

objects! {
    /// A Node.
    Node(Node) = "Node" of "",
    /// A Pod.
    Pod(Pod) = "Pod" of "",
    /// A Namespace.
    Namespace(Namespace) = "Namespace" of "",
    /// A NodePool of Karpenter's.
    NodePool(NodePool) = "NodePool" of "karpenter.sh",
    /// A NodeClaim of Karpenter's.
    NodeClaim(NodeClaim) = "NodeClaim" of "karpenter.sh",
    /// A PodDisruptionBudget.
    PodDisruptionBudget(PodDisruptionBudget) = "PodDisruptionBudget" of "policy",
    /// A DaemonSet.
    DaemonSet(DaemonSet) = "DaemonSet" of "apps",
    /// A PersistentVolumeClaim.
    PersistentVolumeClaim(PersistentVolumeClaim) = "PersistentVolumeClaim" of "",
    /// A PersistentVolume.
    PersistentVolume(PersistentVolume) = "PersistentVolume" of "",
    /// A StorageClass.
    StorageClass(StorageClass) = "StorageClass" of "storage.k8s.io",
    /// A CSINode.
    CsiNode(CsiNode) = "CSINode" of "storage.k8s.io",
    /// A CSIDriver.
    CsiDriver(CsiDriver) = "CSIDriver" of "storage.k8s.io",
    /// A VolumeAttachment.
    VolumeAttachment(VolumeAttachment) = "VolumeAttachment" of "storage.k8s.io",
    /// An Event.
    Event(Event) = "Event" of "",
    /// A LimitRange.
    LimitRange(LimitRange) = "LimitRange" of "",
    /// A RuntimeClass.
    RuntimeClass(RuntimeClass) = "RuntimeClass" of "node.k8s.io",
    /// A PriorityClass.
    PriorityClass(PriorityClass) = "PriorityClass" of "scheduling.k8s.io",
    /// A ResourceSlice.
    ResourceSlice(ResourceSlice) = "ResourceSlice" of "resource.k8s.io",
    /// A ResourceClaim.
    ResourceClaim(ResourceClaim) = "ResourceClaim" of "resource.k8s.io",
    /// A ResourceClaimTemplate.
    ResourceClaimTemplate(ResourceClaimTemplate) = "ResourceClaimTemplate" of "resource.k8s.io",
    /// A DeviceClass.
    DeviceClass(DeviceClass) = "DeviceClass" of "resource.k8s.io",
    /// A DeviceTaintRule.
    DeviceTaintRule(DeviceTaintRule) = "DeviceTaintRule" of "resource.k8s.io",
}
