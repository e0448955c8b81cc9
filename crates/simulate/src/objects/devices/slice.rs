//! ResourceSlices: the devices that drivers publish.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

use crate::objects::{Meta, NodeSelector, is_default, or_default};
use crate::quantity::Quantity;

/// A ResourceSlice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceSlice {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceSliceSpec,
}

/// `spec` of a ResourceSlice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceSliceSpec {
    /// `driver`.
    pub driver: String,
    /// `pool`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub pool: ResourcePool,
    /// `nodeName`; empty where its devices are not those of one node.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_name: String,
    /// `nodeSelector`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_selector: Option<NodeSelector>,
    /// `allNodes`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub all_nodes: bool,
    /// `perDeviceNodeSelection`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub per_device_node_selection: bool,
    /// `devices`.
    #[serde(default, deserialize_with = "of_any_version", skip_serializing_if = "is_default")]
    pub devices: Vec<Device>,
    /// `sharedCounters`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub shared_counters: Vec<CounterSet>,
}

/// `spec.pool` of a ResourceSlice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourcePool {
    /// `name`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub name: String,
    /// `generation`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub generation: i64,
    /// `resourceSliceCount`: how many slices this generation has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub resource_slice_count: Option<i64>,
}

/// A device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Device {
    /// `name`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub name: String,
    /// `attributes`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub attributes: BTreeMap<String, DeviceAttribute>,
    /// `capacity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub capacity: BTreeMap<String, DeviceCapacity>,
    /// `consumesCounters`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub consumes_counters: Vec<DeviceCounterConsumption>,
    /// `nodeName`, in a slice with `perDeviceNodeSelection`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub node_name: String,
    /// `nodeSelector`, likewise.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_selector: Option<NodeSelector>,
    /// `allNodes`, likewise.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub all_nodes: bool,
    /// `taints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub taints: Vec<DeviceTaint>,
    /// `bindsToNode`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub binds_to_node: bool,
    /// `bindingConditions`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub binding_conditions: Vec<String>,
    /// `allowMultipleAllocations`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub allow_multiple_allocations: bool,
    /// No field of the API. Of a device that its driver hides and that only an allocation tells of: the selectors that it
    /// was allocated by. They hold for it unasked; another one that cannot be evaluated on it does not.
    #[serde(skip)]
    pub inferred_by: Option<BTreeSet<String>>,
}

/// v1beta1 has all of a device but its name in `basic`.
fn of_any_version<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Device>, D::Error> {
    #[derive(Deserialize)]
    struct Written {
        basic: Option<Device>,
        #[serde(flatten)]
        device: Device,
    }
    let written: Vec<Written> = or_default(deserializer)?;
    let devices = written.into_iter().map(|Written { basic, device }| match basic {
        Some(basic) => Device { name: device.name, ..basic },
        None => device,
    });
    Ok(devices.collect())
}

/// The value of an attribute: one of these is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceAttribute {
    /// `int`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub int: Option<i64>,
    /// `bool`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bool: Option<bool>,
    /// `string`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub string: Option<String>,
    /// `version`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub version: Option<String>,
    /// `ints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub ints: Vec<i64>,
    /// `bools`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub bools: Vec<bool>,
    /// `strings`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub strings: Vec<String>,
    /// `versions`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub versions: Vec<String>,
}

/// How much a device has of something.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceCapacity {
    /// `value`.
    #[serde(default, deserialize_with = "or_default")]
    pub value: Quantity,
    /// `requestPolicy`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_policy: Option<CapacityRequestPolicy>,
}

/// In which amounts a capacity is given out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CapacityRequestPolicy {
    /// `default`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub default: Option<Quantity>,
    /// `validValues`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub valid_values: Vec<Quantity>,
    /// `validRange`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub valid_range: Option<CapacityRequestPolicyRange>,
}

/// `validRange` of a request policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CapacityRequestPolicyRange {
    /// `min`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub min: Option<Quantity>,
    /// `max`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max: Option<Quantity>,
    /// `step`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub step: Option<Quantity>,
}

/// What the partitions of one piece of hardware share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CounterSet {
    /// `name`.
    pub name: String,
    /// `counters`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub counters: BTreeMap<String, Counter>,
}

/// A counter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Counter {
    /// `value`.
    #[serde(default, deserialize_with = "or_default")]
    pub value: Quantity,
}

/// What a device takes of a counter set while it is allocated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceCounterConsumption {
    /// `counterSet`.
    pub counter_set: String,
    /// `counters`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub counters: BTreeMap<String, Counter>,
    /// `compatibilityGroups`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub compatibility_groups: Vec<String>,
}

/// A taint of a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceTaint {
    /// `key`.
    #[serde(default, deserialize_with = "or_default")]
    pub key: String,
    /// `value`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub value: String,
    /// `effect`.
    #[serde(default, deserialize_with = "or_default")]
    pub effect: String,
}
