//! Determines which pool a node belongs to.

use crate::labels::{AKS_AGENT_POOL, EKS_NODE_GROUP, EKSCTL_NODE_GROUP, GKE_NODE_POOL};
use crate::names;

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

/// Returns whether an entry of `deletionCost.nodePools` could match any node.
pub fn is_pool_selector(entry: &str) -> bool {
    let is_pattern = |pattern: &str| names::is_label_value(&pattern.replace('*', "x"));
    let is_label = |term: &str| {
        term.split_once('=')
            .is_some_and(|(key, value)| names::is_label_key(key) && is_pattern(value))
    };
    !entry.is_empty() && (is_pattern(entry) || entry.split(',').all(is_label))
}

#[cfg(test)]
mod tests;
