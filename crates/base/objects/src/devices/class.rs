//! DeviceClasses and DeviceTaintRules.

use serde::{Deserialize, Serialize};

use super::DeviceTaint;
use crate::{Meta, is_default, or_default};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceClass {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: DeviceClassSpec,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceClassSpec {
    pub selectors: Vec<DeviceSelector>,
    /// Empty if the class backs no extended resource.
    pub extended_resource_name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceSelector {
    /// `None` for an unknown selector type.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cel: Option<CelDeviceSelector>,
}

/// `cel` of a selector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CelDeviceSelector {
    pub expression: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceTaintRule {
    pub metadata: Meta,
    #[serde(default, deserialize_with = "or_default")]
    pub spec: DeviceTaintRuleSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeviceTaintRuleSpec {
    /// A rule without a selector taints nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub device_selector: Option<DeviceTaintSelector>,
    #[serde(default, deserialize_with = "or_default")]
    pub taint: DeviceTaint,
}

/// The devices that a rule taints. A device must match every field that is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeviceTaintSelector {
    #[serde(default, skip_serializing_if = "is_default")]
    pub driver: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub pool: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub device: Option<String>,
}
