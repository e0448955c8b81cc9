//! Derives instance types from Karpenter's metrics.
//!
//! The metrics report prices, cores and memory, but not the architecture or allocatable resources. So a type is only used
//! if a node of the same family exists.

use belay_core::labels::INSTANCE_TYPE;
use belay_objects::{
    InstanceType, KarpenterMetrics, Quantity, ReportedType, Requirement, Resources,
};

use crate::model::provider_labels::is_family_label;

/// Sets each type's offerings from the metrics, if any are reported.
pub(super) fn apply_offerings(types: &mut [InstanceType], metrics: &KarpenterMetrics) {
    for instance_type in types {
        let zones = metrics
            .instance_types
            .get(&instance_type.name)
            .into_iter()
            .flat_map(|reported| &reported.offerings);
        let offerings = zones.flat_map(|(zone, by_capacity_type)| {
            by_capacity_type
                .iter()
                .map(move |(capacity_type, offering)| ((&**zone, &**capacity_type), *offering))
        });
        let offerings: Vec<_> = offerings.collect();
        if !offerings.is_empty() {
            instance_type.set_offerings(&offerings);
        }
    }
}

/// Returns the reported types that have no node, if a node of another size in the same family exists. The types have no
/// devices, and no allocatable resources yet.
pub(super) fn siblings(live: &[InstanceType], metrics: &KarpenterMetrics) -> Vec<InstanceType> {
    let sibling = |(name, reported): (&String, &ReportedType)| {
        let type_family = family(name).filter(|_| live.iter().all(|one| one.name != *name))?;
        let reference = live
            .iter()
            .find(|one| family(&one.name) == Some(type_family))?;
        let mut requirements: Vec<_> = reference
            .requirements
            .iter()
            .filter(|one| is_family_label(&one.key))
            .cloned()
            .collect();
        requirements.push(Requirement::one_of(INSTANCE_TYPE, [name]));
        Some(InstanceType {
            name: name.clone(),
            requirements,
            capacity: size(reported)?,
            ..InstanceType::default()
        })
    };
    metrics.instance_types.iter().filter_map(sibling).collect()
}

/// Returns a type's advertised CPU and memory, if both are reported.
pub(super) fn size(reported: &ReportedType) -> Option<Resources> {
    let amounts = [
        ("cpu", i64::from(reported.cpu_cores)),
        ("memory", reported.memory_bytes as i64),
    ];
    amounts
        .into_iter()
        .map(|(name, units)| (units > 0).then(|| (name.into(), Quantity::from_units(units))))
        .collect()
}

/// Returns an instance type's family, or `None` for bare metal, which has no hypervisor and so is not comparable.
fn family(name: &str) -> Option<&str> {
    name.split_once('.')
        .filter(|(_, size)| !size.starts_with("metal"))
        .map(|(family, _)| family)
}
