//! Instance type labels that Karpenter's providers set on nodes, and that NodePools use to select types.
//!
//! Sources: `pkg/providers/instancetype/types.go` of aws/karpenter-provider-aws (`computeRequirements`), and
//! `kwok/cloudprovider/helpers.go` of Karpenter, and `pkg/providers/instancetype/instancetype.go` of
//! Azure/karpenter-provider-azure.

pub mod well_known;

use belay_core::labels::{ARCHITECTURE, OS};
use belay_objects::Resources;

use belay_objects::sizes;
use belay_objects::sizes::AzureName;

/// The AWS label for advertised memory, in MiB.
const AWS_MEMORY: &str = "karpenter.k8s.aws/instance-memory";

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

/// Returns whether this is a provider label that depends on the instance type: `instance-*`, or `sku-*` on Azure.
pub fn is_instance_type_label(key: &str) -> bool {
    let name = key
        .strip_prefix("karpenter.")
        .and_then(|rest| rest.split_once('/'));
    key.starts_with(AUTO_MODE)
        || name.is_some_and(|(_, name)| name.starts_with("instance-") || name.starts_with("sku-"))
}

pub(crate) fn is_family_label(key: &str) -> bool {
    FAMILY_LABELS.contains(&key)
}

/// Derives a label's value from an instance type's name or capacity, if possible.
pub(crate) fn derive_value(key: &str, name: &str, capacity: &Resources) -> Option<String> {
    let cpu = || capacity.get("cpu").map(ToString::to_string);
    let mebibytes = capacity.get("memory").map(|memory| memory.units() >> 20);
    let (family, size) = name.split_once('.').unzip();
    let is_digit = |letter: char| letter.is_ascii_digit();
    let text = match &*key.replace(AUTO_MODE, "karpenter.k8s.aws/instance-") {
        "karpenter.k8s.aws/instance-cpu"
        | "karpenter.kwok.sh/instance-cpu"
        | "karpenter.azure.com/sku-cpu" => {
            return cpu();
        }
        AWS_MEMORY | "karpenter.azure.com/sku-memory" => return Some(mebibytes?.to_string()),
        "karpenter.azure.com/sku-name" => Some(name),
        "karpenter.azure.com/sku-family" => AzureName::parse(name)?.family.get(..1),
        "karpenter.azure.com/sku-version" => {
            return Some(AzureName::parse(name)?.version.to_string());
        }
        "karpenter.k8s.aws/instance-cpu-manufacturer" => sizes::aws_cpu_manufacturer(name),
        "karpenter.k8s.aws/instance-hypervisor" => sizes::aws_hypervisor(name),
        "karpenter.k8s.aws/instance-capability-flex" => Some(if family?.ends_with("-flex") {
            "true"
        } else {
            "false"
        }),
        // Azure sets this label on types without GPUs too, but AWS does not. Only the N families have GPUs.
        "karpenter.azure.com/sku-gpu-count"
            if AzureName::parse(name).is_some_and(|one| !one.family.starts_with('N')) =>
        {
            Some("0")
        }
        "karpenter.k8s.aws/instance-gpu-count" | "karpenter.azure.com/sku-gpu-count" => {
            return capacity.get(sizes::GPU).map(ToString::to_string);
        }
        "karpenter.k8s.aws/instance-gpu-manufacturer"
        | "karpenter.azure.com/sku-gpu-manufacturer" => {
            capacity.contains_key(sizes::GPU).then_some("nvidia")
        }
        "karpenter.k8s.aws/instance-family" => family,
        "karpenter.k8s.aws/instance-size" => size,
        "karpenter.k8s.aws/instance-category" => family?
            .split(|letter| is_digit(letter) || letter == '-')
            .next(),
        "karpenter.k8s.aws/instance-generation" => {
            let mut numbers = family?
                .split(|letter| !is_digit(letter))
                .filter(|number| !number.is_empty());
            // In u-6tb1 the memory comes first.
            numbers.nth(usize::from(name.starts_with("u-")))
        }
        "karpenter.kwok.sh/instance-family" => name
            .split_once(['.', '-'])
            .map_or(name.get(..1), |(first, _)| Some(first)),
        "karpenter.kwok.sh/instance-size" => {
            let is_aws_size = |size: &&str| {
                let size = size.trim_start_matches(is_digit);
                !name.contains('-')
                    && [
                        "nano", "micro", "small", "medium", "large", "xlarge", "metal",
                    ]
                    .contains(&size)
            };
            return size.filter(is_aws_size).map(str::to_owned).or_else(cpu);
        }
        "karpenter.kwok.sh/instance-memory" => {
            let mebibytes = mebibytes?;
            let (unit, size) = [("Ti", 1 << 20), ("Gi", 1 << 10), ("Mi", 1)]
                .into_iter()
                .find(|(_, size)| mebibytes % size == 0)?;
            return Some(format!("{}{unit}", mebibytes / size));
        }
        _ => None,
    };
    text.map(str::to_owned)
}

#[cfg(test)]
mod tests;
