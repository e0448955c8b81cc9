//! ResourceClaims and their templates. Their `config` is not read: it may hold secrets, and no allocation hangs on it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::DeviceSelector;
use crate::objects::{Meta, NodeSelector, is_default, or_default};
use crate::quantity::Quantity;

/// A ResourceClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceClaim {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceClaimSpec,
    /// `status`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub status: ResourceClaimStatus,
}

/// A ResourceClaimTemplate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceClaimTemplate {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceClaimTemplateSpec,
}

/// `spec` of a ResourceClaimTemplate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ResourceClaimTemplateSpec {
    /// `spec` of the claims that are made from it.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceClaimSpec,
}

/// `spec` of a ResourceClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ResourceClaimSpec {
    /// `devices`.
    #[serde(default, deserialize_with = "or_default")]
    pub devices: DeviceClaim,
}

/// `spec.devices` of a ResourceClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceClaim {
    /// `requests`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub requests: Vec<DeviceRequest>,
    /// `constraints`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub constraints: Vec<DeviceConstraint>,
}

/// A request: for exactly these devices, or for the first of several alternatives that can be had.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", from = "WrittenRequest")]
pub struct DeviceRequest {
    /// `name`.
    pub name: String,
    /// `exactly`.
    #[serde(skip_serializing_if = "is_default")]
    pub exactly: Option<ExactDeviceRequest>,
    /// `firstAvailable`.
    #[serde(skip_serializing_if = "is_default")]
    pub first_available: Vec<DeviceSubRequest>,
}

/// A request of any version: v1beta1 has the fields of `exactly` beside the name.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct WrittenRequest {
    name: String,
    exactly: Option<ExactDeviceRequest>,
    #[serde(default, deserialize_with = "or_default")]
    first_available: Vec<DeviceSubRequest>,
    #[serde(flatten)]
    beside: ExactDeviceRequest,
}

impl From<WrittenRequest> for DeviceRequest {
    fn from(WrittenRequest { name, exactly, first_available, beside }: WrittenRequest) -> Self {
        let exactly = exactly.or_else(|| (!beside.device_class_name.is_empty()).then_some(beside));
        Self { name, exactly, first_available }
    }
}

/// `exactly` of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExactDeviceRequest {
    /// `deviceClassName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub device_class_name: String,
    /// `selectors`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub selectors: Vec<DeviceSelector>,
    /// `allocationMode`: `All`, or `ExactCount`, for which empty stands too.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub allocation_mode: String,
    /// `count`; 0 for 1.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub count: i64,
    /// `adminAccess`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub admin_access: Option<bool>,
    /// `tolerations`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub tolerations: Vec<DeviceToleration>,
    /// `capacity`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub capacity: Option<CapacityRequirements>,
    /// `derivedAttributes`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub derived_attributes: Vec<DeviceDerivedAttribute>,
}

/// One of `firstAvailable`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceSubRequest {
    /// `name`.
    pub name: String,
    /// `deviceClassName`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub device_class_name: String,
    /// `selectors`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub selectors: Vec<DeviceSelector>,
    /// `allocationMode`: `All`, or `ExactCount`, for which empty stands too.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub allocation_mode: String,
    /// `count`; 0 for 1.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub count: i64,
    /// `tolerations`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub tolerations: Vec<DeviceToleration>,
    /// `capacity`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub capacity: Option<CapacityRequirements>,
    /// `derivedAttributes`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub derived_attributes: Vec<DeviceDerivedAttribute>,
}

/// `capacity` of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CapacityRequirements {
    /// `requests`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub requests: BTreeMap<String, Quantity>,
}

/// An attribute that a request computes: that there is one is all that counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceDerivedAttribute {
    /// `name`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub name: String,
}

/// A toleration of taints of devices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceToleration {
    /// `key`; empty for all.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub key: String,
    /// `operator`; empty for `Equal`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub operator: String,
    /// `value`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub value: String,
    /// `effect`; empty for all.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub effect: String,
}

/// What the devices of a claim must have in common, or must not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceConstraint {
    /// `requests`; empty for all.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub requests: Vec<String>,
    /// `matchAttribute`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub match_attribute: Option<String>,
    /// `distinctAttribute`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub distinct_attribute: Option<String>,
}

/// `status` of a ResourceClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceClaimStatus {
    /// `allocation`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub allocation: Option<AllocationResult>,
    /// `reservedFor`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub reserved_for: Vec<ResourceClaimConsumerReference>,
}

/// Who uses a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceClaimConsumerReference {
    /// `apiGroup`; empty for pods.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub api_group: String,
    /// `resource`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub resource: String,
    /// `name`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub name: String,
    /// `uid`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub uid: String,
}

/// `status.allocation` of a ResourceClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AllocationResult {
    /// `devices`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub devices: DeviceAllocationResult,
    /// `nodeSelector`: where its devices can be used; absent for everywhere.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_selector: Option<NodeSelector>,
}

/// `devices` of an allocation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceAllocationResult {
    /// `results`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub results: Vec<DeviceRequestAllocationResult>,
}

/// A device that a request was given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceRequestAllocationResult {
    /// `request`; `main/medium` for an alternative.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub request: String,
    /// `driver`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub driver: String,
    /// `pool`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub pool: String,
    /// `device`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub device: String,
    /// `adminAccess`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub admin_access: bool,
    /// `shareID`: it has a share of a device that allows multiple allocations.
    #[serde(default, rename = "shareID", skip_serializing_if = "is_default")]
    pub share_id: Option<String>,
    /// `consumedCapacity`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub consumed_capacity: BTreeMap<String, Quantity>,
}
