//! The Kubernetes feature gates that affect device allocation.

use belay_objects::{KubernetesVersion, Options};

/// The enabled DRA feature gates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each field is an independent feature gate"
)]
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
    /// The version whose defaults apply.
    version: Option<KubernetesVersion>,
    /// Whether each gate was set explicitly, in the order of [`Self::GATES`].
    is_set: [bool; GATE_COUNT],
}

const GATE_COUNT: usize = 10;

/// A gate's name, the first Kubernetes version that enables it by default, and its field.
type Gate = (
    &'static str,
    Option<&'static str>,
    fn(&mut Features) -> &mut bool,
);

/// The defaults from `k8s.io/kubernetes/pkg/features/kube_features.go`.
const GATES: [Gate; GATE_COUNT] = [
    ("DRAAdminAccess", Some("1.34"), |all| &mut all.admin_access),
    ("DRAConsumableCapacity", Some("1.36"), |all| {
        &mut all.consumable_capacity
    }),
    ("DRADeviceBindingConditions", Some("1.36"), |all| {
        &mut all.binding_conditions
    }),
    ("DRADeviceTaintRules", Some("1.37"), |all| {
        &mut all.device_taint_rules
    }),
    ("DRADeviceTaints", Some("1.36"), |all| {
        &mut all.device_taints
    }),
    ("DRAExtendedResource", Some("1.36"), |all| {
        &mut all.extended_resources
    }),
    ("DRAFractionalCapacityRange", Some("1.37"), |all| {
        &mut all.fractional_capacity_range
    }),
    ("DRAListTypeAttributes", None, |all| {
        &mut all.list_type_attributes
    }),
    ("DRAPartitionableDevices", Some("1.36"), |all| {
        &mut all.partitionable_devices
    }),
    ("DRAPrioritizedList", Some("1.34"), |all| {
        &mut all.prioritized_list
    }),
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

    /// Returns the feature gates of a cluster: the defaults of its version, and the overrides.
    pub fn from_options(options: &Options) -> Self {
        let mut features = Self::for_version(
            options
                .kubernetes_version
                .unwrap_or(KubernetesVersion::NEWEST_KNOWN),
        );
        for (gate, is_on) in &options.feature_gates {
            features.set(gate, *is_on);
        }
        features
    }

    /// Returns the default feature gates of a Kubernetes version.
    pub fn for_version(version: KubernetesVersion) -> Self {
        let mut features = Self {
            version: Some(version),
            ..Self::default()
        };
        for (_, since, field) in GATES {
            *field(&mut features) =
                since.is_some_and(|since| since.parse().is_ok_and(|since| version >= since));
        }
        features
    }

    /// Enables or disables a feature gate. Returns false if the name is unknown.
    pub fn set(&mut self, gate: &str, on: bool) -> bool {
        let Some(index) = position(gate) else {
            return false;
        };
        *(GATES[index].2)(self) = on;
        self.is_set[index] = true;
        true
    }

    /// Returns whether a feature gate is off only because that is its default.
    pub fn is_assumed_off(mut self, gate: &str) -> bool {
        position(gate).is_some_and(|index| !self.is_set[index] && !*(GATES[index].2)(&mut self))
    }

    /// Names a feature gate that is off and states why, as a phrase that can follow "requires".
    pub fn describe_disabled(self, gate: &str) -> String {
        match self.version.filter(|_| self.is_assumed_off(gate)) {
            Some(version) => {
                format!(
                    "feature gate {gate} (assumed off for {version}; pass --feature-gates {gate}=true if it is on)"
                )
            }
            None => format!("feature gate {gate} (disabled by --feature-gates)"),
        }
    }
}

fn position(gate: &str) -> Option<usize> {
    Features::GATES.iter().position(|name| *name == gate)
}
