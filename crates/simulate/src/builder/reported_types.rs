//! Derives instance types from Karpenter's metrics.
//!
//! The metrics report prices, cores and memory, but not the architecture or allocatable resources. So a type is only used
//! if a node of the same family exists. Its allocatable resources are estimated conservatively from that node.

use belay_core::labels::INSTANCE_TYPE;

use crate::cluster::provider_labels::{AWS_MEMORY, is_family_label};
use crate::fresh::InstanceType;
use crate::karpenter_metrics::{KarpenterMetrics, ReportedType};
use crate::objects::{Requirement, Resources};
use crate::quantity::Quantity;

/// The share of advertised memory that Karpenter assumes a node reports (`VM_MEMORY_OVERHEAD_PERCENT` is 0.075).
const VISIBLE_MEMORY: f64 = 0.925;

/// A safety factor for the pod limit of smaller sizes. The limit depends on network interfaces, so it drops in steps:
/// 234 on an m5.4xlarge, 58 on an m5.2xlarge (`zz_generated.vpclimits.go` in aws/karpenter-provider-aws).
const PODS_STEP: f64 = 0.5;

/// Sets each type's offerings from the metrics, if any are reported.
pub(super) fn apply_offerings(types: &mut [InstanceType], metrics: &KarpenterMetrics) {
    for instance_type in types {
        let zones =
            metrics.instance_types.get(&instance_type.name).into_iter().flat_map(|reported| &reported.offerings);
        let offerings = zones.flat_map(|(zone, by_capacity_type)| {
            by_capacity_type.iter().map(move |(capacity_type, offering)| ((&**zone, &**capacity_type), *offering))
        });
        let offerings: Vec<_> = offerings.collect();
        if !offerings.is_empty() {
            instance_type.set_offerings(&offerings);
        }
    }
}

/// Estimates the reported types that have no node, if a node of another size in the same family exists.
pub(super) fn siblings(live: &[InstanceType], metrics: &KarpenterMetrics) -> Vec<InstanceType> {
    let has_size = |reported: &ReportedType| reported.cpu_cores > 0 && reported.memory_bytes > 0;
    let estimated = |(name, reported): (&String, &ReportedType)| {
        let type_family = family(name).filter(|_| has_size(reported) && live.iter().all(|one| one.name != *name))?;
        let references = live.iter().filter(|one| family(&one.name) == Some(type_family)).filter_map(|candidate| {
            let reported_reference = metrics.instance_types.get(&candidate.name).filter(|one| has_size(one))?;
            Some((candidate, reported.memory_bytes as f64 / reported_reference.memory_bytes as f64))
        });
        let (reference, ratio) =
            references.min_by(|(_, one), (_, other)| one.ln().abs().total_cmp(&other.ln().abs()))?;
        estimate(name, reported, reference, ratio)
    };
    metrics.instance_types.iter().filter_map(estimated).collect()
}

/// Returns an instance type's family, or `None` for bare metal, which has no hypervisor and so is not comparable.
fn family(name: &str) -> Option<&str> {
    name.split_once('.').filter(|(_, size)| !size.starts_with("metal")).map(|(family, _)| family)
}

/// Estimates a type that is `ratio` times as large as the type `reference`. Assumes no devices.
fn estimate(name: &str, reported: &ReportedType, reference: &InstanceType, ratio: f64) -> Option<InstanceType> {
    let reference_allocatable = reference.allocatable.as_ref()?;
    let scale = |amount: Quantity, factor: f64| Quantity::from_milli((amount.milli() as f64 * factor) as i64);
    let pods = scale(*reference_allocatable.get("pods")?, if ratio < 1.0 { ratio * PODS_STEP } else { 1.0 });
    let mut capacity = Resources::from([("pods".to_owned(), Quantity::from_units(pods.milli() / 1000))]);
    capacity.extend(
        reference_allocatable
            .get_key_value("ephemeral-storage")
            .map(|(key, disk)| (key.clone(), scale(*disk, ratio.min(1.0)))),
    );
    let mut allocatable = capacity.clone();
    let memory = (reported.memory_bytes as f64 * VISIBLE_MEMORY) as i64;
    for (resource, units) in [("cpu", i64::from(reported.cpu_cores)), ("memory", memory)] {
        let reserved =
            scale(*reference.capacity.get(resource)? - *reference_allocatable.get(resource)?, ratio.max(1.0));
        capacity.insert(resource.to_owned(), Quantity::from_units(units));
        allocatable.insert(resource.to_owned(), Quantity::from_units(units) - reserved);
    }
    let mut requirements: Vec<_> =
        reference.requirements.iter().filter(|one| is_family_label(&one.key)).cloned().collect();
    requirements.push(Requirement::one_of(INSTANCE_TYPE, [name]));
    requirements.push(Requirement::one_of(AWS_MEMORY, [(reported.memory_bytes >> 20).to_string()]));
    Some(InstanceType {
        name: name.to_owned(),
        requirements,
        capacity,
        allocatable: Some(allocatable),
        ..InstanceType::default()
    })
}
