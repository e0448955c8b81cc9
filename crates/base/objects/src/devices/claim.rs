//! ResourceClaims and their templates. `config` is not read, because it can contain secrets and does not affect
//! allocation.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::DeviceSelector;
use crate::quantity::Quantity;
use crate::{Meta, NodeSelector, is_default, or_default};

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceClaim {
    #[serde_with(skip_apply)]
    pub metadata: Meta,
    pub spec: ResourceClaimSpec,
    #[serde(skip_serializing_if = "is_default")]
    pub status: ResourceClaimStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceClaimTemplate {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceClaimTemplateSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ResourceClaimTemplateSpec {
    /// The spec of the ResourceClaims that are created from the template.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: ResourceClaimSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ResourceClaimSpec {
    #[serde(default, deserialize_with = "or_default")]
    pub devices: DeviceClaim,
}

/// `spec.devices` of a ResourceClaim.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceClaim {
    pub requests: Vec<DeviceRequest>,
    pub constraints: Vec<DeviceConstraint>,
}

/// A request for specific devices, or for the first available of several alternatives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", from = "AnyVersionRequest")]
pub struct DeviceRequest {
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub exactly: Option<ExactDeviceRequest>,
    #[serde(skip_serializing_if = "is_default")]
    pub first_available: Vec<DeviceSubRequest>,
}

/// A request in any API version. In v1beta1, the fields of `exactly` are at the top level.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AnyVersionRequest {
    name: String,
    exactly: Option<ExactDeviceRequest>,
    #[serde(default, deserialize_with = "or_default")]
    first_available: Vec<DeviceSubRequest>,
    #[serde(flatten)]
    top_level: ExactDeviceRequest,
}

impl From<AnyVersionRequest> for DeviceRequest {
    fn from(request: AnyVersionRequest) -> Self {
        let has_top_level_class = !request.top_level.device_class_name.is_empty();
        let exactly = match request.exactly {
            None if has_top_level_class => Some(request.top_level),
            exactly => exactly,
        };

        Self {
            name: request.name,
            exactly,
            first_available: request.first_available,
        }
    }
}

/// `exactly` of a request.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExactDeviceRequest {
    pub device_class_name: String,
    pub selectors: Vec<DeviceSelector>,
    /// `All` or `ExactCount`. Empty means `ExactCount`.
    pub allocation_mode: String,
    /// 0 means 1.
    pub count: i64,
    pub admin_access: Option<bool>,
    pub tolerations: Vec<DeviceToleration>,
    pub capacity: Option<CapacityRequirements>,
    pub derived_attributes: Vec<DeviceDerivedAttribute>,
}

/// One of `firstAvailable`.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceSubRequest {
    #[serde_with(skip_apply)]
    pub name: String,
    pub device_class_name: String,
    pub selectors: Vec<DeviceSelector>,
    /// `All` or `ExactCount`. Empty means `ExactCount`.
    pub allocation_mode: String,
    /// 0 means 1.
    pub count: i64,
    pub tolerations: Vec<DeviceToleration>,
    pub capacity: Option<CapacityRequirements>,
    pub derived_attributes: Vec<DeviceDerivedAttribute>,
}

/// `capacity` of a request.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CapacityRequirements {
    pub requests: BTreeMap<String, Quantity>,
}

/// An attribute that a request computes. Only its presence matters.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceDerivedAttribute {
    pub name: String,
}

/// A toleration for device taints.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceToleration {
    /// Empty matches all keys.
    pub key: String,
    /// Empty means `Equal`.
    pub operator: String,
    pub value: String,
    /// Empty matches all effects.
    pub effect: String,
}

/// An attribute that must be equal, or distinct, across the devices of a claim.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceConstraint {
    /// Empty means all requests.
    pub requests: Vec<String>,
    pub match_attribute: Option<String>,
    pub distinct_attribute: Option<String>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceClaimStatus {
    pub allocation: Option<AllocationResult>,
    pub reserved_for: Vec<ResourceClaimConsumerReference>,
}

/// A consumer of a ResourceClaim.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceClaimConsumerReference {
    /// Empty for pods.
    pub api_group: String,
    pub resource: String,
    pub name: String,
    pub uid: String,
}

/// `status.allocation` of a ResourceClaim.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AllocationResult {
    pub devices: DeviceAllocationResult,
    /// The nodes that can use the devices. `None` means all nodes.
    pub node_selector: Option<NodeSelector>,
}

/// `devices` of an allocation.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceAllocationResult {
    pub results: Vec<DeviceRequestAllocationResult>,
}

/// A device that is allocated to a request.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceRequestAllocationResult {
    /// The request name, or `REQUEST/SUBREQUEST` for a `firstAvailable` alternative.
    pub request: String,
    pub driver: String,
    pub pool: String,
    pub device: String,
    pub admin_access: bool,
    /// Set if this is a share of a device that allows multiple allocations.
    #[serde(rename = "shareID")]
    pub share_id: Option<String>,
    pub consumed_capacity: BTreeMap<String, Quantity>,
}
