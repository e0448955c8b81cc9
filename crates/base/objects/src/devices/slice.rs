//! ResourceSlices: the devices that drivers publish.

pub(super) mod device_list;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use self::device_list::of_any_version;
use super::{SharedMap, SharedVec};
use crate::quantity::Quantity;
use crate::{Meta, NodeSelector, is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSlice {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceSliceSpec,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceSliceSpec {
    #[serde_with(skip_apply)]
    pub driver: String,
    pub pool: ResourcePool,
    /// Empty if the devices are not local to one node.
    pub node_name: String,
    pub node_selector: Option<NodeSelector>,
    pub all_nodes: bool,
    pub per_device_node_selection: bool,
    #[serde_with(skip_apply)]
    #[serde(
        default,
        deserialize_with = "of_any_version",
        skip_serializing_if = "is_default"
    )]
    pub devices: SharedVec<Device>,
    pub shared_counters: Vec<CounterSet>,
}

/// `spec.pool` of a ResourceSlice.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourcePool {
    pub name: String,
    pub generation: i64,
    /// The number of slices in this generation.
    pub resource_slice_count: Option<i64>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Device {
    pub name: String,
    pub attributes: SharedMap<DeviceAttribute>,
    pub capacity: SharedMap<DeviceCapacity>,
    pub consumes_counters: SharedVec<DeviceCounterConsumption>,
    /// Only set in a slice with `perDeviceNodeSelection`.
    pub node_name: String,
    /// Only set in a slice with `perDeviceNodeSelection`.
    pub node_selector: Option<NodeSelector>,
    /// Only set in a slice with `perDeviceNodeSelection`.
    pub all_nodes: bool,
    pub taints: Vec<DeviceTaint>,
    pub binds_to_node: bool,
    pub binding_conditions: Vec<String>,
    pub allow_multiple_allocations: bool,
    /// Not an API field. Set for a device that its driver hides and that is known only from an allocation. It holds the
    /// selectors of that allocation, which are assumed to match. Other selectors that fail to evaluate do not match.
    #[serde_with(skip_apply)]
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
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceAttribute {
    pub int: Option<i64>,
    pub bool: Option<bool>,
    pub string: Option<String>,
    pub version: Option<String>,
    pub ints: Vec<i64>,
    pub bools: Vec<bool>,
    pub strings: Vec<String>,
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
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CapacityRequestPolicy {
    pub default: Option<Quantity>,
    pub valid_values: Vec<Quantity>,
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
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceCounterConsumption {
    #[serde_with(skip_apply)]
    pub counter_set: String,
    pub counters: SharedMap<Counter>,
    pub compatibility_groups: Vec<String>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceTaint {
    pub key: String,
    #[serde(skip_serializing_if = "is_default")]
    pub value: String,
    pub effect: String,
}
