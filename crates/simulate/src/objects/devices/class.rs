//! What administrators say of devices: DeviceClasses and DeviceTaintRules.

use serde::{Deserialize, Serialize};

use super::DeviceTaint;
use crate::objects::{Meta, is_default, or_default};

/// A DeviceClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceClass {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: DeviceClassSpec,
}

/// `spec` of a DeviceClass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceClassSpec {
    /// `selectors`.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub selectors: Vec<DeviceSelector>,
    /// `extendedResourceName`; empty for none.
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")]
    pub extended_resource_name: String,
}

/// A selector of devices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceSelector {
    /// `cel`; absent in a selector of a kind that is not known yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cel: Option<CelDeviceSelector>,
}

/// `cel` of a selector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CelDeviceSelector {
    /// `expression`.
    pub expression: String,
}

/// A DeviceTaintRule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceTaintRule {
    /// `metadata`.
    pub metadata: Meta,
    /// `spec`.
    #[serde(default, deserialize_with = "or_default")]
    pub spec: DeviceTaintRuleSpec,
}

/// `spec` of a DeviceTaintRule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceTaintRuleSpec {
    /// `deviceSelector`; without one the rule taints nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub device_selector: Option<DeviceTaintSelector>,
    /// `taint`.
    #[serde(default, deserialize_with = "or_default")]
    pub taint: DeviceTaint,
}

/// Which devices a rule taints: those of which all is true that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceTaintSelector {
    /// `driver`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub driver: Option<String>,
    /// `pool`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pool: Option<String>,
    /// `device`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub device: Option<String>,
}
