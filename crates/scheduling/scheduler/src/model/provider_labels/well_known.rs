//! The labels that Karpenter or its cloud provider sets on a new node. Karpenter takes the value of every other label
//! from the NodeClaim (`provisioning/scheduling/nodeclaimtemplate.go`, `resolveCustomLabelsFromRequirements`).
//!
//! Sources: `pkg/apis/v1/labels.go` of Karpenter and of aws/karpenter-provider-aws, `pkg/apis/v1beta1/labels.go` of
//! Azure/karpenter-provider-azure, and "Create a Node Pool for EKS Auto Mode" in the EKS user guide.

use belay_kube_rules::labels::{
    AKS_MODE, AKS_PRIORITY, ARCHITECTURE, CAPACITY_TYPE, EKS_COMPUTE_TYPE, INSTANCE_TYPE, OS,
    REGION, ZONE,
};
use belay_kube_rules::node_pool::KARPENTER;

/// The zone label of Azure's disk driver. It is empty on a node without a zone.
pub(crate) const AZURE_DISK_ZONE: &str = "topology.disk.csi.azure.com/zone";

/// The value of [`ZONE`] on an Azure node without a zone (`pkg/utils/zones/normalization.go`).
pub(crate) const AZURE_NO_ZONE: &str = "0";

/// What determines the value of a well-known label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Karpenter expects the label on every node, with any provider.
    Karpenter,
    /// The node class or the cluster. All current nodes of a NodePool have the same value.
    NodeClass,
    /// The NodeClaim's requirement, or otherwise a default.
    Requirement,
    /// The value of this other label.
    Label(&'static str),
    /// The instance that the provider launches.
    Instance,
}

/// A key that ends with `*` is a prefix. The first entry that matches applies.
const WELL_KNOWN: &[(&str, Source)] = &[
    (KARPENTER, Source::Karpenter),
    (ZONE, Source::Karpenter),
    (REGION, Source::Karpenter),
    (INSTANCE_TYPE, Source::Karpenter),
    (ARCHITECTURE, Source::Karpenter),
    (OS, Source::Karpenter),
    (CAPACITY_TYPE, Source::Karpenter),
    ("node.kubernetes.io/windows-build", Source::Karpenter),
    ("karpenter.sh/*", Source::Instance),
    ("karpenter.kwok.sh/*", Source::Instance),
    // AWS.
    ("topology.k8s.aws/zone-id", Source::Label(ZONE)),
    ("karpenter.k8s.aws/*", Source::Instance),
    // EKS Auto Mode.
    (EKS_COMPUTE_TYPE, Source::NodeClass),
    ("eks.amazonaws.com/*", Source::Instance),
    // Azure. Users can set some other labels of `kubernetes.azure.com`, such as `ebpf-dataplane`.
    ("kubernetes.azure.com/cluster", Source::NodeClass),
    ("kubernetes.azure.com/fips_enabled", Source::NodeClass),
    ("kubernetes.azure.com/os-sku", Source::NodeClass),
    (AKS_MODE, Source::Requirement),
    (
        "kubernetes.azure.com/priority",
        Source::Label(CAPACITY_TYPE),
    ),
    (AKS_PRIORITY, Source::Label(CAPACITY_TYPE)),
    ("kubernetes.azure.com/sku-*", Source::Instance),
    ("karpenter.azure.com/*", Source::Instance),
];

/// Returns what determines a label's value, or `None` if the NodeClaim must have the label.
pub fn source(key: &str) -> Option<Source> {
    let is_match = |entry: &str| match entry.strip_suffix('*') {
        Some(prefix) => key.starts_with(prefix),
        None => entry == key,
    };
    WELL_KNOWN
        .iter()
        .find(|(entry, _)| is_match(entry))
        .map(|(_, source)| *source)
}

/// Returns the well-known labels that the table lists by their full key.
pub(crate) fn labels() -> impl Iterator<Item = (&'static str, Source)> {
    WELL_KNOWN
        .iter()
        .copied()
        .filter(|(key, _)| !key.ends_with('*'))
}
