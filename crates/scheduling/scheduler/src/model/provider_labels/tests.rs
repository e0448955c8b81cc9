use belay_objects::sizes::Size;

use super::*;

#[test]
fn provider_labels_follow_from_name() {
    let table = [
        (
            "Standard_B2s_v2",
            "karpenter.azure.com/sku-family",
            Some("B"),
        ),
        (
            "Standard_NC4as_T4_v3",
            "karpenter.azure.com/sku-family",
            Some("N"),
        ),
        ("Standard_B2s", "karpenter.azure.com/sku-version", Some("1")),
        (
            "Standard_D4s_v5",
            "karpenter.azure.com/sku-memory",
            Some("16384"),
        ),
        (
            "Standard_D4s_v5",
            "karpenter.azure.com/sku-gpu-count",
            Some("0"),
        ),
        (
            "Standard_NC4as_T4_v3",
            "karpenter.azure.com/sku-gpu-count",
            Some("1"),
        ),
        (
            "m6a.large",
            "karpenter.k8s.aws/instance-cpu-manufacturer",
            Some("amd"),
        ),
        (
            "t2.large",
            "karpenter.k8s.aws/instance-hypervisor",
            Some("xen"),
        ),
        (
            "g5.xlarge",
            "karpenter.k8s.aws/instance-gpu-count",
            Some("1"),
        ),
        ("m5.xlarge", "karpenter.k8s.aws/instance-gpu-count", None),
    ];
    for (name, key, expected) in table {
        let capacity = Size::from_name(name).unwrap().resources();
        assert_eq!(
            derive_value(key, name, &capacity).as_deref(),
            expected,
            "{name} {key}"
        );
    }
}
