//! Instance type labels that Karpenter's providers set on nodes, and that NodePools use to select types.
//!
//! Sources: `pkg/providers/instancetype/types.go` of aws/karpenter-provider-aws (`computeRequirements`), and
//! `kwok/cloudprovider/helpers.go` of Karpenter, and `pkg/providers/instancetype/instancetype.go` of
//! Azure/karpenter-provider-azure.

pub mod well_known;

use belay_kube_rules::labels::{ARCHITECTURE, OS};
use belay_objects::Resources;
use belay_objects::sizes::{self, AzureName};

/// The prefix under which EKS Auto Mode sets the AWS provider's labels.
const AUTO_MODE: &str = "eks.amazonaws.com/instance-";

/// Labels that are the same for all sizes of a family and cannot be derived from its name.
const FAMILY_LABELS: [&str; 10] = [
    ARCHITECTURE,
    OS,
    "karpenter.k8s.aws/instance-accelerator-manufacturer",
    "karpenter.k8s.aws/instance-accelerator-name",
    "karpenter.k8s.aws/instance-capability-flex",
    "karpenter.k8s.aws/instance-cpu-manufacturer",
    "karpenter.k8s.aws/instance-encryption-in-transit-supported",
    "karpenter.k8s.aws/instance-gpu-manufacturer",
    "karpenter.k8s.aws/instance-gpu-name",
    "karpenter.k8s.aws/instance-hypervisor",
];

/// The sizes of AWS instance types, without a multiplier such as the 2 of `2xlarge`.
const AWS_SIZES: [&str; 7] = [
    "nano", "micro", "small", "medium", "large", "xlarge", "metal",
];

/// Returns whether this is a provider label that depends on the instance type: `instance-*`, or `sku-*` on Azure.
pub fn is_instance_type_label(key: &str) -> bool {
    if key.starts_with(AUTO_MODE) {
        return true;
    }
    key.strip_prefix("karpenter.")
        .and_then(|rest| rest.split_once('/'))
        .is_some_and(|(_, name)| name.starts_with("instance-") || name.starts_with("sku-"))
}

pub(crate) fn is_family_label(key: &str) -> bool {
    FAMILY_LABELS.contains(&key)
}

/// Derives a label's value from an instance type's name or capacity, if possible.
pub(crate) fn derive_value(key: &str, name: &str, capacity: &Resources) -> Option<String> {
    let key = key.replace(AUTO_MODE, "karpenter.k8s.aws/instance-");
    let (provider, label) = key.split_once('/')?;
    match provider {
        "karpenter.k8s.aws" => aws_value(label, name, capacity),
        "karpenter.azure.com" => azure_value(label, name, capacity),
        "karpenter.kwok.sh" => kwok_value(label, name, capacity),
        _ => None,
    }
}

fn aws_value(label: &str, name: &str, capacity: &Resources) -> Option<String> {
    let (family, size) = name.split_once('.').unzip();
    match label {
        "instance-cpu" => amount(capacity, "cpu"),
        "instance-memory" => Some(mebibytes(capacity)?.to_string()),
        "instance-cpu-manufacturer" => sizes::aws_cpu_manufacturer(name).map(str::to_owned),
        "instance-hypervisor" => sizes::aws_hypervisor(name).map(str::to_owned),
        "instance-capability-flex" => Some(family?.ends_with("-flex").to_string()),
        "instance-gpu-count" => amount(capacity, sizes::GPU),
        "instance-gpu-manufacturer" => gpu_manufacturer(capacity),
        "instance-family" => family.map(str::to_owned),
        "instance-size" => size.map(str::to_owned),
        "instance-category" => aws_category(family?).map(str::to_owned),
        "instance-generation" => aws_generation(family?).map(str::to_owned),
        _ => None,
    }
}

/// Returns the letters with which a family's name starts, such as the `m` of `m5a`.
fn aws_category(family: &str) -> Option<&str> {
    family
        .split(|letter: char| letter.is_ascii_digit() || letter == '-')
        .next()
}

fn aws_generation(family: &str) -> Option<&str> {
    let mut numbers = family
        .split(|letter: char| !letter.is_ascii_digit())
        .filter(|number| !number.is_empty());
    // In u-6tb1 the memory comes first.
    let position = usize::from(family.starts_with("u-"));
    numbers.nth(position)
}

fn azure_value(label: &str, name: &str, capacity: &Resources) -> Option<String> {
    match label {
        "sku-cpu" => amount(capacity, "cpu"),
        "sku-memory" => Some(mebibytes(capacity)?.to_string()),
        "sku-name" => Some(name.to_owned()),
        "sku-family" => AzureName::parse(name)?.family.get(..1).map(str::to_owned),
        "sku-version" => Some(AzureName::parse(name)?.version.to_string()),
        "sku-gpu-count" => match AzureName::parse(name) {
            // Azure sets this label on types without GPUs too, but AWS does not. Only the N families have GPUs.
            Some(parsed) if !parsed.family.starts_with('N') => Some("0".to_owned()),
            _ => amount(capacity, sizes::GPU),
        },
        "sku-gpu-manufacturer" => gpu_manufacturer(capacity),
        _ => None,
    }
}

fn kwok_value(label: &str, name: &str, capacity: &Resources) -> Option<String> {
    match label {
        "instance-cpu" => amount(capacity, "cpu"),
        "instance-memory" => in_largest_unit(mebibytes(capacity)?),
        "instance-family" => match name.split_once(['.', '-']) {
            Some((family, _)) => Some(family.to_owned()),
            None => name.get(..1).map(str::to_owned),
        },
        "instance-size" => match name.split_once('.') {
            Some((_, size)) if !name.contains('-') && is_aws_size(size) => Some(size.to_owned()),
            _ => amount(capacity, "cpu"),
        },
        _ => None,
    }
}

fn is_aws_size(size: &str) -> bool {
    AWS_SIZES.contains(&size.trim_start_matches(|letter: char| letter.is_ascii_digit()))
}

/// Formats memory in the largest unit that gives a whole number.
fn in_largest_unit(mebibytes: i64) -> Option<String> {
    let (unit, size) = [("Ti", 1 << 20), ("Gi", 1 << 10), ("Mi", 1)]
        .into_iter()
        .find(|(_, size)| mebibytes % size == 0)?;
    Some(format!("{}{unit}", mebibytes / size))
}

fn amount(capacity: &Resources, resource: &str) -> Option<String> {
    capacity.get(resource).map(ToString::to_string)
}

fn mebibytes(capacity: &Resources) -> Option<i64> {
    capacity.get("memory").map(|memory| memory.units() >> 20)
}

fn gpu_manufacturer(capacity: &Resources) -> Option<String> {
    capacity
        .contains_key(sizes::GPU)
        .then(|| "nvidia".to_owned())
}

#[cfg(test)]
mod tests;
