//! What cannot be told, since the input lacks a kind.

use super::Unread;
use crate::cluster::Cluster;
use crate::objects::Kind;

/// Kinds without which something cannot be told.
pub(super) fn unread(cluster: &Cluster) -> Vec<Unread> {
    let has_volumes = cluster.pods.iter().any(|pod| pod.volumes.is_some());
    let has_karpenter = cluster.pools.iter().any(|pool| pool.kind == crate::cluster::PoolKind::NodePool);
    let has_selectors = cluster.shapes.iter().any(|shape| {
        let terms = shape.affinity.iter().chain(&shape.anti_affinity);
        terms.into_iter().any(|term| term.selector.namespace_selector.is_some())
    });
    let table = [
        (Kind::Node, true, "there is nothing to plan without nodes"),
        (Kind::Pod, true, "without pods every node looks empty"),
        (
            Kind::NodePool,
            has_karpenter,
            "the NodePools' budgets, policies and limits are not known, nor what they could launch: only nodes that need no replacement go",
        ),
        (Kind::NodeClaim, has_karpenter, "whether a node is inside its pool's consolidateAfter is not known"),
        (Kind::PodDisruptionBudget, true, "whether pods may be evicted is not known"),
        (Kind::DaemonSet, true, "room for DaemonSet pods that are still missing is not kept"),
        (Kind::PersistentVolumeClaim, has_volumes, "pods with volumes stay, since nobody knows where these can be had"),
        (Kind::PersistentVolume, has_volumes, "pods with volumes stay, since nobody knows where these can be had"),
        (Kind::StorageClass, has_volumes, "where a volume can be had that is not bound yet is not known"),
        (Kind::CsiNode, has_volumes, "how many volumes a node can have is not known"),
        (Kind::Event, has_karpenter, "which nodes Karpenter has just promised to pending pods is not known"),
        (
            Kind::Namespace,
            has_selectors,
            "of namespaces only the names are known: by other labels anti-affinities select all of them, affinities none",
        ),
    ];
    table
        .into_iter()
        .filter(|(kind, matters, _)| *matters && !cluster.seen.contains(kind))
        .map(|(kind, _, message)| Unread { kind: kind.name().to_owned(), message: message.to_owned() })
        .collect()
}
