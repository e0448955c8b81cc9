//! Infers feature gates from the fields of a cluster's objects.
//!
//! The API server drops a gated field from new objects while its gate is off (`dropDisabledFields` in
//! `pkg/registry/resource/*/strategy.go`), so an object that has the field shows that the gate is on.

use std::collections::BTreeMap;

use belay_devices::Features;
use belay_messages::{Warning, WarningReason};
use belay_objects::{Device, DeviceAttribute, DeviceClaim, Options, ResourceSliceSpec};

use crate::new_node::DeviceObjects;

const BINDING_CONDITIONS: &str = "DRADeviceBindingConditions";
const CONSUMABLE_CAPACITY: &str = "DRAConsumableCapacity";
const DEVICE_TAINTS: &str = "DRADeviceTaints";
const PARTITIONABLE_DEVICES: &str = "DRAPartitionableDevices";

/// A feature gate, a field that requires it, and whether a value has the field.
struct GatedField<T> {
    gate: &'static str,
    field: &'static str,
    is_set: fn(&T) -> bool,
}

const DEVICE_FIELDS: [GatedField<Device>; 6] = [
    GatedField {
        gate: CONSUMABLE_CAPACITY,
        field: "allowMultipleAllocations",
        is_set: |device| device.allow_multiple_allocations,
    },
    GatedField {
        gate: DEVICE_TAINTS,
        field: "taints",
        is_set: |device| !device.taints.is_empty(),
    },
    GatedField {
        gate: PARTITIONABLE_DEVICES,
        field: "consumesCounters",
        is_set: |device| !device.consumes_counters.is_empty(),
    },
    GatedField {
        gate: BINDING_CONDITIONS,
        field: "bindingConditions",
        is_set: |device| !device.binding_conditions.is_empty(),
    },
    GatedField {
        gate: BINDING_CONDITIONS,
        field: "bindsToNode",
        is_set: |device| device.binds_to_node,
    },
    GatedField {
        gate: "DRAListTypeAttributes",
        field: "a list attribute",
        is_set: |device| device.attributes.values().any(is_list),
    },
];

const SLICE_FIELDS: [GatedField<ResourceSliceSpec>; 2] = [
    GatedField {
        gate: PARTITIONABLE_DEVICES,
        field: "sharedCounters",
        is_set: |slice| !slice.shared_counters.is_empty(),
    },
    GatedField {
        gate: PARTITIONABLE_DEVICES,
        field: "perDeviceNodeSelection",
        is_set: |slice| slice.per_device_node_selection,
    },
];

const CLAIM_FIELDS: [GatedField<DeviceClaim>; 4] = [
    GatedField {
        gate: "DRAPrioritizedList",
        field: "firstAvailable",
        is_set: has_alternatives,
    },
    GatedField {
        gate: "DRAAdminAccess",
        field: "adminAccess",
        is_set: has_admin_access_field,
    },
    GatedField {
        gate: CONSUMABLE_CAPACITY,
        field: "capacity requests",
        is_set: has_capacity_request,
    },
    GatedField {
        gate: CONSUMABLE_CAPACITY,
        field: "distinctAttribute",
        is_set: has_distinct_attribute,
    },
];

fn has_alternatives(claim: &DeviceClaim) -> bool {
    claim
        .requests
        .iter()
        .any(|request| !request.first_available.is_empty())
}

fn has_admin_access_field(claim: &DeviceClaim) -> bool {
    claim
        .requests
        .iter()
        .flat_map(|request| &request.exactly)
        .any(|exact| exact.admin_access.is_some())
}

fn has_capacity_request(claim: &DeviceClaim) -> bool {
    claim.requests.iter().any(|request| {
        request.exactly.iter().any(|exact| exact.capacity.is_some())
            || request
                .first_available
                .iter()
                .any(|alternative| alternative.capacity.is_some())
    })
}

fn has_distinct_attribute(claim: &DeviceClaim) -> bool {
    claim
        .constraints
        .iter()
        .any(|constraint| constraint.distinct_attribute.is_some())
}

fn is_list(value: &DeviceAttribute) -> bool {
    !(value.ints.is_empty()
        && value.bools.is_empty()
        && value.strings.is_empty()
        && value.versions.is_empty())
}

/// The feature gates that some objects require, each with a clause that names the first such object and its field.
#[derive(Clone, Debug, Default)]
pub(super) struct UsedGates(BTreeMap<&'static str, String>);

impl UsedGates {
    pub(super) fn new(objects: &DeviceObjects) -> Self {
        let mut used = Self::default();

        for (name, slice) in &objects.slices {
            for gated in DEVICE_FIELDS {
                if slice.spec.devices.iter().any(gated.is_set) {
                    used.record(gated.gate, || {
                        format!("ResourceSlice {name} has {}", gated.field)
                    });
                }
            }
            for gated in SLICE_FIELDS {
                if (gated.is_set)(&slice.spec) {
                    used.record(gated.gate, || {
                        format!("ResourceSlice {name} has {}", gated.field)
                    });
                }
            }
        }

        let claims = objects
            .claims
            .iter()
            .map(|(key, claim)| ("ResourceClaim", key, &claim.spec));
        let templates = objects
            .templates
            .iter()
            .map(|(key, template)| ("ResourceClaimTemplate", key, &template.spec.spec));
        for (kind, (namespace, name), spec) in claims.chain(templates) {
            for gated in CLAIM_FIELDS {
                if (gated.is_set)(&spec.devices) {
                    used.record(gated.gate, || {
                        format!("{kind} {namespace}/{name} has {}", gated.field)
                    });
                }
            }
        }

        for (name, class) in &objects.classes {
            if !class.spec.extended_resource_name.is_empty() {
                used.record("DRAExtendedResource", || {
                    format!("DeviceClass {name} has extendedResourceName")
                });
            }
        }

        if let Some(name) = objects.taint_rules.keys().next() {
            for gate in [DEVICE_TAINTS, "DRADeviceTaintRules"] {
                used.record(gate, || format!("the input has DeviceTaintRule {name}"));
            }
        }

        used
    }

    /// Records that a gate is used. The first evidence for each gate wins.
    fn record(&mut self, gate: &'static str, evidence: impl FnOnce() -> String) {
        self.0.entry(gate).or_insert_with(evidence);
    }
}

/// Handles the gates that objects use, but that would be assumed to be off. Enables those that the cluster's
/// objects use, and not those that only a manifest uses. Returns a warning for each gate in both cases. The `saved`
/// slices are treated as objects of the cluster.
///
/// `before_manifests` is `None` if all `objects` are from the cluster.
pub(super) fn infer(
    objects: &DeviceObjects,
    before_manifests: Option<&UsedGates>,
    saved: &DeviceObjects,
    options: &mut Options,
) -> Vec<Warning> {
    let in_input = UsedGates::new(objects);
    let in_existing_objects = before_manifests.unwrap_or(&in_input);
    let mut in_cluster = UsedGates::new(saved).0;
    in_cluster.extend(in_existing_objects.0.clone());

    // Evidence from the cluster replaces that from a manifest.
    let mut gates = in_input.0;
    gates.extend(in_cluster.clone());

    let features = Features::from_options(options);
    let mut warnings = Vec::new();
    for (gate, evidence) in gates {
        if !features.is_assumed_off(gate) {
            continue;
        }

        let message = if in_cluster.contains_key(gate) {
            options.feature_gates.push((gate.to_owned(), true));
            format!(
                "Feature gate {gate} is assumed to be on, because {evidence}. If it is off, pass --feature-gates \
                 {gate}=false."
            )
        } else {
            format!(
                "A manifest requires {}: {evidence}.",
                features.describe_disabled(gate)
            )
        };
        warnings.push(Warning::new(WarningReason::AssumedSetting, message));
    }
    warnings
}
