//! An enum of all object kinds that the planner reads.

use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer, Serialize};

use super::{
    CapacityBuffer, CsiDriver, CsiNode, CsiStorageCapacity, DaemonSet, DeviceClass,
    DeviceTaintRule, Event, LimitRange, Meta, Namespace, Node, NodeClaim, NodePool,
    PersistentVolume, PersistentVolumeClaim, Pod, PodDisruptionBudget, PriorityClass,
    ResourceClaim, ResourceClaimTemplate, ResourceQuota, ResourceSlice, RuntimeClass, StorageClass,
    VolumeAttachment,
};

macro_rules! objects {
    ($($(#[$doc:meta])* $kind:ident($type:ty) = $name:literal of $group:literal,)*) => {
        /// A kind of object that the planner reads.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Kind {
            $($(#[$doc])* $kind,)*
        }

        impl Kind {
            pub const ALL: &'static [Self] = &[$(Self::$kind,)*];

            /// Returns the name as it appears in an object's `kind` field.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)* }
            }

            /// Returns the API group, which is empty for the core group.
            pub const fn group(self) -> &'static str {
                match self { $(Self::$kind => $group,)* }
            }
        }

        /// An object, reduced to the fields that the planner reads.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(untagged)]
        pub enum Object {
            $($(#[$doc])* $kind(Box<$type>),)*
        }

        impl Object {
            pub const fn kind(&self) -> Kind {
                match self { $(Self::$kind(_) => Kind::$kind,)* }
            }

            pub const fn metadata(&self) -> &Meta {
                match self { $(Self::$kind(object) => &object.metadata,)* }
            }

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
    Node(Node) = "Node" of "",
    Pod(Pod) = "Pod" of "",
    Namespace(Namespace) = "Namespace" of "",
    NodePool(NodePool) = "NodePool" of "karpenter.sh",
    NodeClaim(NodeClaim) = "NodeClaim" of "karpenter.sh",
    CapacityBuffer(CapacityBuffer) = "CapacityBuffer" of "autoscaling.x-k8s.io",
    PodDisruptionBudget(PodDisruptionBudget) = "PodDisruptionBudget" of "policy",
    DaemonSet(DaemonSet) = "DaemonSet" of "apps",
    PersistentVolumeClaim(PersistentVolumeClaim) = "PersistentVolumeClaim" of "",
    PersistentVolume(PersistentVolume) = "PersistentVolume" of "",
    StorageClass(StorageClass) = "StorageClass" of "storage.k8s.io",
    CsiNode(CsiNode) = "CSINode" of "storage.k8s.io",
    CsiDriver(CsiDriver) = "CSIDriver" of "storage.k8s.io",
    VolumeAttachment(VolumeAttachment) = "VolumeAttachment" of "storage.k8s.io",
    CsiStorageCapacity(CsiStorageCapacity) = "CSIStorageCapacity" of "storage.k8s.io",
    Event(Event) = "Event" of "",
    ResourceQuota(ResourceQuota) = "ResourceQuota" of "",
    LimitRange(LimitRange) = "LimitRange" of "",
    RuntimeClass(RuntimeClass) = "RuntimeClass" of "node.k8s.io",
    PriorityClass(PriorityClass) = "PriorityClass" of "scheduling.k8s.io",
    ResourceSlice(ResourceSlice) = "ResourceSlice" of "resource.k8s.io",
    ResourceClaim(ResourceClaim) = "ResourceClaim" of "resource.k8s.io",
    ResourceClaimTemplate(ResourceClaimTemplate) = "ResourceClaimTemplate" of "resource.k8s.io",
    DeviceClass(DeviceClass) = "DeviceClass" of "resource.k8s.io",
    DeviceTaintRule(DeviceTaintRule) = "DeviceTaintRule" of "resource.k8s.io",
}

impl Object {
    /// Returns the object as compact JSON. Like [`Kind::read_json`], this function is compiled once, and with this
    /// crate's optimizations.
    ///
    /// # Errors
    /// Fails only if Belay has a bug.
    #[inline(never)]
    pub fn to_json(&self) -> serde_json::Result<String> {
        to_json(self)
    }
}

pub(crate) fn to_json(object: &impl Serialize) -> serde_json::Result<String> {
    // Most objects fit, so the buffer does not grow.
    let mut json = Vec::with_capacity(4096);
    serde_json::to_writer(&mut json, object)?;
    String::from_utf8(json).map_err(serde::ser::Error::custom)
}

impl Kind {
    /// Reads an object of this kind. Unlike [`DeserializeSeed::deserialize`], this function is not generic, so the
    /// deserializers of all kinds are compiled once, and not in every crate that reads JSON.
    ///
    /// # Errors
    /// Fails if `json` does not start with such an object.
    #[inline(never)]
    pub fn read_json(self, json: &str) -> serde_json::Result<Object> {
        self.deserialize(&mut serde_json::Deserializer::from_str(json))
    }

    /// Returns the kinds that a plan needs. The controller does not watch the others for its plans.
    pub fn for_plans() -> impl Iterator<Item = Self> {
        Self::ALL
            .iter()
            .copied()
            .filter(|kind| !matches!(kind, Self::CsiStorageCapacity | Self::ResourceQuota))
    }
}
