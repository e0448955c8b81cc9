//! Derives instance types from Karpenter's metrics.
//!
//! The metrics report prices, cores and memory, but not the architecture or allocatable resources. So a type is only used
//! if a node of the same family exists.

use belay_kube_rules::labels::INSTANCE_TYPE;
use belay_objects::{
    InstanceType, KarpenterMetrics, Quantity, ReportedType, Requirement, Resources,
};

use crate::model::provider_labels::is_family_label;

/// Sets each type's offerings from the metrics, if any are reported.
pub(super) fn apply_offerings(types: &mut [InstanceType], metrics: &KarpenterMetrics) {
    for instance_type in types {
        let Some(reported) = metrics.instance_types.get(&instance_type.name) else {
            continue;
        };

        let mut offerings = Vec::new();
        for (zone, by_capacity_type) in &reported.offerings {
            for (capacity_type, offering) in by_capacity_type {
                offerings.push(((zone.as_str(), capacity_type.as_str()), *offering));
            }
        }
        if !offerings.is_empty() {
            instance_type.set_offerings(&offerings);
        }
    }
}

/// Returns the reported types that have no node, if a node of another size in the same family exists. The types have no
/// devices, and no allocatable resources yet.
pub(super) fn siblings(live: &[InstanceType], metrics: &KarpenterMetrics) -> Vec<InstanceType> {
    metrics
        .instance_types
        .iter()
        .filter(|(name, _)| live.iter().all(|live| live.name != **name))
        .filter_map(|(name, reported)| sibling(name, reported, live))
        .collect()
}

/// Returns a reported type with the family labels of a `live` type. Returns `None` if its family has no node, or its
/// size is not reported.
fn sibling(name: &str, reported: &ReportedType, live: &[InstanceType]) -> Option<InstanceType> {
    let type_family = family(name)?;
    let reference = live
        .iter()
        .find(|live| family(&live.name) == Some(type_family))?;
    let capacity = size(reported)?;

    let mut requirements: Vec<_> = reference
        .requirements
        .iter()
        .filter(|requirement| is_family_label(&requirement.key))
        .cloned()
        .collect();
    requirements.push(Requirement::one_of(INSTANCE_TYPE, [name]));

    Some(InstanceType {
        name: name.to_owned(),
        requirements,
        capacity,
        ..InstanceType::default()
    })
}

/// Returns a type's advertised CPU and memory, if both are reported.
pub(super) fn size(reported: &ReportedType) -> Option<Resources> {
    let cores = i64::from(reported.cpu_cores);
    let bytes = reported.memory_bytes as i64;
    if cores <= 0 || bytes <= 0 {
        return None;
    }

    Some(Resources::from([
        ("cpu".to_owned(), Quantity::from_units(cores)),
        ("memory".to_owned(), Quantity::from_units(bytes)),
    ]))
}

/// Returns an instance type's family, or `None` for bare metal, which has no hypervisor and so is not comparable.
fn family(name: &str) -> Option<&str> {
    name.split_once('.')
        .filter(|(_, size)| !size.starts_with("metal"))
        .map(|(family, _)| family)
}
