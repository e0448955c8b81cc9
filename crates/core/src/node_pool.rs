//! Whose pool a node is of.

/// Label of Karpenter's nodes that names their NodePool.
pub const KARPENTER: &str = "karpenter.sh/nodepool";

/// Labels that name the group of a node that Karpenter did not make, in the order in which they count: GKE's, EKS managed
/// node groups', AKS', eksctl's and kOps'.
pub const GROUPS: [&str; 5] = [
    "cloud.google.com/gke-nodepool",
    "eks.amazonaws.com/nodegroup",
    "kubernetes.azure.com/agentpool",
    "alpha.eksctl.io/nodegroup-name",
    "kops.k8s.io/instancegroup",
];

/// The pool that a node's labels name, Karpenter's before any other.
pub fn of_labels<'a>(label: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    std::iter::once(KARPENTER).chain(GROUPS).find_map(|key| label(key).filter(|name| !name.is_empty()))
}

#[cfg(test)]
mod tests;
