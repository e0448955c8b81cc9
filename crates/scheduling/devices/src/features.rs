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

struct Gate {
    name: &'static str,
    /// The first Kubernetes version that enables the gate by default.
    default_since: Option<&'static str>,
    field: fn(&mut Features) -> &mut bool,
}

impl Gate {
    fn is_on_by_default(&self, version: KubernetesVersion) -> bool {
        self.default_since
            .is_some_and(|since| since.parse().is_ok_and(|since| version >= since))
    }
}

/// The defaults from `k8s.io/kubernetes/pkg/features/kube_features.go`.
const GATES: [Gate; GATE_COUNT] = [
    Gate {
        name: "DRAAdminAccess",
        default_since: Some("1.34"),
        field: |features| &mut features.admin_access,
    },
    Gate {
        name: "DRAConsumableCapacity",
        default_since: Some("1.36"),
        field: |features| &mut features.consumable_capacity,
    },
    Gate {
        name: "DRADeviceBindingConditions",
        default_since: Some("1.36"),
        field: |features| &mut features.binding_conditions,
    },
    Gate {
        name: "DRADeviceTaintRules",
        default_since: Some("1.37"),
        field: |features| &mut features.device_taint_rules,
    },
    Gate {
        name: "DRADeviceTaints",
        default_since: Some("1.36"),
        field: |features| &mut features.device_taints,
    },
    Gate {
        name: "DRAExtendedResource",
        default_since: Some("1.36"),
        field: |features| &mut features.extended_resources,
    },
    Gate {
        name: "DRAFractionalCapacityRange",
        default_since: Some("1.37"),
        field: |features| &mut features.fractional_capacity_range,
    },
    Gate {
        name: "DRAListTypeAttributes",
        default_since: None,
        field: |features| &mut features.list_type_attributes,
    },
    Gate {
        name: "DRAPartitionableDevices",
        default_since: Some("1.36"),
        field: |features| &mut features.partitionable_devices,
    },
    Gate {
        name: "DRAPrioritizedList",
        default_since: Some("1.34"),
        field: |features| &mut features.prioritized_list,
    },
];

impl Features {
    /// The names that [`Self::set`] accepts.
    pub const GATES: [&str; GATES.len()] = {
        let mut names = [""; GATES.len()];
        let mut index = 0;
        while index < names.len() {
            names[index] = GATES[index].name;
            index += 1;
        }
        names
    };

    /// Returns the feature gates of a cluster: the defaults of its version, and the overrides.
    pub fn from_options(options: &Options) -> Self {
        let version = options
            .kubernetes_version
            .unwrap_or(KubernetesVersion::NEWEST_KNOWN);

        let mut features = Self::for_version(version);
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
        for gate in GATES {
            *(gate.field)(&mut features) = gate.is_on_by_default(version);
        }
        features
    }

    /// Enables or disables a feature gate. Returns false if the name is unknown.
    pub fn set(&mut self, gate: &str, on: bool) -> bool {
        let Some(index) = position(gate) else {
            return false;
        };
        *(GATES[index].field)(self) = on;
        self.is_set[index] = true;
        true
    }

    /// Returns whether a feature gate is off only because that is its default.
    pub fn is_assumed_off(mut self, gate: &str) -> bool {
        let Some(index) = position(gate) else {
            return false;
        };
        let is_on = *(GATES[index].field)(&mut self);
        !is_on && !self.is_set[index]
    }

    /// Names a feature gate that is off and states why, as a phrase that can follow "requires".
    pub fn describe_disabled(self, gate: &str) -> String {
        match self.version {
            Some(version) if self.is_assumed_off(gate) => {
                format!(
                    "feature gate {gate} (assumed off for {version}; pass --feature-gates {gate}=true if it is on)"
                )
            }
            _ => format!("feature gate {gate} (disabled by --feature-gates)"),
        }
    }
}

fn position(gate: &str) -> Option<usize> {
    Features::GATES.iter().position(|name| *name == gate)
}
