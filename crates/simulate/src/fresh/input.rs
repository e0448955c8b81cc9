//! The objects that the prediction of new nodes reads and that the cluster model does not store.

use std::collections::BTreeMap;

use super::InstanceType;
use crate::objects::{DeviceClass, DeviceTaintRule, ResourceClaim, ResourceClaimTemplate, ResourceSlice};

/// The input needed only to predict new nodes other than each pool's next node.
pub(crate) struct PredictorInput {
    pub(crate) devices: DeviceObjects,
    pub(crate) types: Vec<InstanceType>,
}

/// The `resource.k8s.io` objects, by name.
#[derive(Debug, Default)]
pub(crate) struct DeviceObjects {
    pub(crate) slices: BTreeMap<String, ResourceSlice>,
    pub(crate) claims: BTreeMap<(String, String), ResourceClaim>,
    pub(crate) templates: BTreeMap<(String, String), ResourceClaimTemplate>,
    pub(crate) classes: BTreeMap<String, DeviceClass>,
    pub(crate) taint_rules: BTreeMap<String, DeviceTaintRule>,
}
