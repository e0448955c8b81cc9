//! The Kubernetes feature gates that affect device allocation.

use crate::version::KubernetesVersion;

/// The enabled DRA feature gates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each field is an independent feature gate")]
pub struct Features {
    /// `DRAAdminAccess`.
    pub admin_access: bool,
    /// `DRAPrioritizedList`: `firstAvailable`.
    pub prioritized_list: bool,
    /// `DRAPartitionableDevices`: shared counters and `perDeviceNodeSelection`.
    pub partitionable_devices: bool,
    /// `DRADeviceTaints`.
    pub device_taints: bool,
    /// `DRADeviceTaintRules`.
    pub device_taint_rules: bool,
    /// `DRADeviceBindingConditions`.
    pub binding_conditions: bool,
    /// `DRAConsumableCapacity`.
    pub consumable_capacity: bool,
    /// `DRAFractionalCapacityRange`: capacity steps can be fractional.
    pub fractional_capacity_range: bool,
    /// `DRAListTypeAttributes`.
    pub list_type_attributes: bool,
    /// `DRAExtendedResource`.
    pub extended_resources: bool,
}

/// A gate's name, the first Kubernetes version that enables it by default, and its field.
type Gate = (&'static str, Option<&'static str>, fn(&mut Features) -> &mut bool);

/// The defaults from `k8s.io/kubernetes/pkg/features/kube_features.go`.
const GATES: [Gate; 10] = [
    ("DRAAdminAccess", Some("1.34"), |all| &mut all.admin_access),
    ("DRAConsumableCapacity", Some("1.36"), |all| &mut all.consumable_capacity),
    ("DRADeviceBindingConditions", Some("1.36"), |all| &mut all.binding_conditions),
    ("DRADeviceTaintRules", Some("1.37"), |all| &mut all.device_taint_rules),
    ("DRADeviceTaints", Some("1.36"), |all| &mut all.device_taints),
    ("DRAExtendedResource", Some("1.36"), |all| &mut all.extended_resources),
    ("DRAFractionalCapacityRange", Some("1.37"), |all| &mut all.fractional_capacity_range),
    ("DRAListTypeAttributes", None, |all| &mut all.list_type_attributes),
    ("DRAPartitionableDevices", Some("1.36"), |all| &mut all.partitionable_devices),
    ("DRAPrioritizedList", Some("1.34"), |all| &mut all.prioritized_list),
];

impl Features {
    /// The names that [`Self::set`] accepts.
    pub const GATES: [&str; GATES.len()] = {
        let mut names = [""; GATES.len()];
        let mut place = 0;
        while place < names.len() {
            names[place] = GATES[place].0;
            place += 1;
        }
        names
    };

    /// Returns the default feature gates of a Kubernetes version.
    pub fn for_version(version: KubernetesVersion) -> Self {
        let mut features = Self::default();
        for (_, since, field) in GATES {
            *field(&mut features) = since.is_some_and(|since| since.parse().is_ok_and(|since| version >= since));
        }
        features
    }

    /// Enables or disables a feature gate. Returns false if the name is unknown.
    pub fn set(&mut self, gate: &str, on: bool) -> bool {
        let Some((_, _, field)) = GATES.iter().find(|(name, ..)| *name == gate) else { return false };
        *field(self) = on;
        true
    }
}
