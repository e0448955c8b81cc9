//! ResourceSlices: the devices that drivers publish.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::device_list::of_any_version;
use super::{SharedMap, SharedVec};
use crate::quantity::Quantity;
use crate::{Meta, NodeSelector, is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSlice {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceSliceSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceSliceSpec {
    pub driver: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub pool: ResourcePool,
    /// Empty if the devices are not local to one node.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub node_name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_selector: Option<NodeSelector>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub all_nodes: bool,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub per_device_node_selection: bool,
    #[serde(
        default,
        deserialize_with = "of_any_version",
        skip_serializing_if = "is_default"
    )]
    pub devices: SharedVec<Device>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub shared_counters: Vec<CounterSet>,
}

/// `spec.pool` of a ResourceSlice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourcePool {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub name: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub generation: i64,
    /// The number of slices in this generation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resource_slice_count: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Device {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub name: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub attributes: SharedMap<DeviceAttribute>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub capacity: SharedMap<DeviceCapacity>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub consumes_counters: SharedVec<DeviceCounterConsumption>,
    /// Only set in a slice with `perDeviceNodeSelection`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub node_name: String,
    /// Only set in a slice with `perDeviceNodeSelection`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_selector: Option<NodeSelector>,
    /// Only set in a slice with `perDeviceNodeSelection`.
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub all_nodes: bool,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub taints: Vec<DeviceTaint>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub binds_to_node: bool,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub binding_conditions: Vec<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub allow_multiple_allocations: bool,
    /// Not an API field. Set for a device that its driver hides and that is known only from an allocation. It holds the
    /// selectors of that allocation, which are assumed to match. Other selectors that fail to evaluate do not match.
    #[serde(skip)]
    pub inferred_by: Option<BTreeSet<String>>,
}

impl Device {
    /// Returns whether selectors cannot distinguish the devices. It compares addresses, so it is fast, but it can
    /// return false for equal devices that were not interned.
    pub fn shares_properties_with(&self, other: &Self) -> bool {
        self.attributes.ptr_eq(&other.attributes)
            && self.capacity.ptr_eq(&other.capacity)
            && self.allow_multiple_allocations == other.allow_multiple_allocations
            && self.inferred_by == other.inferred_by
    }
}

/// The value of an attribute. Exactly one field is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceAttribute {
    #[serde(default, skip_serializing_if = "is_default")]
    pub int: Option<i64>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub bool: Option<bool>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub string: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub version: Option<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub ints: Vec<i64>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub bools: Vec<bool>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub strings: Vec<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub versions: Vec<String>,
}

/// One capacity of a device, such as its memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceCapacity {
    #[serde(default, deserialize_with = "or_default")]
    pub value: Quantity,
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_policy: Option<CapacityRequestPolicy>,
}

/// The amounts in which a capacity can be allocated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CapacityRequestPolicy {
    #[serde(default, skip_serializing_if = "is_default")]
    pub default: Option<Quantity>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub valid_values: Vec<Quantity>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub valid_range: Option<CapacityRequestPolicyRange>,
}

/// `validRange` of a request policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CapacityRequestPolicyRange {
    #[serde(default, skip_serializing_if = "is_default")]
    pub min: Option<Quantity>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub max: Option<Quantity>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub step: Option<Quantity>,
}

/// Counters that the partitions of one physical device share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CounterSet {
    pub name: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub counters: SharedMap<Counter>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Counter {
    #[serde(default, deserialize_with = "or_default")]
    pub value: Quantity,
}

/// The counters that a device consumes while it is allocated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceCounterConsumption {
    pub counter_set: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub counters: SharedMap<Counter>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub compatibility_groups: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceTaint {
    #[serde(default, deserialize_with = "or_default")]
    pub key: String,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub value: String,
    #[serde(default, deserialize_with = "or_default")]
    pub effect: String,
}
