//! Determines which pool a node belongs to.

/// Node label that contains the name of the Karpenter NodePool.
pub const KARPENTER: &str = "karpenter.sh/nodepool";

/// Node group labels for nodes that Karpenter does not manage, in order of precedence: GKE, EKS managed node groups,
/// AKS, eksctl and kOps.
pub const GROUPS: [&str; 5] = [
    "cloud.google.com/gke-nodepool",
    "eks.amazonaws.com/nodegroup",
    "kubernetes.azure.com/agentpool",
    "alpha.eksctl.io/nodegroup-name",
    "kops.k8s.io/instancegroup",
];

/// Returns the pool name from a node's labels. Karpenter's label takes precedence.
pub fn from_labels<'a>(label: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    std::iter::once(KARPENTER).chain(GROUPS).find_map(|key| label(key).filter(|name| !name.is_empty()))
}

#[cfg(test)]
mod tests;
