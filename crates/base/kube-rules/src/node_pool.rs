//! Determines which pool a node belongs to.

use crate::labels::{AKS_AGENT_POOL, EKS_NODE_GROUP, EKSCTL_NODE_GROUP, GKE_NODE_POOL};

/// Node label that contains the name of the Karpenter NodePool.
pub const KARPENTER: &str = "karpenter.sh/nodepool";

/// Node group labels for nodes that Karpenter does not manage, in order of precedence: GKE, EKS managed node groups,
/// AKS, eksctl and kOps.
pub const GROUPS: [&str; 5] = [
    GKE_NODE_POOL,
    EKS_NODE_GROUP,
    AKS_AGENT_POOL,
    EKSCTL_NODE_GROUP,
    "kops.k8s.io/instancegroup",
];

/// Returns the pool name from a node's labels. Karpenter's label takes precedence.
pub fn from_labels<'a>(label: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    std::iter::once(KARPENTER)
        .chain(GROUPS)
        .find_map(|key| label(key).filter(|name| !name.is_empty()))
}

#[cfg(test)]
mod tests;
